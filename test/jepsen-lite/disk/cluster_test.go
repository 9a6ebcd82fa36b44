package disk_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/internal/testenv/ports"
	"coordd.dev/test/daemons"
	"coordd.dev/test/jepsen-lite/disk"
)

const (
	keys    = 16
	holdTTL = time.Hour        // long, so that no lease expires in a test
	timeout = testenv.Patience // for a restart of a node, or for one op
)

// A testCluster is a cluster whose nodes have disks with injected faults, and one client of it.
type testCluster struct {
	t            *testing.T
	ctx          context.Context
	cluster      *daemons.Cluster
	nodes        []*daemons.Node
	disks        []*disk.FS
	client       *client.Client
	random       *rand.Rand
	acknowledged atomic.Int64 // number of ops that the cluster acknowledged
}

// newTestCluster returns a cluster that is not started yet. POWER_SEED repeats the random choices
// of a run.
func newTestCluster(t *testing.T, binary string, nodes int, flags ...string) *testCluster {
	seed := uint64(time.Now().UnixNano())
	if s := os.Getenv("POWER_SEED"); s != "" {
		_, err := fmt.Sscan(s, &seed)
		testenv.Must(t, err)
	}
	t.Logf("POWER_SEED=%d", seed)
	ctx, cancel := context.WithTimeout(t.Context(), 5*timeout+extraTime(t)+sweepTime())
	t.Cleanup(cancel)
	c := &testCluster{t: t, ctx: ctx, random: rand.New(rand.NewPCG(seed, 1))}
	dir := t.TempDir()
	block, err := ports.Reserve(3 * nodes)
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, block.Close()) })
	var configs []daemons.NodeConfig
	for i, at := range slices.Collect(slices.Chunk(block.Addresses(), 3)) {
		name := fmt.Sprint("n", i+1)
		d, err := disk.Mount(filepath.Join(dir, name+".backing"), filepath.Join(dir, name), seed+uint64(i))
		testenv.Must(t, err)
		c.disks = append(c.disks, d)
		t.Cleanup(func() { testenv.Must(t, d.Unmount()) })
		configs = append(configs, daemons.NodeConfig{Name: name, Data: filepath.Join(dir, name, "data"), Client: at[0], Peer: at[1], Admin: at[2]})
	}
	c.cluster = daemons.NewFromConfigs(binary, dir, configs, append([]string{
		"--snapshot-entries", "200", "--snapshot-interval", "100ms",
	}, flags...)...)
	c.nodes = c.cluster.Nodes()
	c.cluster.StopAfter(t)
	return c
}

// dial connects the client. The cluster must have been started.
func (c *testCluster) dial() {
	var err error
	c.client, err = client.Dial(c.ctx, c.cluster.Target(), client.WithInsecure(), client.WithTTL(holdTTL))
	testenv.Must(c.t, err)
	c.t.Cleanup(func() { _ = c.client.Close() }) // fails if the cluster has stopped
}

// extraTime returns POWER_TIME, by which tests run longer than usual.
func extraTime(t *testing.T) time.Duration {
	d, err := time.ParseDuration(cmp.Or(os.Getenv("POWER_TIME"), "0s"))
	testenv.Must(t, err)
	return d
}

// logTail returns the end of a node's log.
func logTail(t *testing.T, n *daemons.Node) string {
	b, err := os.ReadFile(n.LogFile)
	testenv.Must(t, err)
	return string(b[max(0, len(b)-6<<10):])
}

// awaitReady waits until a node that was started is ready. It fails the test if the node ends
// instead.
func (c *testCluster) awaitReady(n *daemons.Node) {
	c.t.Helper()
	ctx, cancel := context.WithTimeoutCause(c.ctx, timeout, errors.New("the node takes too long to start"))
	defer cancel()
	stop := make(chan struct{})
	defer close(stop)
	go func() { // ends when the node is ready or has ended
		select {
		case <-n.Done():
			cancel()
		case <-stop:
		}
	}()
	if err := n.AwaitReady(ctx); err != nil {
		c.t.Fatalf("the node did not start again: %v", err)
	}
}

// wantExit checks that a node ends by itself with exit code 1, and that its last message contains
// the given words.
func (c *testCluster) wantExit(n *daemons.Node, words ...string) {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.ctx, timeout)
	defer cancel()
	code, err := n.AwaitExit(ctx)
	testenv.Must(c.t, err)
	all := logTail(c.t, n)
	last := all[max(0, strings.LastIndex(all, "coordd: ")):]
	for _, w := range words {
		if code != 1 || !strings.Contains(last, w) {
			c.t.Errorf("the node ended with code %d; want code 1 and %q in %q", code, w, last)
		}
	}
}

// A user locks a Mutex and writes to a Map that no other user touches.
type user struct {
	cluster   *testCluster
	lock      *client.Mutex
	table     *client.Map[int, entry]
	filling   string
	lastToken client.Token
	ops       int
}

// An entry is what a user writes to its map. Large fillings make the log go on to its next file
// sooner.
type entry struct {
	N       int
	Filling string `json:",omitempty"`
}

func (c *testCluster) newUser(id int) *user {
	if c.client == nil {
		c.dial()
	}
	return &user{cluster: c, lock: c.client.Mutex(fmt.Sprintf("lock-%d", id)), table: client.NewMap[int, entry](c.client, fmt.Sprintf("map-%d", id))}
}

// work acquires the lock and writes to the map. It checks that the token rises, and that the map
// had the value that work wrote before.
func (u *user) work(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	hold, err := u.lock.LockContext(ctx)
	if err != nil {
		return err
	}
	if hold.Token() <= u.lastToken {
		return fmt.Errorf("token %d follows token %d", hold.Token(), u.lastToken)
	}
	u.lastToken = hold.Token()
	before, had, err := u.table.SwapContext(ctx, u.ops%keys, entry{u.ops, u.filling})
	if want := u.ops - keys; err == nil && (had != (want >= 0) || had && before != entry{want, u.filling}) {
		err = fmt.Errorf("the map has entry %d (found: %v), want %d", before.N, had, want)
	}
	u.ops++
	if err := errors.Join(err, hold.Unlock(ctx)); err != nil {
		return err
	}
	u.cluster.acknowledged.Add(1)
	return nil
}

// workTimes calls work the given number of times.
func (u *user) workTimes(times int) {
	u.cluster.t.Helper()
	for range times {
		testenv.Must(u.cluster.t, u.work(u.cluster.ctx))
	}
}
