package client_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// One tenant has 1,000 waiting jobs and another one has 1, which is served within one turn. Without groups it
// comes last.
func TestGroupIsServedWithinOneTurn(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b, ctx := cluster.Dial(), cluster.Dial(), t.Context()
		servedBefore := func(large, small *client.Semaphore) (before int32) {
			first := must(large.AcquireHold(ctx, 1))(t)
			var wg sync.WaitGroup
			var served atomic.Int32
			for range 1000 {
				wg.Go(func() { testenv.Must(t, large.Do(ctx, 1, func(context.Context) error { served.Add(1); return nil })) })
			}
			cluster.AwaitWaiters(client.KindSemaphore, "s", 1000)
			wg.Go(func() {
				testenv.Must(t, small.Do(ctx, 1, func(context.Context) error { before = served.Load(); return nil }))
			})
			cluster.AwaitWaiters(client.KindSemaphore, "s", 1001)
			testenv.Must(t, first.Unlock(ctx))
			wg.Wait()
			return before
		}
		wantEqual(t, "jobs served before the one, with groups",
			servedBefore(a.Semaphore("s", 1, client.WithGroup("large")), b.Semaphore("s", 1, client.WithGroup("small"))), 1)
		wantEqual(t, "the same without groups", servedBefore(a.Semaphore("s", 1), b.Semaphore("s", 1)), 1000)
	})
}

func TestGroupInSelect(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		must(client.Select(t.Context(), client.After(time.Second), c.Semaphore("s", 1, client.WithGroup("g")).OnAcquire(1)))(t)
		wantEqual(t, "group", must(c.Describe(t.Context(), client.KindSemaphore, "s"))(t).Holders[0].Group, "g")
	})
}

func TestMisplacedOptions(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, ctx := cluster.Dial(), t.Context()
		group, minHold := client.WithGroup("g"), client.WithMinHold(time.Second)
		mu, plain := c.Mutex("m", minHold), c.Mutex("m")
		for text, err := range map[string]error{
			"WithGroup does not apply":     errOf(c.Mutex("m", group).LockContext(ctx)),
			"WithMinHold does not apply":   c.Semaphore("s", 1, minHold).Acquire(ctx, 1),
			"WithKeep does not apply":      client.NewChan[int](c, "c", 1, client.WithKeep(1)).SendContext(ctx, 1),
			"257 bytes":                    c.Semaphore("s", 1, client.WithGroup(strings.Repeat("g", 257))).Acquire(ctx, 1),
			"not valid UTF-8":              c.Semaphore("s", 1, client.WithGroup("\xff")).Acquire(ctx, 1),
			"not between 0s and 24h":       errOf(c.Mutex("m", client.WithMinHold(25*time.Hour)).LockContext(ctx)),
			"keep -1s":                     c.Once("o", client.WithKeep(-time.Second)).DoContext(ctx, nil),
			"has WithGroup":                errOf(client.Select(ctx, plain.OnLock(), c.Semaphore("s", 1, group).OnAcquire(1))),
			"locks with the same duration": errOf(client.Select(ctx, c.Mutex("n").OnLock(), mu.OnLock())),
			"a Mutex without WithMinHold":  errOf(c.Cond("c", plain).WaitContext(ctx, must(mu.LockContext(ctx))(t))),
		} {
			wantInvalid(t, err, text)
		}
		mustPanic(t, client.ErrInvalid, c.Cond("c", mu).Wait)
	})
}

// Each hold lasts its minimum, although the client would like to keep the lock, and also after Close.
func TestMinHold(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c, other, began := cluster.Dial(client.WithDelegation()), cluster.Dial(), time.Now()
		mu := c.Mutex("m", client.WithMinHold(time.Second))
		for i := range 4 {
			pass(mu)
			wantAfter(t, began, time.Duration(i)*time.Second)
		}
		lock := mu.OnLock()
		must(client.Select(t.Context(), lock))(t)
		testenv.Must(t, errors.Join(lock.Hold.Unlock(t.Context()), c.Close()))
		wantAfter(t, began, 4*time.Second)
		pass(other.Mutex("m"))
		wantAfter(t, began, 5*time.Second)
	})
}

