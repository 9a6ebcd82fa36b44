package crash

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/testenv"
	"coordd.dev/test/daemons"
)

// A cluster is used by clients while one of its nodes, the victim, crashes.
type cluster struct {
	*daemons.Cluster
	t         *testing.T
	ctx       context.Context
	victim    *daemons.Node
	failpoint string  // value of COORDD_FAILPOINTS
	writes    *writes // nil before startWriting
}

// newCluster makes a cluster without starting it. The victim is the first node.
func newCluster(ctx context.Context, t *testing.T, binary string, crash crash) *cluster {
	t.Helper()
	nodes := daemons.NewForTest(t, binary, crash.nodes, "--snapshot-entries", "50", "--snapshot-interval", "100ms")
	return &cluster{
		Cluster: nodes, t: t, ctx: ctx, victim: nodes.Nodes()[0], failpoint: fmt.Sprintf("%s=kill@%d", crash.point, crash.nth),
	}
}

// armVictim makes the victim crash after its next start.
func (c *cluster) armVictim() { c.victim.Env = []string{"COORDD_FAILPOINTS=" + c.failpoint} }

// startAll starts all nodes and lets clients write.
func (c *cluster) startAll() {
	c.t.Helper()
	testenv.Must(c.t, c.Start(c.ctx))
	c.startWriting()
	c.writes.await(20)
}

// restartArmed restarts the victim, which then crashes when it reaches the point.
func (c *cluster) restartArmed() {
	c.t.Helper()
	c.armVictim()
	testenv.Must(c.t, c.victim.Terminate(), c.victim.Start())
}

// unlessCrashed calls wait with a context that ends when the victim crashes. It returns false if
// the victim has crashed.
func (c *cluster) unlessCrashed(wait func(context.Context) error) bool {
	c.t.Helper()
	crashed := c.victim.Done()
	ctx, cancel := context.WithCancel(c.ctx)
	defer cancel()
	go func() {
		select {
		case <-crashed:
			cancel()
		case <-ctx.Done():
		}
	}()
	err := wait(ctx)
	select {
	case <-crashed:
		return false
	default:
		testenv.Must(c.t, err)
		return true
	}
}

// makeVictimLead returns when the victim leads or has crashed.
func (c *cluster) makeVictimLead() {
	c.t.Helper()
	var st *coordv1.StatusResponse
	status := func(ctx context.Context) (err error) {
		st, err = c.victim.AwaitStatus(ctx)
		return err
	}
	if !c.unlessCrashed(c.victim.AwaitReady) || !c.unlessCrashed(status) {
		return
	}
	for !st.GetLeading() {
		leader, err := c.Leader(c.ctx)
		testenv.Must(c.t, err)
		c.t.Logf("transfer the leadership to %s: %v", c.victim.Name, c.transfer(leader, st.GetNodeId()))
		if !c.unlessCrashed(status) {
			return
		}
	}
}

// transfer asks a leader to hand over to a node, or to any if the id is empty.
func (c *cluster) transfer(leader *daemons.Node, to string) error {
	return c.call(leader, func(service coordv1.ClusterServiceClient) error {
		_, err := service.TransferLeader(c.ctx, &coordv1.TransferLeaderRequest{NodeId: to})
		return err
	})
}

