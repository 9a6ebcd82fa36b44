package e2e

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// These tests roll storage back, which docs/recovery.md forbids. TestOldCopy has a raft node that the others detect.

// copyDirs copies directories, and returns a function that puts the copies back.
func copyDirs(ctx context.Context, t *testing.T, dirs ...string) (rollBack func()) {
	copies := t.TempDir()
	for i, dir := range dirs {
		testenv.Must(t, exec.CommandContext(ctx, "cp", "-a", dir, fmt.Sprint(copies, "/", i)).Run())
	}
	return func() {
		for i, dir := range dirs {
			testenv.Must(t, os.RemoveAll(dir), os.Rename(fmt.Sprint(copies, "/", i), dir))
		}
	}
}

// tokensAbove takes some tokens, which must exceed last, and returns the highest.
func tokensAbove(ctx context.Context, t *testing.T, c *daemons.Cluster, last client.Token) client.Token {
	t.Helper()
	cl := dial(ctx, t, c)
	defer cl.Close()
	for range 5 {
		h := lock(ctx, t, cl, "orders")
		if h.Token() <= last {
			t.Fatalf("token %d follows token %d", h.Token(), last)
		}
		last = h.Token()
		testenv.Must(t, h.Unlock(ctx))
	}
	return last
}

func killAll(t *testing.T, c *daemons.Cluster) {
	for _, n := range c.Nodes() {
		testenv.Must(t, n.Kill())
	}
}

// wantRefusal waits until a node has exited with an error that contains the text.
func wantRefusal(ctx context.Context, t *testing.T, n *daemons.Node, text string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(ctx, testenv.Patience)
	defer cancel()
	code, err := n.AwaitExit(ctx)
	log, readErr := os.ReadFile(n.LogFile)
	if testenv.Must(t, err, readErr); code == 0 || !strings.Contains(string(log), text) {
		t.Fatalf("the node exited with %d, and its log must contain %q", code, text)
	}
	testenv.Must(t, os.Truncate(n.LogFile, 0))
}

// The nodes that are rolled back form a majority, and no other node runs that could tell them.
func TestRollbackOfNodes(t *testing.T) {
	t.Parallel()
	for _, size := range []struct{ rolledBack, of int }{{1, 1}, {2, 3}, {3, 3}} {
		t.Run(fmt.Sprint(size.rolledBack, " of ", size.of), func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			c := daemons.StartForTest(t, size.of)
			last := tokensAbove(ctx, t, c, 0)
			killAll(t, c)
			var dirs []string
			for _, n := range c.Nodes()[:size.rolledBack] {
				dirs = append(dirs, n.Data)
			}
			rollBack := copyDirs(ctx, t, dirs...)
			testenv.Must(t, c.Start(ctx))
			last = tokensAbove(ctx, t, c, last)
			killAll(t, c)
			rollBack()
			for _, n := range c.Nodes()[size.rolledBack:] {
				c.Remove(n)
			}
			testenv.Must(t, c.Start(ctx))
			tokensAbove(ctx, t, c, last)
		})
	}
}

// The node exits with instructions, or catches up if the leader has changed. In both cases the others keep the tokens rising.
func TestRollbackOfOneEtcdMember(t *testing.T) {
	needEtcd(t)
	t.Parallel()
	ctx := testContext(t)
	c := daemons.StartForTest(t, 3)
	n := c.Nodes()[2]
	st, err := n.AwaitStatus(ctx)
	testenv.Must(t, err, n.Terminate())
	rollBack := copyDirs(ctx, t, n.Data)
	testenv.Must(t, n.Start(), n.AwaitReady(ctx))
	last := tokensAbove(ctx, t, c, 0)
	testenv.Must(t, n.Terminate())
	rollBack()
	testenv.Must(t, n.Start())
	testenv.Eventually(t, func() error {
		if log, _ := os.ReadFile(n.LogFile); strings.Contains(string(log), "run the coordctl member replace") {
			t.Log("the node has refused its data")
			return nil
		}
		return n.Ready(ctx)
	})
	last = tokensAbove(ctx, t, c, last)
	_ = n.Kill() // it may have exited
	testenv.Must(t, os.RemoveAll(n.Data), n.Start(), n.AwaitServing(ctx))
	if out, err := coordctl(ctx, t, c, "member", "replace", st.GetNodeId(), n.Peer); err != nil {
		t.Fatal(out, err)
	}
	testenv.Must(t, n.AwaitReady(ctx))
	tokensAbove(ctx, t, c, last)
}

