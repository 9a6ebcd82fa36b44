package e2e

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/client"
	"coordd.dev/client/fence"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/markdown"
	"coordd.dev/test/daemons"
)

// A backup is taken while clients use locks. Then all nodes and their data are lost, and a new
// cluster restores the backup. It has what was stored, but no holds. It opens no session before all
// leases of the old cluster have ended, and fencing refuses the last holder there, although the
// backup does not know this hold.
func TestRestoreAfterLosingEverything(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	old := daemons.StartForTest(t, 3)
	store(ctx, t, old)
	load := startLockLoad(ctx, t, old)
	load.await(20)
	file := filepath.Join(t.TempDir(), "all.backup")
	snapshot(ctx, t, old, "save", file)
	load.await(20) // the backup does not know these tokens
	oldID := leaderStatus(ctx, t, old).GetClusterId()
	for _, n := range old.Nodes() {
		testenv.Must(t, n.Kill(), os.RemoveAll(n.Data))
	}
	last := load.stop()

	restored := daemons.StartForTest(t, 3)
	var report struct {
		Sessions int    `json:"sessions_ended"`
		Wait     string `json:"sessions_open_in"`
		Token    uint64 `json:"token_floor,string"`
	}
	began := time.Now()
	testenv.Must(t, json.Unmarshal(snapshot(ctx, t, restored, "restore", file), &report))
	if report.Sessions != lockLoadClients+1 || report.Wait != awaitedTTL.String() || client.Token(report.Token) <= last {
		t.Errorf("coordctl reports %+v; the last token was %d", report, last)
	}
	c := dial(ctx, t, restored)
	if waited := time.Since(began); waited < awaitedTTL {
		t.Errorf("a session opened %v after the restore began, before all leases of the old cluster had ended", waited)
	}
	checkRestored(ctx, t, restored, c, oldID, last)
	var guard fence.Guard
	testenv.Must(t, guard.Check("file", lock(ctx, t, c, "fenced").Token()))
	if err := guard.Check("file", last); !errors.Is(err, fence.ErrStale) {
		t.Errorf("the last holder in the old cluster may write: %v", err)
	}
}

// checkRestored checks that a cluster is a new one, has what store has stored, and grants higher
// tokens than the old cluster.
func checkRestored(ctx context.Context, t *testing.T, restored *daemons.Cluster, c *client.Client, oldID string, last client.Token) {
	t.Helper()
	if id := leaderStatus(ctx, t, restored).GetClusterId(); id == oldID {
		t.Errorf("the new cluster has the id of the old one, %s", id)
	}
	h := lock(ctx, t, c, "load")
	if h.Token() <= last {
		t.Errorf("token %d comes after %d", h.Token(), last)
	}
	testenv.Must(t, h.Unlock(ctx))
	checkStored(ctx, t, c)
}

// With --await-restore, a new cluster serves no client before a backup is restored. Later the flag
// has no effect.
func TestAwaitRestore(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	old := daemons.StartForTest(t, 1)
	store(ctx, t, old)
	file := filepath.Join(t.TempDir(), "all.backup")
	snapshot(ctx, t, old, "save", file)
	testenv.Must(t, old.Stop())

	c := startAwaitingRestore(ctx, t, 3)
	waitForText(t, "waits for a backup", func() string { // the first attempt may get no answer
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		early, err := client.Dial(ctx, c.Target())
		if err == nil {
			_ = early.Close()
			t.Error("a client got a session before the restore")
		}
		return fmt.Sprint(err)
	})
	waitForText(t, "waits for a backup: coordctl snapshot restore FILE", func() string {
		leader, err := c.Leader(ctx)
		testenv.Must(t, err)
		return fmt.Sprint(leader.Ready(ctx))
	})
	waiting := make(chan error, 1)
	go func() {
		cl, err := client.Dial(ctx, c.Target(), client.WithTTL(longTTL))
		if err == nil {
			err = errors.Join(cl.Mutex("early").Do(ctx, func(context.Context, client.Token) error { return nil }), cl.Close())
		}
		waiting <- err
	}()

	snapshot(ctx, t, c, "restore", file)
	if err := <-waiting; err != nil {
		t.Error("a client that waited for the restore: ", err)
	}
	killLeader(ctx, t, c) // and starts it again with --await-restore
	for _, n := range c.Nodes() {
		testenv.Must(t, n.AwaitReady(ctx))
	}
	checkStored(ctx, t, dial(ctx, t, c))

	// Without the flag, a client may come first. Then the cluster is not empty, and refuses the
	// backup.
	used := daemons.StartForTest(t, 1)
	dial(ctx, t, used)
	out, err := coordctl(ctx, t, used, "snapshot", "restore", file)
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != 5 || !strings.Contains(out, "the cluster is in use") {
		t.Errorf("restore into a used cluster: %v\n%s", err, out)
	}
}

