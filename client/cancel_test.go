package client_test

import (
	"context"
	"errors"
	"runtime"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
)

// A canceled wait leaves nothing behind in the cluster. Its error names the object, and the cause
// of the context.
func TestCancelLeavesNothing(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(), cluster.Dial()
		h := must(a.Mutex("m").LockContext(t.Context()))(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		start := time.Now()
		_, err := b.Mutex("m").LockContext(ctx)
		wantErr(t, err, context.DeadlineExceeded)
		if got := err.Error(); !strings.HasPrefix(got, "lock m: context deadline exceeded: held 1s by ") || time.Since(start) != time.Second {
			t.Errorf("LockContext returned after %v: %s", time.Since(start), got)
		}

		because := errors.New("because")
		cctx, stop := context.WithCancelCause(t.Context())
		go func() {
			cluster.AwaitWaiters(client.KindLock, "m", 1)
			stop(because)
		}()
		_, err = b.Mutex("m").LockContext(cctx)
		wantErr(t, err, context.Canceled, because)
		if got := err.Error(); !strings.HasPrefix(got, "lock m: because: held 1s by ") {
			t.Error(got)
		}
		_, err = b.Mutex("m").LockContext(cctx)
		wantErr(t, err, context.Canceled, because)

		wantHeld(t, a, client.KindLock, "m", 1, 0)
		if err := h.Unlock(t.Context()); err != nil {
			t.Error(err)
		}
		wantHeld(t, a, client.KindLock, "m", 0, 0)
	})
}

// A cancellation races with the grant. In each case nobody holds the lock afterwards. In the first
// rounds it is certain which comes first.
func TestCancelRacesGrant(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(), cluster.Dial()
		mine, theirs := a.Mutex("m"), b.Mutex("m")
		const rounds = 200
		granted := 0
		for i := range rounds {
			mine.Lock()
			ctx, cancel := context.WithCancel(t.Context())
			var wg sync.WaitGroup
			wg.Go(func() {
				h, err := theirs.LockContext(ctx)
				if err != nil {
					wantErr(t, err, context.Canceled)
					return
				}
				granted++
				if err := h.Unlock(t.Context()); err != nil {
					t.Error(err)
				}
			})
			cluster.AwaitWaiters(client.KindLock, "m", 1)
			switch i % 4 {
			case 0:
				cancel()
				synctest.Wait()
				mine.Unlock()
			case 1:
				mine.Unlock()
				synctest.Wait()
				cancel()
			default:
				wg.Go(mine.Unlock)
				wg.Go(func() {
					for range i { // so that each round cancels a little later
						runtime.Gosched()
					}
					cancel()
				})
			}
			wg.Wait()
		}
		t.Logf("granted %d of %d", granted, rounds)
		if granted < rounds/4 || granted > rounds*3/4 {
			t.Error("neither the grant nor the cancellation won in any round")
		}
		must(mine.LockContext(t.Context()))(t)
	})
}

// Unlock releases the lock even if its context has ended already.
func TestUnlockBehindADeadContext(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(), cluster.Dial()
		h := must(a.Mutex("m").LockContext(t.Context()))(t)
		cluster.Pause(a)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantErr(t, h.Unlock(ctx), context.DeadlineExceeded)
		wantErr(t, h.Unlock(t.Context()), context.DeadlineExceeded) // the result of the first call
		cluster.Resume(a)
		must(b.Mutex("m").LockContext(t.Context()))(t)
	})
}

// If a Resize was sent and not answered, its outcome is unknown. If it was never sent, it surely
// had no effect.
func TestUnknownOutcome(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a := cluster.Dial()
		sem := a.Semaphore("s", 2)
		must(sem.AcquireHold(t.Context(), 1))(t)
		cluster.Pause(a)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		err := sem.Resize(ctx, 3)
		wantErr(t, err, context.DeadlineExceeded, client.ErrUnknown)
		if got := err.Error(); got != "resize semaphore s: context deadline exceeded: outcome unknown" {
			t.Error(got)
		}
		err = sem.Resize(ctx, 3)
		wantErr(t, err, context.DeadlineExceeded)
		if errors.Is(err, client.ErrUnknown) {
			t.Errorf("a Resize that was never sent returned %v", err)
		}

		// The session ends before the answer to Resize arrives. The next session learns the result,
		// or that nobody knows it.
		done := make(chan error, 1)
		go func() { done <- sem.Resize(context.Background(), 4) }()
		time.Sleep(time.Minute)
		cluster.Resume(a)
		if err := <-done; err != nil {
			wantErr(t, err, client.ErrUnknown)
		}
	})
}
