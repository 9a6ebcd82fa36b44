package coordtest_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/client/fence"
	"coordd.dev/coordtest"
)

// Client a loses its lock during a network outage. Client b then acquires the lock, and a's late write
// is rejected. The lease expires in virtual time.
func TestLateWriterIsRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := coordtest.NewCluster(t, 3)
		a, b := cluster.Dial(client.WithTTL(10*time.Second)), cluster.Dial()
		ctx := t.Context()
		var disk fence.Guard

		first, err := a.Mutex("disk").LockContext(ctx)
		if err != nil {
			t.Fatal(err)
		}
		got := make(chan *client.Hold)
		go func() {
			h, err := b.Mutex("disk").LockContext(ctx)
			if err != nil {
				t.Error(err)
			}
			got <- h
		}()
		cluster.AwaitWaiters(client.KindLock, "disk", 1)

		cluster.KillLeader().Restart() // a still holds the lock, and b still waits for it
		if err := first.Err(); err != nil {
			t.Fatal(err)
		}

		cluster.Pause(a)
		start := time.Now()
		second := <-got
		if d := time.Since(start); d > 11*time.Second {
			t.Errorf("b waited %v, longer than the lease of a", d)
		}
		if err := context.Cause(first.Context()); !errors.Is(err, client.ErrLost) {
			t.Errorf("the context of a's hold ended with %v, want ErrLost", err)
		}
		if err := disk.Check("disk", second.Token()); err != nil {
			t.Error(err)
		}
		if err := disk.Check("disk", first.Token()); !errors.Is(err, fence.ErrStale) {
			t.Errorf("the check of a's late write returned %v, want ErrStale", err)
		}
	})
}