// startAwaitingRestore starts a cluster that waits for a backup. Its nodes are not ready.
func startAwaitingRestore(ctx context.Context, t *testing.T, n int, flags ...string) *daemons.Cluster {
	t.Helper()
	c := daemons.NewForTest(t, coorddBinary(t), n, append(flags, "--await-restore")...)
	for _, node := range c.Nodes() {
		testenv.Must(t, node.Start())
	}
	_, err := c.Leader(ctx)
	testenv.Must(t, err)
	return c
}

// A backup moves a cluster from raft to etcd and back. Tokens rise on the way, also above those
// that the backup does not know.
func TestMoveBetweenEngines(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	from := daemons.StartForTest(t, 1)
	store(ctx, t, from)
	lock(ctx, t, dialBeforeBackup(ctx, t, from), "moved")
	for _, flags := range [][]string{onEtcd(startEtcd(ctx, t, 1, nil)), {"--engine", "raft"}} {
		file := filepath.Join(t.TempDir(), "all.backup")
		snapshot(ctx, t, from, "save", file)
		last := lock(ctx, t, dialBeforeBackup(ctx, t, from), "after the backup").Token()
		to := startAwaitingRestore(ctx, t, 1, flags...)
		snapshot(ctx, t, to, "restore", file)
		if token := lock(ctx, t, dialBeforeBackup(ctx, t, to), "moved").Token(); token <= last {
			t.Errorf("token %d comes after %d", token, last)
		}
		from = to
	}
	checkStored(ctx, t, dial(ctx, t, from))
}

// Two of three nodes are lost. The commands of docs/recovery.md make a new cluster from the data of
// the third, at the same peer address. One of the lost nodes comes back, and keeps calling that address.
func TestOneSurvivor(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	old := daemons.StartForTest(t, 3)
	store(ctx, t, old)
	load := startLockLoad(ctx, t, old)
	load.await(20)
	last := load.stop()

	leader, survivor := leaderStatus(ctx, t, old), old.Nodes()[0]
	testenv.Eventually(t, func() error { // until it has the whole log
		st, err := survivor.Status(ctx)
		if err == nil && st.GetAppliedIndex() < leader.GetAppliedIndex() {
			err = fmt.Errorf("entry %d of %d is applied", st.GetAppliedIndex(), leader.GetAppliedIndex())
		}
		return err
	})
	for _, n := range old.Nodes()[1:] {
		testenv.Must(t, n.Kill())
	}
	testenv.Must(t, survivor.Terminate(), old.Nodes()[1].Start())
	restored := recoverFrom(ctx, t, survivor.Data, survivor.Peer)
	checkRestored(ctx, t, restored, dial(ctx, t, restored), leader.GetClusterId(), last)

	// The lost node does not stop the new cluster even if --join lists it.
	n := restored.Nodes()[0]
	n.Env = append(n.Env, "COORDD_JOIN="+old.Nodes()[1].Peer)
	testenv.Must(t, n.Terminate(), n.Start(), n.AwaitReady(ctx))

	n.Env = n.Env[:len(n.Env)-1]
	testenv.Must(t, n.Terminate(), n.Start(), n.AwaitReady(ctx))
	growToThree(ctx, t, restored)
}

// recoverFrom runs the three commands of docs/recovery.md on the data of a node. Only directories and
// ports differ.
func recoverFrom(ctx context.Context, t *testing.T, data, peer string) *daemons.Cluster {
	t.Helper()
	commands := markdown.Read(t, "../../docs/recovery.md").Section(t, "Recover from quorum loss").Code("sh")
	if len(commands) != 3 {
		t.Fatalf("docs/recovery.md has %d commands for one survivor, want 3: %q", len(commands), commands)
	}
	dir := t.TempDir()
	command := func(i int, env ...string) *exec.Cmd {
		line := strings.NewReplacer("/var/lib/coordd-new", filepath.Join(dir, "new"), "/var/lib/coordd", data).Replace(commands[i])
		cmd := exec.CommandContext(ctx, "bash", "-c", "exec "+line)
		cmd.Dir = dir
		cmd.Env = append(os.Environ(), append(env, "PATH="+filepath.Dir(coorddBinary(t))+":"+os.Getenv("PATH"))...)
		return cmd
	}
	before := checksums(t, data)
	if out, err := command(0).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", commands[0], err, out)
	}
	if diff := cmp.Diff(before, checksums(t, data)); diff != "" {
		t.Errorf("the first command changed the survivor's data (-before +after):\n%s", diff)
	}
	c := daemons.NewForTest(t, coorddBinary(t), 1)
	n := c.Nodes()[0]
	n.Peer = peer
	n.Launch = func(cmd *exec.Cmd) error {
		from := command(1, "COORDD_LISTEN_CLIENT="+n.Client, "COORDD_LISTEN_PEER="+peer, "COORDD_LISTEN_ADMIN="+n.Admin)
		cmd.Path, cmd.Args, cmd.Env, cmd.Dir = from.Path, from.Args, slices.Concat(from.Env, n.Env), from.Dir
		return cmd.Start()
	}
	testenv.Must(t, n.Start())
	_, err := c.Leader(ctx)
	testenv.Must(t, err)
	waitForLog(t, n, "peer refused")
	if out, err := command(2, "COORD_ENDPOINTS="+n.Client).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v: %s", commands[2], err, out)
	}
	return c
}

