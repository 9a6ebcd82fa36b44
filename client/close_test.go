package client_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/client"
	"coordd.dev/coordtest"
	"coordd.dev/internal/testenv"
)

// Close ends the contexts of all holds, ends calls that wait, and releases everything at once.
func TestClose(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		b := cluster.Dial()
		a := cluster.Dial(client.WithOnLost(func(e *client.LostError) { t.Errorf("onLost was called for a hold that Close has ended: %v", e) }))
		h := must(a.Mutex("m").LockContext(t.Context()))(t)
		kept := a.Mutex("kept")
		kept.Lock()
		blocker := must(b.Mutex("n").LockContext(t.Context()))(t)
		var wg sync.WaitGroup
		wg.Go(func() {
			_, err := a.Mutex("n").LockContext(t.Context())
			wantErr(t, err, client.ErrClientClosed)
		})
		cluster.AwaitWaiters(client.KindLock, "n", 1)
		start := time.Now()
		for range 2 {
			if err := a.Close(); err != nil {
				t.Error(err)
			}
		}
		if d := time.Since(start); d != 0 {
			t.Errorf("Close took %v", d)
		}
		wg.Wait()
		lost, _ := errors.AsType[*client.LostError](h.Err())
		if lost == nil || lost.Reason != client.ReasonClosed {
			t.Errorf("Err returned %v", h.Err())
		}
		wantErr(t, context.Cause(h.Context()), client.ErrLost)
		wantErr(t, context.Cause(a.Session().Context()), client.ErrLost)
		kept.Unlock() // has no effect after Close
		_, err := a.Mutex("x").LockContext(t.Context())
		wantErr(t, err, client.ErrClientClosed)
		_, err = a.Describe(t.Context(), client.KindLock, "m")
		wantErr(t, err, client.ErrClientClosed)
		_, err = a.NewSession(t.Context())
		wantErr(t, err, client.ErrClientClosed)
		if a.Mutex("x").TryLock() {
			t.Error("Lock returned although the client is closed")
		}
		must(b.Mutex("m").TryLockContext(t.Context()))(t)
		must(b.Mutex("kept").TryLockContext(t.Context()))(t)
		_ = blocker
	})
}

func TestShutdown(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a := cluster.Dial()
		h := must(a.Mutex("m").LockContext(t.Context()))(t)
		go func() {
			time.Sleep(time.Second)
			if err := h.Unlock(context.Background()); err != nil {
				t.Error(err)
			}
		}()
		start := time.Now()
		if err := a.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
		if d := time.Since(start); d != time.Second {
			t.Errorf("it took %v", d)
		}

		b := cluster.Dial()
		h = must(b.Mutex("m").LockContext(t.Context()))(t)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		wantErr(t, b.Shutdown(ctx), context.DeadlineExceeded)
		wantErr(t, h.Err(), client.ErrLost)
	})
}

// A callbackForm is a method that calls a function of the program. Its object has the name "x".
type callbackForm struct {
	run func(ctx context.Context, c *client.Client, f func(context.Context)) error

	// await waits until the cluster lets another client go on. If it is nil, that client calls run.
	await func(ctx context.Context, c *client.Client) error
}