func TestRollbackOfExternalEtcd(t *testing.T) {
	needEtcd(t)
	t.Parallel()
	for _, what := range []string{"etcd", "etcd under a running node", "etcd and the node", "the node"} {
		t.Run(what, func(t *testing.T) {
			t.Parallel()
			ctx := testContext(t)
			e := startEtcd(ctx, t, 1, nil)
			c := daemons.StartForTest(t, 1, onEtcd(e)...)
			n, member := c.Nodes()[0], e.Members()[0]
			store(ctx, t, c)
			testenv.Must(t, n.Terminate(), member.Kill())
			rollBackEtcd, rollBackNode := copyDirs(ctx, t, member.Data), copyDirs(ctx, t, n.Data)
			testenv.Must(t, e.Start(ctx), c.Start(ctx))
			last := tokensAbove(ctx, t, c, 0)
			running := strings.HasSuffix(what, "running node")
			if !running {
				testenv.Must(t, n.Terminate())
			}
			if strings.HasPrefix(what, "etcd") {
				testenv.Must(t, member.Kill())
				rollBackEtcd()
				testenv.Must(t, e.Start(ctx))
			}
			if strings.HasSuffix(what, "the node") {
				rollBackNode()
				testenv.Must(t, c.Start(ctx))
			} else {
				if running {
					wantRefusal(ctx, t, n, "coordctl snapshot restore")
				}
				testenv.Must(t, n.Start())
				wantRefusal(ctx, t, n, "coordctl snapshot restore")
				c = recoverFromEtcd(ctx, t, e)
			}
			tokensAbove(ctx, t, c, last)
		})
	}
}

// recoverFromEtcd follows "If your etcd was rolled back" in docs/etcd.md.
func recoverFromEtcd(ctx context.Context, t *testing.T, e *daemons.Etcd) *daemons.Cluster {
	file, temporary := filepath.Join(t.TempDir(), "backup"), daemons.StartForTest(t, 1, onEtcd(e)...)
	snapshot(ctx, t, temporary, "save", file)
	testenv.Must(t, temporary.Stop())
	c := startAwaitingRestore(ctx, t, 1, onEtcd(e, "--etcd-prefix", "/restored/")...)
	snapshot(ctx, t, c, "restore", "--old-cluster-gone", file)
	checkStored(ctx, t, dial(ctx, t, c))
	return c
}

// No setting may lead a node to a second log under the id of its cluster.
func TestSettingsThatSelectAnotherLog(t *testing.T) {
	needEtcd(t)
	t.Parallel()
	ctx := testContext(t)
	e := startEtcd(ctx, t, 1, nil)
	external := strings.Join(onEtcd(e), " ")
	for own, others := range map[string]map[string]string{
		"--engine raft": {"--engine etcd": "another --engine", external: "another --engine"},
		"--engine etcd": {
			"--engine raft": "another --engine", external: "another --engine",
			"--etcd-prefix /prod/": "with --etcd-prefix /coordd/", "--etcd-prefix /": "with --etcd-prefix /coordd/",
		},
		external: {"--engine raft": "external etcd", "--engine etcd": "external etcd", external + " --etcd-prefix /prod/": "no keys under"},
	} {
		n := daemons.NewForTest(t, coorddBinary(t), 1).Nodes()[0]
		common := len(n.Args)
		start := func(flags string) error {
			n.Args = append(n.Args[:common], strings.Fields(flags)...)
			return n.Start()
		}
		testenv.Must(t, start(own), n.AwaitReady(ctx), n.Terminate())
		for flags, text := range others {
			testenv.Must(t, start(flags))
			wantRefusal(ctx, t, n, text)
		}
		testenv.Must(t, start(own), n.AwaitReady(ctx), n.Terminate())
	}
}