// A grant that the program has not seen has no minimum duration, and is no attempt at an element.
func TestUnseenGrantDoesNotCount(t *testing.T) {
	for _, how := range []string{"cancel", "close"} {
		t.Run(how, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				c, other := cluster.Dial(), cluster.Dial()
				mu, jobs := other.Mutex("m"), jobsWith(t, other, client.RetryPolicy{MaxAttempts: 1, DeadLetter: "dead"})
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()
				mu.Lock()
				locked := begin(func() error { return errOf(c.Mutex("m", client.WithMinHold(time.Hour)).LockContext(ctx)) })
				received := begin(func() error { return errOf(client.NewChan[int](c, "jobs", 4).RecvAck(ctx)) })
				cluster.Pause(c)
				mu.Unlock()
				jobs.Send(1)
				wantHeld(t, other, client.KindChan, "jobs", 1, 0)
				want := context.Canceled
				if how == "close" {
					want = client.ErrClientClosed
					begin(c.Close)
				} else {
					cancel()
				}
				wantErr(t, <-locked, want)
				wantErr(t, <-received, want)
				cluster.Resume(c)
				must(mu.LockContext(within(t, time.Second)))(t)
				wantEqual(t, "attempt", must(jobs.RecvAck(within(t, time.Second)))(t).Attempt, 1)
			})
		})
	}
}

// Handles answer without the network while the cluster keeps the result, and no longer. That holds for the
// handle that ran the function, and for one without WithKeep whose answer was delayed.
func TestKeepExpiresInHandles(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(), cluster.Dial()
		runner, reader := a.Once("o", client.WithKeep(2*time.Second)), b.Once("o")
		runs := 0
		count := func(context.Context, client.Token) error { runs++; return nil }
		runner.Do(func() { time.Sleep(3 * time.Second) })
		testenv.Must(t, reader.DoContext(t.Context(), count))
		wantEqual(t, "DueIn", must(a.Describe(t.Context(), client.KindOnce, "o"))(t).DueIn, 2*time.Second)
		time.Sleep(time.Second)
		ended := within(t, 0) // so that only the handle can answer
		testenv.Must(t, errors.Join(runner.DoContext(ended, count), reader.DoContext(ended, count)))
		time.Sleep(time.Second)
		wantErr(t, reader.DoContext(ended, count), context.DeadlineExceeded)

		var read <-chan error
		runner.Do(func() {
			runs++
			read = begin(func() error { return reader.DoContext(t.Context(), count) })
			cluster.Pause(b)
		})
		wantEqual(t, "runs", runs, 1)
		time.Sleep(400 * time.Millisecond)
		cluster.Resume(b)
		testenv.Must(t, <-read)
		time.Sleep(1600 * time.Millisecond)
		testenv.Must(t, reader.DoContext(t.Context(), count))
		wantEqual(t, "runs", runs, 2)
	})
}

// A caller that has waited for longer than the result is kept does not run its function too.
func TestKeepShorterThanWait(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		done := begin(func() bool {
			c.Once("o", client.WithKeep(time.Millisecond)).Do(func() { time.Sleep(time.Second) })
			return true
		})
		c.Once("o").Do(func() { t.Error("the second function ran") })
		<-done
	})
}

func TestOnceFuncRefusesKeep(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		c := cluster.Dial()
		c.Once("o", client.WithKeep(time.Second)).Do(func() {})
		value := client.OnceValue(c, "o", func() int { return 7 })
		mustPanic(t, client.ErrMismatch, client.OnceFunc(c, "o", func() {}))
		mustPanic(t, client.ErrMismatch, func() { value() })
		mustPanic(t, client.ErrMismatch, func() { client.OnceValues(c, "o", func() (int, int) { return 1, 2 })() })
		time.Sleep(time.Second)
		wantEqual(t, "value after the result has expired", value(), 7)
	})
}

func TestTryDo(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		once, other, ctx := cluster.Dial(client.WithName("runner")).Once("o"), cluster.Dial().Once("o"), t.Context()
		never := func(context.Context, client.Token) error { return errors.New("another function ran") }
		testenv.Must(t, once.TryDoContext(ctx, func(context.Context, client.Token) error {
			for _, o := range []*client.Once{once, other} {
				err := o.TryDoContext(ctx, never)
				if busy, ok := errors.AsType[*client.BusyError](err); !ok || len(busy.Holders) != 1 || busy.Holders[0].Name != "runner" {
					t.Errorf("TryDoContext: %v", err)
				}
			}
			return nil
		}))
		var wg sync.WaitGroup
		for range 10 { // a goroutine that only asks does not make the once busy
			wg.Go(func() { testenv.Must(t, other.TryDoContext(ctx, never)) })
		}
		wg.Wait()
	})
}
