package e2e

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"

	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

func waitForLog(t *testing.T, n *daemons.Node, want string) {
	t.Helper()
	waitForText(t, want, func() string {
		log, err := os.ReadFile(n.LogFile)
		testenv.Must(t, err)
		return string(log)
	})
}

// waitForStatus returns the first output of coordctl status that contains the text.
func waitForStatus(ctx context.Context, t *testing.T, c *daemons.Cluster, want string) (out string) {
	t.Helper()
	waitForText(t, want, func() string {
		out, _ = coordctl(ctx, t, c, "status")
		return out
	})
	return out
}

// growToThree follows "Grow from one node to three" in docs/operations.md.
func growToThree(ctx context.Context, t *testing.T, c *daemons.Cluster) {
	t.Helper()
	first := c.Nodes()[0]
	for _, name := range []string{"n2", "n3"} {
		n, err := c.Add(name)
		testenv.Must(t, err)
		testenv.Must(t, n.Start())
		waitForLog(t, n, "coordctl member add")
		if name == "n2" { // the operator has skipped the first step
			out, err := coordctl(ctx, t, c, "member", "add", n.Peer)
			if err == nil || !strings.Contains(out, "--join "+first.Peer+" and without --bootstrap-expect") {
				t.Fatalf("member add: %v: %s", err, out)
			}
			first.Env = append(first.Env, "COORDD_JOIN="+first.Peer)
			testenv.Must(t, first.Terminate(), first.Start(), first.AwaitReady(ctx))
		}
		if out, err := coordctl(ctx, t, c, "member", "add", n.Peer); err != nil {
			t.Fatalf("member add: %v: %s", err, out)
		}
	}
	waitForStatus(ctx, t, c, "OK: 3 of 3")
}

// An unused cluster grows from one node. That node then loses its settings, and later its disk.
func TestFirstNodeReturnsEmpty(t *testing.T) {
	t.Parallel()
	const warning = "n1 would bootstrap a second cluster"
	ctx := testContext(t)
	c := daemons.NewForTest(t, coorddBinary(t), 1)
	first := c.Nodes()[0]
	first.Args = first.Args[:slices.Index(first.Args, "--join")]
	env := first.Env
	testenv.Must(t, c.Start(ctx))
	growToThree(ctx, t, c)

	first.Env = env
	testenv.Must(t, first.Terminate(), first.Start())
	waitForStatus(ctx, t, c, "DEGRADED: 3 of 3")
	waitForStatus(ctx, t, c, warning)
	lock(ctx, t, dial(ctx, t, c), "deploy")

	testenv.Must(t, first.Kill(), os.RemoveAll(first.Data), first.Start())
	if code, err := first.AwaitExit(ctx); code != 1 {
		t.Fatalf("the node exited with %d, %v", code, err)
	}
	waitForLog(t, first, "another cluster expects a member")

	first.Args = append(first.Args, "--join", c.Nodes()[1].Peer)
	testenv.Must(t, first.Start())
	waitForLog(t, first, "run: coordctl member replace")
	replaceMember(ctx, t, c, first.Peer, first)
	if out := waitForStatus(ctx, t, c, "OK: 3 of 3"); strings.Contains(out, warning) {
		t.Errorf("status still warns:\n%s", out)
	}
	if isFree(ctx, t, dial(ctx, t, c), "deploy") {
		t.Error("the lock was lost")
	}
}

// A node is replaced while it is down, and then starts with its old data.
func TestReplacedNodeReturns(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := daemons.StartForTest(t, 3)
	old := c.Nodes()[0] // coordctl asks it first
	waitForLog(t, old, "msg=ready")
	testenv.Must(t, old.Kill())
	next, err := c.Add("n4")
	testenv.Must(t, err)
	testenv.Must(t, next.Start())
	waitForLog(t, next, "coordctl member add")
	replaceMember(ctx, t, c, old.Peer, next)

	testenv.Must(t, old.Start())
	waitForLog(t, old, "this node was removed from its cluster")
	if onRaft() { // with embedded etcd, the node might not get as far as serving Status
		waitForStatus(ctx, t, c, "n1 is not ready: not a member of the cluster")
	}
	waitForStatus(ctx, t, c, "3 of 3 nodes are ready")
	if out, err := coordctl(ctx, t, c, "member", "ls"); err != nil || strings.Contains(out, old.Peer) || !strings.Contains(out, next.Peer) {
		t.Errorf("member ls: %v:\n%s", err, out)
	}
}
