package client_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/coordtest"
)

// Each Signal wakes one of several waiters, in the order in which they came. This is the test of
// package sync.
func TestCondSignal(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		const n = 4
		var order []int
		for i := range n {
			c := cluster.Dial()
			m := c.Mutex("m")
			cond := c.Cond("c", m)
			go func() {
				cond.L.Lock()
				cond.Wait()
				order = append(order, i)
				cond.L.Unlock()
			}()
			cluster.AwaitWaiters(client.KindCond, "c", i+1)
		}
		c := cluster.Dial()
		m := c.Mutex("m")
		cond := c.Cond("c", m)
		for i := range n {
			m.Lock()
			if len(order) != i {
				t.Errorf("%d waiters are awake after %d signals", len(order), i)
			}
			cond.Signal()
			m.Unlock()
			time.Sleep(time.Second)
		}
		m.Lock()
		defer m.Unlock()
		cond.Signal() // nobody waits
		if !slices.Equal(order, []int{0, 1, 2, 3}) {
			t.Errorf("the waiters woke in the order %v", order)
		}
	})
}

func TestCondBroadcast(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		const n = 5
		awake := 0 // protected by the lock
		c := cluster.Dial()
		m := c.Mutex("m") // one handle for several goroutines of a process
		cond := c.Cond("c", m)
		ready := false
		var wg sync.WaitGroup
		for i := range n {
			wg.Go(func() {
				m.Lock()
				defer m.Unlock()
				for !ready {
					cond.Wait()
				}
				awake++
			})
			cluster.AwaitWaiters(client.KindCond, "c", i+1)
		}
		m.Lock()
		ready = true
		cond.Broadcast()
		if awake != 0 {
			t.Error("a Wait returned while the lock was held")
		}
		m.Unlock()
		wg.Wait()
		if awake != n {
			t.Errorf("%d of %d waiters are awake", awake, n)
		}
		mustNotBeHeld(t, c, "m")
	})
}

// mustNotBeHeld fails the test if the lock is held or a call waits for it.
func mustNotBeHeld(t *testing.T, c *client.Client, name string) {
	t.Helper()
	synctest.Wait()
	if d, err := c.Describe(t.Context(), client.KindLock, name); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("lock %s is still in use: %+v (%v)", name, d, err)
	}
}

// If a Wait is cancelled after it was signalled and before it has the lock, the next waiter gets
// the signal.
func TestCondSignalIsPassedOn(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b, c := cluster.Dial(), cluster.Dial(), cluster.Dial()
		ctx, cancel := context.WithCancel(t.Context())
		wait := func(ctx context.Context, c *client.Client, n int) chan error {
			done := make(chan error, 1)
			go func() {
				m := c.Mutex("m")
				h, err := m.LockContext(t.Context())
				if err != nil {
					t.Error(err)
				}
				before := h.Token()
				if h, err = c.Cond("c", m).WaitContext(ctx, h); err == nil {
					if h.Token() <= before {
						t.Errorf("WaitContext returned token %v, want one above %v", h.Token(), before)
					}
					err = h.Unlock(t.Context())
				}
				done <- err
			}()
			cluster.AwaitWaiters(client.KindCond, "c", n)
			return done
		}
		first, second := wait(ctx, a, 1), wait(t.Context(), b, 2)
		m := c.Mutex("m")
		h := must(m.LockContext(t.Context()))(t)
		if err := c.Cond("c", m).SignalContext(t.Context()); err != nil {
			t.Fatal(err)
		}
		cancel()
		if err := <-first; !errors.Is(err, context.Canceled) {
			t.Errorf("the cancelled waiter returned %v", err)
		}
		synctest.Wait()
		if err := h.Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
		if err := <-second; err != nil {
			t.Errorf("the next waiter returned %v", err)
		}
		mustNotBeHeld(t, c, "m")
	})
}

// After the loss of its session Wait returns without a signal, and holds the lock.
func TestCondLoss(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		m := c.Mutex("m")
		cond := c.Cond("c", m)
		done := make(chan struct{})
		go func() {
			m.Lock()
			cond.Wait()
			m.Unlock()
			close(done)
		}()
		cluster.AwaitWaiters(client.KindCond, "c", 1)
		cluster.Expire(c)
		cluster.Resume(c)
		<-done
		mustNotBeHeld(t, c, "m")
	})
}