func callbackForms() map[string]callbackForm {
	type work = func(context.Context)
	withToken := func(f work) func(context.Context, client.Token) error {
		return func(ctx context.Context, _ client.Token) error { f(ctx); return ctx.Err() }
	}
	plain := func(f work) func(context.Context) error {
		return func(ctx context.Context) error { f(ctx); return ctx.Err() }
	}
	awaitGroup := func(ctx context.Context, c *client.Client) error {
		if err := c.WaitGroup("x").WaitContext(ctx); !errors.Is(err, client.ErrCutShort) {
			return err
		}
		return nil
	}
	return map[string]callbackForm{
		"Mutex.Do": {run: func(ctx context.Context, c *client.Client, f work) error {
			return c.Mutex("x").Do(ctx, withToken(f))
		}},
		"Mutex.Do after Lock": {run: func(ctx context.Context, c *client.Client, f work) error {
			mu := c.Mutex("x")
			for range 3 { // with WithDelegation, the handle keeps the lock
				pass(mu)
			}
			return mu.Do(ctx, withToken(f))
		}},
		"RWMutex.Do": {run: func(ctx context.Context, c *client.Client, f work) error {
			return c.RWMutex("x").Do(ctx, withToken(f))
		}},
		"RWMutex.RDo": {
			run:   func(ctx context.Context, c *client.Client, f work) error { return c.RWMutex("x").RDo(ctx, plain(f)) },
			await: func(ctx context.Context, c *client.Client) error { return errOf(c.Mutex("x").LockContext(ctx)) },
		},
		"Semaphore.Do": {run: func(ctx context.Context, c *client.Client, f work) error {
			return c.Semaphore("x", 1).Do(ctx, 1, plain(f))
		}},
		"Hold.Do": {run: func(ctx context.Context, c *client.Client, f work) error {
			h, err := c.LockAll(ctx, "x", "y")
			if err != nil {
				return err
			}
			return h.Do(ctx, withToken(f))
		}},
		"Election.Run": {run: func(ctx context.Context, c *client.Client, f work) error {
			return c.Election("x").Run(ctx, "", withToken(f))
		}},
		"Once.DoContext": {run: func(ctx context.Context, c *client.Client, f work) error {
			return c.Once("x").DoContext(ctx, withToken(f))
		}},
		"OnceValueContext": {run: func(ctx context.Context, c *client.Client, f work) error {
			return errOf(client.OnceValueContext(c, "x", func(ctx context.Context, _ client.Token) (int, error) {
				return 1, plain(f)(ctx)
			})(ctx))
		}},
		"Chan.Deliveries": {
			run: func(ctx context.Context, c *client.Client, f work) error {
				jobs := client.NewChan[int](c, "x", 1)
				jobs.Send(1)
				for d, err := range jobs.Deliveries(ctx) {
					if err != nil {
						return err
					}
					f(d.Context())
				}
				return nil
			},
			await: func(ctx context.Context, c *client.Client) error {
				return errOf(client.NewChan[int](c, "x", 1).RecvAck(ctx))
			},
		},
		"WaitGroup.GoContext": {
			run:   func(ctx context.Context, c *client.Client, f work) error { return c.WaitGroup("x").GoContext(ctx, f) },
			await: awaitGroup,
		},
		"WaitGroup.Go": {
			run: func(_ context.Context, c *client.Client, f work) error {
				c.WaitGroup("x").Go(func() { f(c.Session().Context()) })
				return nil
			},
			await: awaitGroup,
		},
	}
}

// Close ends the context of a function at once, and lets the next client go on when the function has returned.
func TestCloseWaitsForCallbacks(t *testing.T) {
	const stopping = 700 * time.Millisecond
	for name, form := range callbackForms() {
		for suffix, opts := range map[string][]client.Option{"": nil, " with delegation": {client.WithDelegation()}} {
			t.Run(name+suffix, func(t *testing.T) {
				inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
					a, b := cluster.Dial(opts...), cluster.Dial()
					working := make(chan struct{})
					var all sync.WaitGroup
					defer all.Wait()
					all.Go(func() {
						_ = form.run(t.Context(), a, func(ctx context.Context) {
							close(working)
							<-ctx.Done()
							if lost, _ := errors.AsType[*client.LostError](context.Cause(ctx)); lost == nil || lost.Reason != client.ReasonClosed {
								t.Errorf("the context ended with %v", context.Cause(ctx))
							}
							time.Sleep(stopping)
						})
					})
					<-working
					began := time.Now()
					all.Go(func() {
						_ = a.Close()
						wantAfter(t, began, stopping)
					})
					if form.await != nil {
						testenv.Must(t, form.await(t.Context(), b))
					} else {
						testenv.Must(t, form.run(t.Context(), b, func(context.Context) {}))
					}
					wantAfter(t, began, stopping)
				})
			})
		}
	}
}

