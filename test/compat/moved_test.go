package compat

import (
	"slices"
	"testing"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// All nodes return at new addresses in the middle of an upgrade. The upgraded majority finds the third node.
func TestAllNodesMoveDuringAnUpgrade(t *testing.T) {
	needRelease(t)
	coordd, _ := present(t)
	u := startUpgrade(t, []string{"--engine", "raft"})
	old := u.cluster.Nodes()
	for _, n := range old {
		testenv.Must(t, n.Terminate())
	}
	u.cluster = daemons.NewForTest(t, coordd, len(old), "--engine", "raft")
	u.cluster.Nodes()[0].Binary = u.oldCoordd
	for i, n := range u.cluster.Nodes() {
		n.Args[slices.Index(n.Args, n.Data)] = old[i].Data
	}
	testenv.Must(t, u.cluster.Start(u.ctx))
	for _, n := range u.cluster.Nodes() {
		u.await("the old release lists the new address of "+n.Name, func() bool {
			return slices.ContainsFunc(u.status(u.cluster.Nodes()[0]).GetMembers(), func(m *coordv1.Member) bool { return m.GetPeerAddress() == n.Peer })
		})
	}
	u.awaitSameState()
}
