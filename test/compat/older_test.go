package compat

import (
	"context"
	"io/fs"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// olderCommit is the release before the previous one. It cannot share a cluster with the current code.
const olderCommit = "0bf7213f"

// TestSkippedRelease starts a current node beside members of the release before the previous one. The node must exit
// without changing its data, and leave the others serving. Upgrading all nodes at once must keep the locks.
func TestSkippedRelease(t *testing.T) {
	needRelease(t)
	coordd, _ := present(t)
	older, _ := daemons.BuildRelease(t, olderCommit)
	for engine, flags := range engines {
		t.Run(engine, func(t *testing.T) {
			t.Parallel()
			ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
			defer cancel()
			cluster, err := daemons.Start(ctx, older, t.TempDir(), 3, flags...)
			testenv.Must(t, err)
			cluster.StopAfter(t)
			u, nodes := &upgrade{t: t, ctx: ctx, cluster: cluster}, cluster.Nodes()
			u.awaitVersion(releaseVersion - 1)
			a := u.leaderAPI()
			holder, other := a.open("holder"), a.open("other")
			must(a, a.locks.Lock, &coordv1.LockRequest{Lease: holder, RequestId: "1", Names: []string{"kept"}})

			// The old members are running when the node starts.
			testenv.Must(t, nodes[0].Terminate())
			before := readTree(t, nodes[0].Data)
			nodes[0].Binary = coordd
			testenv.Must(t, nodes[0].Start())
			u.wantRefusal(nodes[0], 1)
			if !maps.Equal(before, readTree(t, nodes[0].Data)) {
				t.Error("the node has changed its data directory")
			}
			u.leaderAPI().wantHeld(other, "kept")

			// The old members start after the node.
			testenv.Must(t, nodes[1].Terminate(), nodes[2].Terminate(), nodes[0].Start())
			u.status(nodes[0])
			testenv.Must(t, nodes[1].Start(), nodes[2].Start())
			u.wantRefusal(nodes[0], 2)
			nodes[0].Binary = older
			testenv.Must(t, nodes[0].Start(), nodes[0].AwaitReady(ctx))
			u.wantVersion(releaseVersion - 1)

			for _, n := range nodes {
				testenv.Must(t, n.Terminate())
				n.Binary = coordd
			}
			testenv.Must(t, cluster.Start(ctx))
			u.awaitVersion(machine.Version)
			u.leaderAPI().wantHeld(other, "kept")
		})
	}
}

// wantRefusal waits until a node exits, and checks that it has now explained the upgrade the given number of times.
func (u *upgrade) wantRefusal(n *daemons.Node, times int) {
	u.t.Helper()
	code, err := n.AwaitExit(u.ctx)
	testenv.Must(u.t, err)
	advice := "coordd: the node at "
	if log := string(readFile(u.t, n.LogFile)); code != 1 || strings.Count(log, advice) != times || !strings.Contains(log, "upgrade all nodes to "+releaseName) {
		u.t.Fatalf("%s exits with %d:\n%s", n.Name, code, log)
	}
}

// readTree returns the contents of the files below dir, by path.
func readTree(t *testing.T, dir string) map[string]string {
	files := map[string]string{}
	testenv.Must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && !e.IsDir() {
			files[path] = string(readFile(t, path))
		}
		return err
	}))
	return files
}