// A function that does not return has as long as after a loss, and so long the locks that it has taken stay held too.
// That limit also ends the wait of a Close that the function calls itself. Its own lock stays held until it returns.
func TestCloseGivesUpOnCallback(t *testing.T) {
	for name, test := range map[string]struct {
		opts []client.Option
		want time.Duration
	}{
		"default":      {nil, time.Second},
		"short TTL":    {[]client.Option{client.WithTTL(2 * time.Second)}, 200 * time.Millisecond},
		"long TTL":     {[]client.Option{client.WithTTL(time.Hour)}, time.Second},
		"WithEndEarly": {[]client.Option{client.WithTTL(9 * time.Second), client.WithEndEarly(3 * time.Second)}, 3900 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
				a, b := cluster.Dial(test.opts...), cluster.Dial()
				var others sync.WaitGroup
				err := a.Mutex("outer").Do(t.Context(), func(context.Context, client.Token) error {
					a.Mutex("inner").Lock()
					began := time.Now()
					for name, want := range map[string]time.Duration{"outer": test.want + time.Minute, "inner": test.want} {
						others.Go(func() {
							b.Mutex(name).Lock()
							wantAfter(t, began, want)
						})
					}
					defer time.Sleep(time.Minute)
					defer wantAfter(t, began, test.want)
					return a.Close()
				})
				wantErr(t, err, client.ErrLost)
				others.Wait()
			})
		})
	}
}

// The session may be lost, and the next one opened, while Close waits.
func TestLossWhileCloseWaits(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a := cluster.Dial()
		first := a.Session().ID
		var closing sync.WaitGroup
		testenv.Must(t, a.WaitGroup("x").GoContext(t.Context(), func(ctx context.Context) {
			<-ctx.Done()
			cluster.Expire(a)
			cluster.Resume(a)
			closing.Wait()
		}))
		closing.Go(func() { _ = a.Close() })
		closing.Wait()
		if a.Session().ID == first {
			t.Error("the client has not opened another session")
		}
		wantErr(t, context.Cause(a.Session().Context()), client.ErrLost)
	})
}

// After Close, another client may have the hold, so its function must not begin.
func TestNoCallbackAfterClose(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a := cluster.Dial()
		h := must(a.Mutex("m").LockContext(t.Context()))(t)
		testenv.Must(t, a.Close())
		wantErr(t, h.Do(t.Context(), func(context.Context, client.Token) error {
			t.Error("the function was called")
			return nil
		}), client.ErrLost, client.ErrClientClosed)
	})
}

// A call that backs off after losing its hold must not outlive Close, because time stops at the end of a bubble.
func TestCloseEndsBackoff(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a := cluster.Dial()
		elected, result := make(chan struct{}), make(chan error, 1)
		go func() {
			result <- a.Election("e").Run(t.Context(), "", func(ctx context.Context, _ client.Token) error {
				close(elected)
				<-ctx.Done()
				return nil
			})
		}()
		<-elected
		testenv.Must(t, a.Close())
		closed := time.Now()
		wantErr(t, <-result, client.ErrClientClosed)
		wantAfter(t, closed, 0)
	})
}

// beginShutdown returns once Shutdown waits. The channel gets its result.
func beginShutdown(t *testing.T, c *client.Client) <-chan error {
	result := make(chan error, 1)
	go func() { result <- c.Shutdown(within(t, time.Minute)) }()
	synctest.Wait()
	return result
}