func TestCondMisuse(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		m, other := c.Mutex("m"), c.Mutex("other")
		cond := c.Cond("c", m)
		if panicOf(cond.Wait) == nil {
			t.Error("Wait did not panic, although L is not locked")
		}
		h := must(other.LockContext(t.Context()))(t)
		if _, err := cond.WaitContext(t.Context(), h); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("WaitContext with a hold of another lock returned %v", err)
		}
		if h.Err() == nil {
			t.Error("WaitContext returned an error, but the hold was not released")
		}
		cond.L = other
		if panicOf(cond.Wait) == nil {
			t.Error("Wait did not panic, although L was changed")
		}
	})
}

// A signal wakes a goroutine that was waiting when Signal was called. One that begins to wait later
// does not get it, even if it locks the mutex before the first one does.
func TestCondSignalIsNotStolen(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		wait := func() chan struct{} {
			c := cluster.Dial()
			m := c.Mutex("m")
			cond := c.Cond("c", m)
			woken := make(chan struct{})
			go func() {
				m.Lock()
				cond.Wait()
				close(woken)
				m.Unlock()
			}()
			return woken
		}
		c := cluster.Dial()
		m := c.Mutex("m")
		cond := c.Cond("c", m)
		for range 5 {
			first := wait()
			cluster.AwaitWaiters(client.KindCond, "c", 1)
			m.Lock()
			late := wait()
			cluster.AwaitWaiters(client.KindLock, "m", 1) // ahead of the first, which has no signal yet
			cond.Signal()
			m.Unlock()
			<-first
			cluster.AwaitWaiters(client.KindCond, "c", 1)
			select {
			case <-late:
				t.Error("the signal also woke a goroutine that came later")
			default:
			}
			cond.Signal()
			<-late
		}
		mustNotBeHeld(t, c, "m")
	})
}

// Three processes share a buffer of one element, with two conds and Signal, and take turns, with
// Broadcast. A wake-up that is lost, for example because the leader of the cluster dies, would stop
// them for ever.
func TestCondLosesNoWakeUp(t *testing.T) {
	inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
		const processes, each = 3, 15
		full, turn := 0, 0 // the buffer and the turn, protected by the lock
		var taken []int
		var wg sync.WaitGroup
		for me := range processes {
			c := cluster.Dial(client.WithTTL(time.Minute))
			m := c.Mutex("m")
			empty, filled, next := c.Cond("empty", m), c.Cond("filled", m), c.Cond("next", m)
			wg.Go(func() {
				for range each {
					m.Lock()
					for full != 0 {
						empty.Wait()
					}
					full = me + 1
					filled.Signal()
					m.Unlock()
				}
			})
			wg.Go(func() {
				for range each {
					m.Lock()
					for full == 0 {
						filled.Wait()
					}
					taken = append(taken, full)
					full = 0
					empty.Signal()
					m.Unlock()
				}
			})
			wg.Go(func() {
				for range each {
					m.Lock()
					for turn%processes != me {
						next.Wait()
					}
					turn++
					next.Broadcast()
					m.Unlock()
					time.Sleep(20 * time.Millisecond)
				}
			})
		}
		time.Sleep(100 * time.Millisecond)
		cluster.KillLeader().Restart()
		wg.Wait()
		if turn != processes*each || len(taken) != processes*each {
			t.Errorf("there were %d turns and %d elements, want %d of each", turn, len(taken), processes*each)
		}
		slices.Sort(taken)
		if n := len(slices.Compact(taken)); n != processes {
			t.Errorf("the elements are from %d processes, want %d", n, processes)
		}
	})
}

