package compat

import (
	"os"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// TestReplaceAcrossReleases replaces a wiped node at its address, and repeats the command. It does so with the current
// coordctl and the latest release's nodes, and vice versa.
func TestReplaceAcrossReleases(t *testing.T) {
	latest := needReleases(t, releases[len(releases)-1])[0]
	coordd, coordctl := present(t)
	oldCoordd, oldCoordctl := daemons.BuildRelease(t, latest.commit)
	for name, c := range map[string]struct{ coordd, coordctl string }{"old nodes": {oldCoordd, coordctl}, "old coordctl": {coordd, oldCoordctl}} {
		t.Run(name, func(t *testing.T) {
			u := startUpgrade(t, c.coordd, oldCoordctl, nil)
			leader, n := u.cluster.Nodes()[0], u.cluster.Nodes()[2]
			u.makeLeader(leader)
			id := u.status(n).GetNodeId()
			testenv.Must(t, n.Kill(), os.RemoveAll(n.Data), n.Start(), n.AwaitServing(u.ctx))
			u.wantOutput(c.coordctl, "member replace "+id+" "+n.Peer, 0, "removed "+id)
			u.wantOutput(c.coordctl, "member replace "+id+" "+n.Peer, 0, "added "+u.status(n).GetNodeId())
			if members := u.status(leader).GetMembers(); len(members) != 3 {
				t.Errorf("the members are %v, want three", members)
			}
		})
	}
}