// During Shutdown, each kind of call is served with the context of a hold, and refused with any other.
func TestShutdownServesWorkUnderAHold(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(), cluster.Dial()
		l := campaign(t, a.Election("e"), "a")
		foreign := must(b.Mutex("foreign").LockContext(t.Context()))(t)
		released := must(a.Mutex("released").LockContext(t.Context()))(t)
		testenv.Must(t, released.Unlock(t.Context()))
		nothing := func(context.Context, client.Token) error { return nil }
		results, table := client.NewChan[int](a, "results", 1), client.NewMap[string, int](a, "table")
		shut := beginShutdown(t, a)
		for name, call := range map[string]func(context.Context) error{
			"lock":     func(ctx context.Context) error { return a.Mutex("m").Do(ctx, nothing) },
			"once":     func(ctx context.Context) error { return a.Once("o").DoContext(ctx, nothing) },
			"send":     func(ctx context.Context) error { return results.SendContext(ctx, 1) },
			"store":    func(ctx context.Context) error { return table.StoreContext(ctx, "k", 1) },
			"limiter":  func(ctx context.Context) error { return a.Limiter("l", 1, 1).Wait(ctx) },
			"signal":   a.Cond("c", a.Mutex("m")).SignalContext,
			"proclaim": func(ctx context.Context) error { return l.Proclaim(ctx, "a2") },
			"read":     func(ctx context.Context) error { return errOf(a.Election("e").Leader(ctx)) },
			"stale read": func(ctx context.Context) error {
				_, _, err := a.Election("e").LeaderStale(ctx)
				return err
			},
			"watch": func(ctx context.Context) error {
				ctx, cancel := context.WithTimeout(ctx, time.Second)
				defer cancel()
				for _, err := range a.Election("e").Observe(ctx) {
					if err != nil && !errors.Is(err, context.DeadlineExceeded) {
						return err
					}
				}
				return nil
			},
			"new session": func(ctx context.Context) error {
				c, err := a.NewSession(ctx)
				if err != nil {
					return err
				}
				return c.Close()
			},
		} {
			for what, ctx := range map[string]context.Context{
				"no hold":                  t.Context(),
				"a hold of another client": foreign.Context(),
				"a released hold":          context.WithoutCancel(released.Context()),
				"no lineage":               client.ContextWithoutLineage(l.Context()),
			} {
				if err := call(ctx); !errors.Is(err, client.ErrClientClosed) {
					t.Errorf("%s with %s returned %v, want ErrClientClosed", name, what, err)
				}
			}
			if err := call(l.Context()); err != nil {
				t.Errorf("%s under a hold: %v", name, err)
			}
		}
		testenv.Must(t, l.Resign(t.Context()))
		testenv.Must(t, <-shut)
	})
}

// Calls under a hold go on waiting when Shutdown begins, and Shutdown also waits for what they get. Close ends them,
// even if their context does not end with the hold.
func TestShutdownKeepsWaitsUnderAHold(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(), cluster.Dial()
		outer := must(a.Mutex("outer").LockContext(t.Context()))(t)
		ctx := context.WithoutCancel(outer.Context())
		blocker := must(b.Mutex("inner").LockContext(t.Context()))(t)
		var inner *client.Hold
		var lockErr error
		var granted, ended sync.WaitGroup
		granted.Go(func() { inner, lockErr = a.Mutex("inner").LockContext(ctx) })
		ended.Go(func() {
			_, _, err := client.NewChan[int](a, "empty", 1).RecvContext(ctx)
			wantErr(t, err, client.ErrClientClosed)
		})
		synctest.Wait()
		shut := beginShutdown(t, a)
		wantHeld(t, b, client.KindChan, "empty", 0, 1)
		testenv.Must(t, blocker.Unlock(t.Context()))
		granted.Wait()
		testenv.Must(t, lockErr)
		testenv.Must(t, outer.Unlock(t.Context()))
		synctest.Wait()
		testenv.Must(t, inner.Unlock(t.Context()))
		testenv.Must(t, <-shut)
		ended.Wait()
	})
}

// Shutdown does not wait for a hold that a refused wait on a condition was to release.
func TestShutdownRefusesCondWait(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a := cluster.Dial()
		mu := a.Mutex("m")
		h := must(mu.LockContext(t.Context()))(t)
		shut := beginShutdown(t, a)
		wantErr(t, errOf(a.Cond("c", mu).WaitContext(t.Context(), h)), client.ErrClientClosed)
		testenv.Must(t, <-shut)
	})
}

// A revoked hold no longer counts for Shutdown, but the cluster keeps it until its function has stopped.
func TestShutdownWaitsForRevokedWork(t *testing.T) {
	inBubble(t, 1, func(t *testing.T, cluster *coordtest.Cluster) {
		a, b := cluster.Dial(), cluster.Dial()
		var shut <-chan error
		wantErr(t, a.Mutex("m").Do(t.Context(), func(ctx context.Context, _ client.Token) error {
			shut = beginShutdown(t, a)
			revoke(t, b, a.Session().ID, false)
			<-ctx.Done()
			time.Sleep(500 * time.Millisecond)
			wantHeld(t, b, client.KindLock, "m", 1, 0)
			return nil
		}), client.ErrLost)
		testenv.Must(t, <-shut)
	})
}
