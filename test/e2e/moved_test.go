package e2e

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/markdown"
	"coordd.dev/test/daemons"
)

// startElsewhere starts the nodes of a stopped cluster with their data at new addresses.
func startElsewhere(t *testing.T, old *daemons.Cluster, flags ...string) *daemons.Cluster {
	t.Helper()
	c := daemons.NewForTest(t, coorddBinary(t), len(old.Nodes()), flags...)
	for i, n := range c.Nodes() {
		n.Args[slices.Index(n.Args, n.Data)] = old.Nodes()[i].Data
		testenv.Must(t, n.Start())
	}
	return c
}

func terminateAll(t *testing.T, c *daemons.Cluster) {
	t.Helper()
	for _, n := range c.Nodes() {
		testenv.Must(t, n.Terminate())
	}
}

func wantColor(ctx context.Context, t *testing.T, c *daemons.Cluster) {
	t.Helper()
	for _, n := range c.Nodes() {
		testenv.Must(t, n.AwaitReady(ctx))
	}
	if color, _, err := client.NewMap[string, string](dial(ctx, t, c), "m").LoadContext(ctx, "color"); err != nil || color != "red" {
		t.Errorf("the stored value is %q, %v", color, err)
	}
}

func TestAllNodesMoveOnExternalEtcd(t *testing.T) {
	needEtcd(t)
	t.Parallel()
	ctx := testContext(t)
	flags := onEtcd(startEtcd(ctx, t, 1, nil))
	old := daemons.StartForTest(t, 3, flags...)
	store(ctx, t, old)
	for _, n := range old.Nodes() {
		testenv.Must(t, n.Kill()) // its member record outlives it
	}
	wantColor(ctx, t, startElsewhere(t, old, flags...))
}

// Embedded etcd cannot find members that have all moved. Both recoveries of docs/etcd.md work.
func TestAllNodesMoveOnEmbeddedEtcd(t *testing.T) {
	needEtcd(t)
	t.Parallel()
	ctx := testContext(t)
	old := daemons.StartForTest(t, 3)
	store(ctx, t, old)
	getLost := func() {
		terminateAll(t, old)
		moved := startElsewhere(t, old)
		waitForLog(t, moved.Nodes()[0], "Move nodes")
		waitForStatus(ctx, t, moved, "Move nodes")
		terminateAll(t, moved)
	}
	getLost()
	testenv.Must(t, old.Start(ctx))
	wantColor(ctx, t, old)

	latest, err := old.Leader(ctx)
	testenv.Must(t, err)
	getLost()
	line := markdown.Read(t, "../../docs/etcd.md").Section(t, "Move nodes").Code("sh")[0]
	cmd := exec.CommandContext(ctx, "bash", "-c", strings.Replace(line, "/var/lib/coordd", latest.Data, 1))
	cmd.Dir, cmd.Env = t.TempDir(), append(os.Environ(), "PATH="+filepath.Dir(coorddBinary(t))+":"+os.Getenv("PATH"))
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", line, err, out)
	}
	restored := startAwaitingRestore(ctx, t, 3)
	snapshot(ctx, t, restored, "restore", "--old-cluster-gone", filepath.Join(cmd.Dir, "moved.backup"))
	checkStored(ctx, t, dial(ctx, t, restored))
}
