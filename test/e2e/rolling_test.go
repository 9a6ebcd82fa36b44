package e2e

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
	"coordd.dev/test/overlay"
)

// Every node is restarted under load, and then every node is replaced by a new one. No operation
// fails, and nothing that was acknowledged is lost.
func TestRollingRestart(t *testing.T) {
	t.Parallel()
	ctx := testContext(t)
	c := daemons.StartForTest(t, 3)
	load := startCounters(ctx, t, c)
	load.await("without restarts")
	handedOver := false
	for _, n := range slices.Clone(c.Nodes()) {
		what := restart(ctx, t, c, n, &handedOver)
		load.await(what)
	}
	checkHandover(ctx, t, c, handedOver)
	for _, old := range slices.Clone(c.Nodes()) {
		next, err := c.Add(old.Name + "b")
		testenv.Must(t, err)
		testenv.Must(t, next.Start())
		testenv.Must(t, next.AwaitServing(ctx))
		replaceMember(ctx, t, c, old.Peer, next)
		testenv.Must(t, old.Terminate())
		c.Remove(old)
		testenv.Must(t, next.AwaitReady(ctx))
		load.await(old.Name + " replaced")
	}
	load.finish(ctx)
}

// replaceMember replaces a member, which is named by its id or peer address, by a node that waits to be added.
// If another node begins to lead meanwhile, coordctl cannot tell what has happened. Then replaceMember does as
// coordctl advises: it looks at the members, and makes the changes that are missing.
func replaceMember(ctx context.Context, t *testing.T, c *daemons.Cluster, old string, next *daemons.Node) {
	t.Helper()
	out, err := coordctl(ctx, t, c, "member", "replace", old, next.Peer)
	if err == nil {
		return
	}
	if !strings.Contains(out, "the operation may have taken effect") {
		t.Fatalf("member replace: %v\n%s", err, out)
	}
	t.Logf("member replace: %s", out)
	change := func(verb, node string) error {
		if out, err := coordctl(ctx, t, c, "member", verb, node); err != nil {
			return fmt.Errorf("member %s: %w\n%s", verb, err, out)
		}
		return nil
	}
	testenv.Eventually(t, func() error {
		st, _ := next.Status(ctx) // nil while a node with an etcd of its own waits to be added
		for _, m := range leaderStatus(ctx, t, c).GetMembers() {
			if (m.GetId() == old || m.GetPeerAddress() == old) && m.GetId() != st.GetNodeId() {
				if err := change("rm", m.GetId()); err != nil {
					return err
				}
			}
		}
		return change("add", next.Peer)
	})
}

// restart ends a node with SIGTERM and starts it again. It sets *handedOver if the node was the
// leader and handed the leadership over first: it logged no failure, and with raft the next term is
// the very next one, as after a transfer.
func restart(ctx context.Context, t *testing.T, c *daemons.Cluster, n *daemons.Node, handedOver *bool) (what string) {
	t.Helper()
	before, err := n.AwaitStatus(ctx)
	testenv.Must(t, err)
	oldLog, err := os.ReadFile(n.LogFile)
	testenv.Must(t, err)
	testenv.Must(t, n.Terminate())
	what = n.Name + " restarted"
	if before.GetLeading() {
		what += " while it led"
		after := leaderStatus(ctx, t, c)
		log, err := os.ReadFile(n.LogFile)
		testenv.Must(t, err)
		t.Logf("term %d follows term %d", after.GetTerm(), before.GetTerm())
		*handedOver = *handedOver || !strings.Contains(string(log[len(oldLog):]), "hand over leadership") &&
			(before.GetEngine() != "raft" || after.GetTerm() == before.GetTerm()+1)
	}
	testenv.Must(t, n.Start())
	testenv.Must(t, n.AwaitReady(ctx))
	return what
}

// checkHandover checks that a leader hands over before it stops. If none of the restarted leaders
// has done so, it restarts more: a slow machine may prevent a handover.
func checkHandover(ctx context.Context, t *testing.T, c *daemons.Cluster, handedOver bool) {
	t.Helper()
	for i := 0; i < 5 && !handedOver; i++ {
		leader, err := c.Leader(ctx)
		testenv.Must(t, err)
		restart(ctx, t, c, leader, &handedOver)
	}
	if !handedOver {
		t.Error("no leader hands over before it stops")
	}
}

const tooOld = "start a newer coordd here" // logged by a node that ends

// The nodes are upgraded under load, one after the other. The cluster uses the new version of the
// machine when all nodes have it, and not before. After that an old node ends before it applies an
// entry that it does not know (rule H2).
func TestRollingUpgrade(t *testing.T) {
	t.Parallel()
	old := daemons.BuildForTest(t, daemons.CoorddPackage, overlay.PreviousVersion())
	ctx := testContext(t)
	c := daemons.NewForTest(t, old, 3)
	testenv.Must(t, c.Start(ctx))
	load := startCounters(ctx, t, c)
	load.await("before the upgrade")
	backlog := client.NewChan[int](dial(ctx, t, c), "backlog", 1<<20) // too large for the previous version
	handedOver := false
	for _, n := range c.Nodes() {
		if err := backlog.SendContext(ctx, 1); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("a call that an old node cannot apply returned %v, want ErrInvalid", err)
		}
		n.Binary = coorddBinary(t)
		what := restart(ctx, t, c, n, &handedOver)
		load.await(what + " with the new version")
	}
	checkHandover(ctx, t, c, handedOver)
	testenv.Eventually(t, func() error { return backlog.SendContext(ctx, 1) })
	load.await("after the upgrade")
	load.finish(ctx)

	n := c.Nodes()[0]
	testenv.Must(t, n.Terminate())
	n.Binary = old
	testenv.Must(t, n.Start())
	exit, cancel := context.WithTimeout(ctx, testenv.Patience)
	defer cancel()
	if code, err := n.AwaitExit(exit); err != nil || code != 1 || !hasLogged(t, c, tooOld) {
		t.Errorf("the old version exits with %d (%v), and has to log %q", code, err, tooOld)
	}
	n.Binary = coorddBinary(t)
	testenv.Must(t, n.Start())
	testenv.Must(t, n.AwaitReady(ctx))
}