func (c *cluster) call(n *daemons.Node, call func(coordv1.ClusterServiceClient) error) error {
	conn, err := grpc.NewClient(n.Client, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	return errors.Join(call(coordv1.NewClusterServiceClient(conn)), conn.Close())
}

// awaitCrash waits until the victim has ended, which must have happened at the point.
func (c *cluster) awaitCrash() {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(c.ctx, testTimeout/3)
	defer cancel()
	code, err := c.victim.AwaitExit(ctx)
	testenv.Must(c.t, err)
	log, err := os.ReadFile(c.victim.LogFile)
	testenv.Must(c.t, err)
	// Other goroutines may log between this line and the end of the process.
	if code != -1 || !strings.Contains(string(log), "failpoint: "+c.failpoint+"\n") {
		c.t.Fatalf("the node ended with %d, and not at the point", code)
	}
}

// checkRecovery starts the victim again. Nothing may be missing that was acknowledged, and all
// nodes must get the same state.
func (c *cluster) checkRecovery() {
	c.t.Helper()
	c.victim.Env = nil
	began := time.Now()
	testenv.Must(c.t, c.victim.Start())
	for _, n := range c.Nodes() {
		testenv.Must(c.t, n.AwaitReady(c.ctx))
	}
	c.t.Logf("all nodes were ready after %v", time.Since(began).Round(time.Millisecond))
	c.startWriting()
	c.writes.await(20)
	c.writes.finish()
	testenv.Eventually(c.t, func() error {
		indexes, hashes := map[uint64]bool{}, map[uint64]bool{}
		for _, n := range c.Nodes() {
			st, err := n.AwaitStatus(c.ctx)
			testenv.Must(c.t, err)
			indexes[st.GetAppliedIndex()], hashes[st.GetStateHash()] = true, true
		}
		if len(indexes) != 1 {
			return fmt.Errorf("the nodes have applied different entries: %v", indexes)
		}
		if len(hashes) != 1 {
			c.t.Fatalf("the nodes have %d different states after the same entry", len(hashes))
		}
		return nil
	})
}

const (
	writers       = 4
	keysPerWriter = 50
	writerTTL     = 500 * time.Millisecond // so short that there are always renewals
)

// Writes are clients that store rising numbers in a map. Each has its own keys and remembers what
// was acknowledged. One more client keeps a lock all the time.
type writes struct {
	c            *cluster
	stop         context.CancelFunc
	running      sync.WaitGroup
	n            atomic.Int64                // acknowledged writes
	acknowledged [writers][keysPerWriter]int // belongs to the writer until it has ended
	hold         *client.Hold                // set before locked is closed
	locked       chan struct{}
}

// startWriting starts the clients, unless they already run.
func (c *cluster) startWriting() {
	if c.writes != nil {
		return
	}
	w := &writes{c: c, locked: make(chan struct{})}
	c.writes = w
	ctx, stop := context.WithCancel(c.ctx)
	w.stop = stop
	for i := range writers {
		w.running.Go(func() {
			if err := w.write(ctx, i); err != nil && ctx.Err() == nil {
				c.t.Errorf("writer %d: %v", i, err)
			}
		})
	}
	w.running.Go(func() {
		cl, err := client.Dial(ctx, c.Target(), client.WithTTL(testTimeout))
		if err == nil {
			w.hold, err = cl.Mutex("held").LockContext(ctx)
		}
		if err == nil {
			close(w.locked)
		} else if ctx.Err() == nil {
			c.t.Errorf("lock: %v", err)
		}
	})
}

func (w *writes) write(ctx context.Context, writer int) error {
	cl, err := client.Dial(ctx, w.c.Target(), client.WithTTL(writerTTL))
	if err != nil {
		return err
	}
	defer cl.Close()
	numbers := client.NewMap[string, int](cl, "numbers")
	for i := 1; ctx.Err() == nil; i++ {
		switch err := numbers.StoreContext(ctx, key(writer, i%keysPerWriter), i); {
		case err == nil:
			w.acknowledged[writer][i%keysPerWriter] = i
			w.n.Add(1)
		case !errors.Is(err, client.ErrUnknown): // an unknown write may have happened or not
			return err
		}
	}
	return nil
}

func key(writer, k int) string { return fmt.Sprintf("%d-%d", writer, k) }

// await waits until that many more writes are acknowledged, and the lock is held.
func (w *writes) await(more int64) {
	w.c.t.Helper()
	want := w.n.Load() + more
	testenv.Eventually(w.c.t, func() error {
		if n := w.n.Load(); n < want {
			return fmt.Errorf("%d writes are acknowledged, want %d", n, want)
		}
		return nil
	})
	select {
	case <-w.locked:
	case <-w.c.ctx.Done():
		w.c.t.Fatal("no client gets the lock")
	}
}

// finish ends the clients and checks that the cluster has what it has acknowledged.
func (w *writes) finish() {
	t, ctx := w.c.t, w.c.ctx
	t.Helper()
	w.stop()
	w.running.Wait()
	cl, err := client.Dial(ctx, w.c.Target())
	testenv.Must(w.c.t, err)
	defer cl.Close()
	stored := make(map[string]int)
	for e, err := range client.NewMap[string, int](cl, "numbers").All(ctx) {
		testenv.Must(w.c.t, err)
		stored[e.Key] = e.Value
	}
	for writer := range writers {
		for k, want := range w.acknowledged[writer] {
			if got := stored[key(writer, k)]; got < want {
				t.Errorf("the cluster has %d at %s, and has acknowledged %d", got, key(writer, k), want)
			}
		}
	}
	if err := w.hold.Err(); err != nil {
		t.Errorf("the lock was lost: %v", err)
	}
	if other, err := cl.Mutex("held").TryLockContext(ctx); err == nil {
		t.Errorf("the lock is held with token %d, but was granted again with token %d", w.hold.Token(), other.Token())
	} else if !errors.Is(err, client.ErrBusy) {
		t.Error(err)
	}
}