// The release that starts a wait cancels the hold's context. That must not end the wait, but every other
// reason to cancel the context must.
func TestCondWaitWithContextOfItsHold(t *testing.T) {
	type setup = func(t *testing.T, c *client.Client, h *client.Hold) (ctx context.Context, interrupt func())
	for name, test := range map[string]struct {
		setup setup
		want  error
	}{
		"deadline": {func(t *testing.T, _ *client.Client, h *client.Hold) (context.Context, func()) {
			ctx, cancel := context.WithTimeout(h.Context(), time.Minute)
			t.Cleanup(cancel)
			return ctx, func() { time.Sleep(time.Minute) }
		}, context.DeadlineExceeded},
		"parent": {func(t *testing.T, _ *client.Client, h *client.Hold) (context.Context, func()) {
			parent, cancel := context.WithCancelCause(t.Context())
			return client.ContextWithHold(parent, h), func() { cancel(errStopped) }
		}, errStopped},
		"detached from the hold": {func(_ *testing.T, _ *client.Client, h *client.Hold) (context.Context, func()) {
			return context.WithCancel(context.WithoutCancel(h.Context()))
		}, context.Canceled},
		"another Cond releases another hold": {func(t *testing.T, c *client.Client, h *client.Hold) (context.Context, func()) {
			mu := c.Mutex("other")
			other := must(mu.LockContext(t.Context()))(t)
			return client.ContextWithHold(other.Context(), h), func() {
				wantErr(t, errOf(c.Cond("other", mu).WaitContext(within(t, time.Second), other)), context.DeadlineExceeded)
			}
		}, context.Canceled},
		"inner hold": {func(t *testing.T, c *client.Client, h *client.Hold) (context.Context, func()) {
			inner := must(c.Mutex("inner").LockContext(t.Context()))(t)
			return client.ContextWithHold(h.Context(), inner), func() {
				revokeHold(t, c, coordv1.Kind_KIND_LOCK, "inner", true)
				wantRevoked(t, inner.Unlock(t.Context()))
			}
		}, client.ErrLost},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				var log logBook
				c := cluster.Dial(log.option())
				mu := c.Mutex("m")
				cond, h := c.Cond("c", mu), must(mu.LockContext(t.Context()))(t)
				ctx, interrupt := test.setup(t, c, h)
				wakeups := 0
				result := begin(func() (err error) {
					for h, err = cond.WaitContext(ctx, h); err == nil; h, err = cond.WaitContext(ctx, h) {
						wakeups++
					}
					return err
				})
				for range 3 {
					cond.Signal()
					synctest.Wait()
				}
				interrupt()
				wantErr(t, <-result, test.want)
				wantEqual(t, "wakeups", wakeups, 3)
				wantHeld(t, c, client.KindCond, "c", 0, 0)
				wantHeld(t, c, client.KindLock, "m", 0, 0)
				wantEqual(t, "warnings", log.String(), "")
			})
		})
	}
}

// A long-running loop must not keep all of its earlier holds reachable.
func TestCondWaitDoesNotChainContexts(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		mu := c.Mutex("m")
		cond, h := c.Cond("c", mu), must(mu.LockContext(t.Context()))(t)
		depth := func() int { return strings.Count(fmt.Sprint(h.Context()), ".With") }
		before := depth()
		for range 3 {
			time.AfterFunc(time.Second, cond.Signal)
			h = must(cond.WaitContext(h.Context(), h))(t)
		}
		wantEqual(t, "contexts in the chain", depth(), before)
	})
}

// A cancellation can cross the grant of the lock. The cluster has then used up the signal, so the client repeats it.
func TestCondSignalSurvivesCancelCrossingGrant(t *testing.T) {
	for _, signalled := range []bool{true, false} {
		inBubble(t, 3, func(t *testing.T, cluster *coordtest.Cluster) {
			a, b, c := cluster.Dial(), cluster.Dial(), cluster.Dial()
			wait := func(ctx context.Context, c *client.Client, n int) chan error {
				m, done := c.Mutex("m"), make(chan error, 1)
				h := must(m.LockContext(t.Context()))(t)
				go func() {
					h, err := c.Cond("c", m).WaitContext(ctx, h)
					if err == nil {
						err = h.Unlock(t.Context())
					}
					done <- err
				}()
				cluster.AwaitWaiters(client.KindCond, "c", n)
				return done
			}
			ctx, cancel := context.WithCancel(t.Context())
			first, second := wait(ctx, a, 1), wait(t.Context(), b, 2)
			cluster.Pause(a)
			if signalled {
				if err := c.Cond("c", c.Mutex("m")).SignalContext(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
			cancel()
			if err := <-first; !errors.Is(err, context.Canceled) {
				t.Errorf("the cancelled waiter returned %v", err)
			}
			cluster.Resume(a)
			time.Sleep(time.Minute)
			if woke := len(second) == 1; woke != signalled {
				t.Errorf("signalled: %t, but the next waiter woke up: %t", signalled, woke)
			}
		})
	}
}