// The present coordd is started on data that a later one has written, as in a downgrade. It
// explains what to do and does not change the data, so the later one can go on with them.
func TestLaterFormat(t *testing.T) {
	needRaft(t)
	t.Parallel()
	later := daemons.BuildForTest(t, daemons.CoorddPackage, overlay.Edit{File: "raftstore/hraft/stores.go", Old: "\tchecksumVersion = 1\n", New: "\tchecksumVersion = 2\n"})
	ctx := testContext(t)
	c := daemons.NewForTest(t, later, 3)
	testenv.Must(t, c.Start(ctx))
	for _, n := range c.Nodes() {
		testenv.Must(t, n.Terminate())
	}
	for _, n := range c.Nodes() {
		before := checksums(t, n.Data)
		n.Binary = coorddBinary(t)
		testenv.Must(t, n.Start())
		if code, err := n.AwaitExit(ctx); err != nil || code != 1 {
			t.Errorf("%s exits with %d, %v", n.Name, code, err)
		}
		if diff := cmp.Diff(before, checksums(t, n.Data)); diff != "" {
			t.Errorf("%s has changed its data (-before +after):\n%s", n.Name, diff)
		}
		n.Binary = later
	}
	if !hasLogged(t, c, tooOld) {
		t.Errorf("no node has logged %q", tooOld)
	}
	testenv.Must(t, c.Start(ctx))
}

// hasLogged reports whether a node has logged the text.
func hasLogged(t *testing.T, c *daemons.Cluster, text string) bool {
	t.Helper()
	return slices.ContainsFunc(c.Nodes(), func(n *daemons.Node) bool {
		b, err := os.ReadFile(n.LogFile)
		testenv.Must(t, err)
		return strings.Contains(string(b), text)
	})
}

// checksums returns the size and checksum of each file below dir.
func checksums(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	testenv.Must(t, filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			files[path] = "directory"
			return err
		}
		b, err := os.ReadFile(path)
		files[path] = fmt.Sprintf("%d bytes, %x", len(b), crc32.ChecksumIEEE(b))
		return err
	}))
	return files
}

const counterWorkers = 8

// Counters are a load that checks itself. Each worker increments a counter in a map again and
// again, under a mutex of its own. No operation may fail: the client has to hide restarts.
type counters struct {
	t       *testing.T
	client  *client.Client
	stop    context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex
	counts  [counterWorkers]int
	longest time.Duration // of one increment, since the last await
	err     error
}

func startCounters(ctx context.Context, t *testing.T, c *daemons.Cluster) *counters {
	t.Helper()
	l := &counters{t: t, client: dial(ctx, t, c)}
	ctx, l.stop = context.WithCancel(ctx)
	for i := range counterWorkers {
		l.running.Go(func() { l.work(ctx, i) })
	}
	return l
}

func counterName(i int) string { return fmt.Sprintf("counter-%d", i) }

func (l *counters) work(ctx context.Context, i int) {
	mutex := l.client.Mutex(counterName(i))
	stored := client.NewMap[string, int](l.client, "counters")
	pause := time.NewTicker(5 * time.Millisecond) // leaves the processors to the nodes
	defer pause.Stop()
	for ctx.Err() == nil {
		began := time.Now()
		err := mutex.Do(context.WithoutCancel(ctx), func(ctx context.Context, _ client.Token) error {
			n, _, err := stored.LoadContext(ctx, counterName(i))
			if err != nil {
				return err
			}
			return stored.StoreContext(ctx, counterName(i), n+1)
		})
		took := time.Since(began)
		l.mu.Lock()
		if err != nil {
			l.err = errors.Join(l.err, fmt.Errorf("%s: increment %d failed after %v: %w", counterName(i), l.counts[i]+1, took, err))
			l.mu.Unlock()
			return
		}
		l.counts[i]++
		l.longest = max(l.longest, took)
		l.mu.Unlock()
		<-pause.C
	}
}

// await waits until every worker has done 20 more increments, and logs the longest since the last
// await.
func (l *counters) await(what string) {
	l.t.Helper()
	l.mu.Lock()
	from := l.counts
	l.mu.Unlock()
	testenv.Eventually(l.t, func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		testenv.Must(l.t, l.err)
		for i := range l.counts {
			if l.counts[i] < from[i]+20 {
				return fmt.Errorf("%s: the counters were %v and are %v", what, from, l.counts)
			}
		}
		l.t.Logf("%s: the longest increment took %v", what, l.longest.Round(time.Millisecond))
		l.longest = 0
		return nil
	})
}

// finish ends the load and compares the counters in the cluster with the acknowledged increments.
func (l *counters) finish(ctx context.Context) {
	l.t.Helper()
	l.stop()
	l.running.Wait()
	if l.err != nil {
		l.t.Error(l.err)
	}
	stored := client.NewMap[string, int](l.client, "counters")
	for i, want := range l.counts {
		if got, _, err := stored.LoadContext(ctx, counterName(i)); err != nil || got != want {
			l.t.Errorf("%s is %d after %d increments (%v)", counterName(i), got, want, err)
		}
	}
	testenv.Must(l.t, l.client.Close())
}