// snapshot runs a command of `coordctl snapshot` and returns the JSON that it prints.
func snapshot(ctx context.Context, t *testing.T, c *daemons.Cluster, args ...string) []byte {
	t.Helper()
	cmd := exec.CommandContext(ctx, coordctlBinary(t),
		append([]string{"--endpoints", c.Target(), "--timeout", "60", "-o", "json", "snapshot"}, args...)...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%v: %v", cmd, err)
	}
	return out
}

// dialBeforeBackup returns a client of a cluster whose backup will be restored. The restored cluster opens no
// session before the leases of the old one have ended.
func dialBeforeBackup(ctx context.Context, t *testing.T, c *daemons.Cluster) *client.Client {
	t.Helper()
	return dial(ctx, t, c, client.WithTTL(awaitedTTL))
}

// store makes objects of each kind that a backup keeps, and a hold, which it does not keep.
func store(ctx context.Context, t *testing.T, c *daemons.Cluster) {
	t.Helper()
	cl := dialBeforeBackup(ctx, t, c)
	testenv.Must(t, client.NewMap[string, string](cl, "m").StoreContext(ctx, "color", "red"))
	jobs := client.NewChan[string](cl, "jobs", 5)
	for i := range 3 {
		testenv.Must(t, jobs.SendContext(ctx, fmt.Sprint("job ", i)))
	}
	_, err := jobs.RecvAck(ctx) // it is never acknowledged
	testenv.Must(t, err)
	testenv.Must(t, cl.Once("migrated").DoContext(ctx, func(context.Context, client.Token) error { return nil }))
	lock(ctx, t, cl, "held")
}

// checkStored checks that a cluster has what store made in the cluster of the backup.
func checkStored(ctx context.Context, t *testing.T, cl *client.Client) {
	t.Helper()
	color, _, err := client.NewMap[string, string](cl, "m").LoadContext(ctx, "color")
	if err != nil || color != "red" {
		t.Errorf("the map has %q (%v), want red", color, err)
	}
	jobs := client.NewChan[string](cl, "jobs", 5)
	for i := range 3 {
		job, _, err := jobs.TryRecvContext(ctx)
		if want := fmt.Sprint("job ", i); err != nil || job != want {
			t.Errorf("the channel has %q (%v), want %q", job, err, want)
		}
	}
	testenv.Must(t, cl.Once("migrated").DoContext(ctx, func(context.Context, client.Token) error {
		t.Error("the Once runs a second time")
		return nil
	}))
	if !isFree(ctx, t, cl, "held") {
		t.Error("a lock of the old cluster is still held")
	}
}

const lockLoadClients = 4

// A lockLoad is clients that take the lock "load" in turn until stop is called.
type lockLoad struct {
	t       *testing.T
	cancel  context.CancelFunc
	running sync.WaitGroup

	mu     sync.Mutex
	grants int
	last   client.Token
}

func startLockLoad(ctx context.Context, t *testing.T, c *daemons.Cluster) *lockLoad {
	t.Helper()
	l := &lockLoad{t: t}
	ctx, l.cancel = context.WithCancel(ctx)
	for range lockLoadClients {
		mutex := dialBeforeBackup(ctx, t, c).Mutex("load")
		l.running.Go(func() {
			for {
				h, err := mutex.LockContext(ctx)
				if err != nil {
					return // stop was called
				}
				l.mu.Lock()
				l.grants++
				l.last = max(l.last, h.Token())
				l.mu.Unlock()
				if h.Unlock(ctx) != nil {
					return
				}
			}
		})
	}
	return l
}

// await waits until the lock has been granted that many more times.
func (l *lockLoad) await(more int) {
	l.t.Helper()
	grants := func() int {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.grants
	}
	want := grants() + more
	testenv.Eventually(l.t, func() error {
		if n := grants(); n < want {
			return fmt.Errorf("the lock was granted %d times, want %d", n, want)
		}
		return nil
	})
}

// stop ends the load and returns the last token.
func (l *lockLoad) stop() client.Token {
	l.cancel()
	l.running.Wait()
	return l.last
}
