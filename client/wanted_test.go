package client_test

import (
	"fmt"
	"testing"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// isWanted reports whether h is wanted after messages in flight have had time to arrive.
func isWanted(h *client.Hold) bool {
	select {
	case <-h.Wanted():
		return true
	case <-time.After(3 * time.Second):
		return false
	}
}

func TestWanted(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b, ctx, wanted := cluster.Dial(), cluster.Dial(), t.Context(), client.WithWanted()
		selected := a.Mutex("select", wanted).OnLock()
		must(client.Select(ctx, client.NewChan[int](a, "c", 0).OnRecv(), selected))(t)
		for _, h := range []*client.Hold{
			selected.Hold,
			must(a.Mutex("plain", wanted).LockContext(ctx))(t),
			must(a.RWMutex("write", wanted).TryLockContext(ctx))(t),
			must(a.Mutex("delay", wanted, client.WithLockDelay(time.Hour)).LockContext(ctx))(t),
			must(a.Mutex("minimum", wanted, client.WithMinHold(time.Hour)).LockContext(ctx))(t),
			must(cluster.Dial(client.WithDelegation()).Mutex("delegation", wanted).LockContext(ctx))(t),
		} {
			name := h.Name()
			wantEqual(t, name+" looks delegated", must(b.Describe(ctx, client.KindLock, name))(t).Holders[0].Delegated, false)
			wantEqual(t, name+" is wanted at first", isWanted(h), false)
			wantEqual(t, "TryLock", b.Mutex(name).TryLock(), false)
			wantEqual(t, name+" is wanted", isWanted(h), true)
			wantEqual(t, "second TryLock", b.Mutex(name).TryLock(), false)
			testenv.Must(t, h.Unlock(ctx))
			wantEqual(t, name+" is free", b.Mutex(name).TryLock(), name != "minimum")
		}
	})
}

func TestWantedAcrossFailoverAndAtTheGrant(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(client.WithTTL(time.Minute)), cluster.Dial()
		lock := func(c *client.Client) *client.Hold {
			return must(c.Mutex("m", client.WithWanted()).LockContext(t.Context()))(t)
		}
		first := lock(a)
		cluster.KillLeader().Restart()
		wantEqual(t, "wanted after a failover", isWanted(first), false)

		cluster.Pause(a)
		second := begin(func() *client.Hold { return lock(b) })
		cluster.AwaitWaiters(client.KindLock, "m", 1)
		third := begin(func() *client.Hold { return lock(b) })
		cluster.AwaitWaiters(client.KindLock, "m", 2)
		cluster.KillLeader()
		cluster.Resume(a)
		<-first.Wanted()
		testenv.Must(t, first.Unlock(t.Context()))

		for i, granted := range []<-chan *client.Hold{second, third} {
			h := <-granted
			wantEqual(t, "wanted at the grant", isWanted(h), i == 0)
			testenv.Must(t, h.Unlock(t.Context()))
		}
	})
}

func TestWantedIsRefused(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx, wanted := cluster.Dial(), t.Context(), client.WithWanted()
		wantErr(t, errOf(c.RWMutex("m", wanted).RLockContext(ctx)), client.ErrInvalid)
		wantErr(t, c.Semaphore("s", 1, wanted).Acquire(ctx, 1), client.ErrInvalid)
		mu := c.Mutex("m", wanted)
		wantErr(t, c.Cond("c", mu).SignalContext(ctx), client.ErrInvalid)
		wantErr(t, errOf(c.Cond("c", c.Mutex("m")).WaitContext(ctx, must(mu.LockContext(ctx))(t))), client.ErrInvalid)
		all := must(c.LockAll(ctx, "a", "b"))(t)
		mustPanic(t, client.ErrInvalid, func() { all.Wanted() })
		testenv.Must(t, all.Unlock(ctx))
	})
}

// The leader normally rejects a Redis client's attempt without a log entry.
func TestWantedByRedisClient(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		h := must(cluster.Dial().Mutex("m", client.WithWanted()).LockContext(t.Context()))(t)
		conn := must(cluster.Node(0).DialRedis(t.Context()))(t)
		defer conn.Close()
		must(fmt.Fprint(conn, "SET m v NX EX 60\r\n"))(t)
		wantEqual(t, "wanted", isWanted(h), true)
		testenv.Must(t, h.Unlock(t.Context()))
	})
}

// logIndex returns the index of the last log entry.
func logIndex(tb testing.TB, c *client.Client) uint64 {
	r, err := coordv1.NewInspectServiceClient(c.Link()).ListObjects(tb.Context(), &coordv1.ListObjectsRequest{Prefix: "none"})
	if err != nil {
		tb.Fatal(err)
	}
	return r.GetIndex()
}

func TestIdleWantedHoldsCauseOnlyRenewals(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		entries := func() uint64 {
			before := logIndex(t, c)
			time.Sleep(10 * time.Second)
			return logIndex(t, c) - before
		}
		without := entries()
		for i := range 50 {
			h := must(c.Mutex(fmt.Sprint(i), client.WithWanted()).LockContext(t.Context()))(t)
			defer h.Unlock(t.Context())
			h.Wanted()
		}
		with := entries()
		t.Logf("entries in 10 s: %d without holds, %d with 50", without, with)
		if with > without+4 { // renewals and checkpoints can fall on either side of a boundary
			t.Error("idle holds cause log entries")
		}
	})
}
