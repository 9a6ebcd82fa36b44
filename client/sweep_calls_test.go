package client_test

import (
	"context"
	"errors"
	"iter"
	"log/slog"
	"maps"
	"time"

	"coordd.dev/client"
)

// A callTable maps the name of an exported call, optionally followed by a variant, to a function that prepares it.
type callTable map[string]func(x *interruptedScene) sweptCall

// sweptCalls returns every exported call that takes a context.
func sweptCalls() callTable {
	all := callTable{}
	for _, part := range []callTable{
		clientCalls(), lockCalls(), holdCalls(), semaphoreCalls(), condCalls(), electionCalls(), shardsCalls(),
		waitGroupCalls(), onceCalls(), sendCalls(), receiveCalls(), deliveryCalls(), channelAdminCalls(), mapCalls(), limiterCalls(),
	} {
		maps.Copy(all, part)
	}
	return all
}

var background = context.Background()

// first returns the error that an iterator yields first.
func first[T any](seq iter.Seq2[T, error]) error { return errOf(firstOf(seq)) }

// keepHold keeps the result of an acquisition.
func (x *interruptedScene) keepHold(h *client.Hold, err error) error {
	if err == nil {
		x.keep(h.Unlock)
	}
	return err
}

func (x *interruptedScene) fencedCallback(context.Context, client.Token) error { return x.callback() }

// blockWith returns a block function that lets the peer hold the scene's object.
func (x *scene) blockWith(acquire func(context.Context) (*client.Hold, error)) func() func() {
	return func() func() {
		h, err := acquire(background)
		x.must(err)
		return func() { x.must(h.Unlock(background)) }
	}
}

func (x *scene) lock(c *client.Client) *client.Hold {
	h, err := c.Mutex(x.name).LockContext(background)
	x.must(err)
	return h
}

func clientCalls() callTable {
	keepClient := func(x *interruptedScene, c *client.Client, err error) error {
		if err == nil {
			x.kept = append(x.kept, func() { x.must(c.Close()) })
		}
		return err
	}
	return callTable{
		"Dial": func(x *interruptedScene) sweptCall {
			dial, _ := x.c.Dialer()
			return sweptCall{local: true, do: func(ctx context.Context) error {
				c, err := client.Dial(ctx, "n1:7600", client.WithInsecure(), client.WithDialer(dial), client.WithLogger(slog.New(slog.DiscardHandler)))
				return keepClient(x, c, err)
			}}
		},
		"Client.NewSession": func(x *interruptedScene) sweptCall {
			return sweptCall{do: func(ctx context.Context) error {
				c, err := x.c.NewSession(ctx)
				return keepClient(x, c, err)
			}}
		},
		"Client.Ping": func(x *interruptedScene) sweptCall { return sweptCall{do: x.c.Ping} },
		"Client.Shutdown": func(x *interruptedScene) sweptCall {
			return sweptCall{local: true, releases: x.at == beforeRequest, do: x.c.Shutdown, stopTime: time.Second, block: func() func() {
				h := x.lock(x.c)
				return func() { go h.Unlock(background) } //nolint:errcheck // the hold might be lost
			}}
		},
		"Client.Describe": func(x *interruptedScene) sweptCall {
			x.must(x.semaphore(x.peer).Resize(background, 1))
			return sweptCall{do: func(ctx context.Context) error { return errOf(x.c.Describe(ctx, x.kind, x.name)) }}
		},
		"Client.Delete": func(x *interruptedScene) sweptCall {
			x.must(x.semaphore(x.peer).Resize(background, 1))
			return sweptCall{
				do:         func(ctx context.Context) error { return x.c.Delete(ctx, x.kind, x.name) },
				tookEffect: func() bool { return x.describe().Limit == 0 },
			}
		},
	}
}

func lockCalls() callTable {
	type locker = func(context.Context) (*client.Hold, error)
	try := func(method func(x *interruptedScene) locker) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			return sweptCall{do: func(ctx context.Context) error { return x.keepHold(method(x)(ctx)) }}
		}
	}
	wait := func(method func(x *interruptedScene) locker) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			call := try(method)(x)
			call.block = x.blockWith(x.peer.Mutex(x.name).LockContext)
			return call
		}
	}
	do := func(f func(ctx context.Context, x *interruptedScene) error) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			return sweptCall{callsBack: true, block: x.blockWith(x.peer.Mutex(x.name).LockContext), do: func(ctx context.Context) error { return f(ctx, x) }}
		}
	}
	selecting := func(choose func(context.Context, ...client.Case) (client.Case, error)) func(*interruptedScene) sweptCall {
		return wait(func(x *interruptedScene) locker {
			return func(ctx context.Context) (*client.Hold, error) {
				lock := x.c.Mutex(x.name).OnLock()
				_, err := choose(ctx, client.NewChan[int](x.c, x.name, 0).OnRecv(), lock)
				return lock.Hold, err
			}
		})
	}
	return callTable{
		"Mutex.LockContext":       wait(func(x *interruptedScene) locker { return x.c.Mutex(x.name).LockContext }),
		"Mutex.TryLockContext":    try(func(x *interruptedScene) locker { return x.c.Mutex(x.name).TryLockContext }),
		"RWMutex.LockContext":     wait(func(x *interruptedScene) locker { return x.c.RWMutex(x.name).LockContext }),
		"RWMutex.TryLockContext":  try(func(x *interruptedScene) locker { return x.c.RWMutex(x.name).TryLockContext }),
		"RWMutex.RLockContext":    wait(func(x *interruptedScene) locker { return x.c.RWMutex(x.name).RLockContext }),
		"RWMutex.TryRLockContext": try(func(x *interruptedScene) locker { return x.c.RWMutex(x.name).TryRLockContext }),
		"Client.LockAll": wait(func(x *interruptedScene) locker {
			return func(ctx context.Context) (*client.Hold, error) { return x.c.LockAll(ctx, x.name, x.name+"/other") }
		}),
		"Select":        selecting(client.Select),
		"SelectOrdered": selecting(client.SelectOrdered),
		"Mutex.Do": do(func(ctx context.Context, x *interruptedScene) error {
			return x.c.Mutex(x.name).Do(ctx, x.fencedCallback)
		}),
		"RWMutex.Do": do(func(ctx context.Context, x *interruptedScene) error {
			return x.c.RWMutex(x.name).Do(ctx, x.fencedCallback)
		}),
		"RWMutex.RDo": do(func(ctx context.Context, x *interruptedScene) error {
			return x.c.RWMutex(x.name).RDo(ctx, func(context.Context) error { return x.callback() })
		}),
	}
}

func holdCalls() callTable {
	return callTable{
		"Hold.Unlock": func(x *interruptedScene) sweptCall { return sweptCall{releases: true, do: x.lock(x.c).Unlock} },
		"Hold.Do": func(x *interruptedScene) sweptCall {
			h := x.lock(x.c)
			return sweptCall{releases: true, callsBack: true, do: func(ctx context.Context) error { return h.Do(ctx, x.fencedCallback) }}
		},
		"Hold.ReleaseSlots": func(x *interruptedScene) sweptCall {
			h, err := x.semaphore(x.c).AcquireHold(background, 2)
			x.must(x.keepHold(h, err))
			return sweptCall{releases: true, do: func(ctx context.Context) error {
				err := h.ReleaseSlots(ctx, 0)
				if err == nil && x.describe().Held > 1 {
					x.errorf("the slot is still held")
				}
				return err
			}}
		},
	}
}

func (x *scene) semaphore(c *client.Client, opts ...client.HandleOption) *client.Semaphore {
	x.kind = client.KindSemaphore
	return c.Semaphore(x.name, 2, opts...)
}

func semaphoreCalls() callTable {
	waiting := func(do func(ctx context.Context, x *interruptedScene, s *client.Semaphore) error) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			own, other := x.semaphore(x.c), x.semaphore(x.peer)
			return sweptCall{
				do:    func(ctx context.Context) error { return do(ctx, x, own) },
				block: x.blockWith(func(ctx context.Context) (*client.Hold, error) { return other.AcquireHold(ctx, 2) }),
			}
		}
	}
	return callTable{
		"Semaphore.Acquire": waiting(func(ctx context.Context, x *interruptedScene, s *client.Semaphore) error {
			err := s.Acquire(ctx, 1)
			if err == nil {
				x.kept = append(x.kept, func() { s.Release(1) })
			}
			return err
		}),
		"Semaphore.AcquireHold": waiting(func(ctx context.Context, x *interruptedScene, s *client.Semaphore) error {
			return x.keepHold(s.AcquireHold(ctx, 1))
		}),
		"Semaphore.Do": func(x *interruptedScene) sweptCall {
			call := waiting(func(ctx context.Context, x *interruptedScene, s *client.Semaphore) error {
				return s.Do(ctx, 1, func(context.Context) error { return x.callback() })
			})(x)
			call.callsBack = true
			return call
		},
		"Semaphore.TryAcquireHold": func(x *interruptedScene) sweptCall {
			s := x.semaphore(x.c)
			return sweptCall{do: func(ctx context.Context) error { return x.keepHold(s.TryAcquireHold(ctx, 1)) }}
		},
		"Semaphore.Resize": func(x *interruptedScene) sweptCall {
			s := x.semaphore(x.c)
			return sweptCall{
				do:         func(ctx context.Context) error { return s.Resize(ctx, 3) },
				tookEffect: func() bool { return x.describe().Limit == 3 },
			}
		},
	}
}

func condCalls() callTable {
	wait := func(contextFor func(context.Context, *client.Hold) context.Context) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			h, lock := x.lock(x.c), x.peer.Mutex(x.name)
			wake := func() {
				if lock.TryLock() {
					defer lock.Unlock()
					if h.Context().Err() == nil {
						x.errorf("another client has the lock, but the context of the released hold is not done")
					}
				}
				x.must(x.peer.Cond(x.name, lock).SignalContext(background))
			}
			return sweptCall{wake: wake, block: func() func() { return wake }, do: func(ctx context.Context) error {
				return x.keepHold(x.c.Cond(x.name, x.c.Mutex(x.name)).WaitContext(contextFor(ctx, h), h))
			}}
		}
	}
	signal := func(method func(*client.Cond, context.Context) error) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			waiting, stop := context.WithCancel(background)
			h, woken := x.lock(x.peer), make(chan error, 1)
			go func() { woken <- errOf(x.peer.Cond(x.name, x.peer.Mutex(x.name)).WaitContext(waiting, h)) }()
			settle()
			return sweptCall{
				do:         func(ctx context.Context) error { return method(x.c.Cond(x.name, x.c.Mutex(x.name)), ctx) },
				tookEffect: func() bool { stop(); return <-woken == nil },
			}
		}
	}
	return callTable{
		"Cond.WaitContext":                         wait(func(ctx context.Context, _ *client.Hold) context.Context { return ctx }),
		"Cond.WaitContext with its hold's context": wait(client.ContextWithHold),
		"Cond.SignalContext":                       signal((*client.Cond).SignalContext),
		"Cond.BroadcastContext":                    signal((*client.Cond).BroadcastContext),
	}
}

func (x *scene) waitGroup(c *client.Client, opts ...client.HandleOption) *client.WaitGroup {
	x.kind = client.KindWaitGroup
	return c.WaitGroup(x.name, opts...)
}

func waitGroupCalls() callTable {
	return callTable{
		"WaitGroup.AddContext": func(x *interruptedScene) sweptCall {
			wg := x.waitGroup(x.c)
			return sweptCall{
				do:         func(ctx context.Context) error { return wg.AddContext(ctx, 1) },
				tookEffect: func() bool { d := x.describe(); return d.Held == 1 || d.State == client.StateCut },
			}
		},
		"WaitGroup.AddContext as Done": func(x *interruptedScene) sweptCall {
			wg := x.waitGroup(x.c)
			wg.Add(1)
			x.waitGroup(x.peer).Add(1)
			return sweptCall{
				do: func(ctx context.Context) error { return wg.AddContext(ctx, -1) },
				check: func(err error) {
					// A late Done may complete the peer's task only in a group whose Wait can no longer succeed.
					if d := x.describe(); d.Held < 1 && d.State != client.StateCut || d.Held > 1 && err == nil {
						x.errorf("Done returned %v and the counter is %d, but the peer has one unfinished task", err, d.Held)
					}
				},
			}
		},
		"WaitGroup.GoContext": func(x *interruptedScene) sweptCall {
			wg := x.waitGroup(x.c)
			return sweptCall{
				callsBack:  true,
				do:         func(ctx context.Context) error { return wg.GoContext(ctx, func(context.Context) { _ = x.callback() }) },
				tookEffect: func() bool { return x.callbacks.Load() > 0 },
				check: func(err error) {
					d := x.describe()
					if d.Held != 0 || d.State == client.StateCut && err != nil && x.how.outage < x.c.Session().TTL {
						x.errorf("GoContext returned %v and no task is running, but the counter is %d and the state is %v", err, d.Held, d.State)
					}
				},
			}
		},
		"WaitGroup.WaitContext": func(x *interruptedScene) sweptCall {
			other := x.waitGroup(x.peer)
			return sweptCall{do: x.waitGroup(x.c).WaitContext, block: func() func() {
				other.Add(1)
				return other.Done
			}}
		},
	}
}

// blockOnce lets the peer run a Once until grant is called, and then fail.
func (x *scene) blockOnce() (grant func()) {
	fail := make(chan error)
	go x.peer.Once(x.name+x.suffix).DoContext(background, func(context.Context, client.Token) error { return <-fail }) //nolint:errcheck // it must fail
	settle()
	return func() { fail <- errors.New("the peer failed") }
}

func onceCalls() callTable {
	once := func(do func(ctx context.Context, x *interruptedScene) error) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			x.kind = client.KindOnce
			return sweptCall{
				callsBack: true, block: x.blockOnce,
				do:         func(ctx context.Context) error { return do(ctx, x) },
				tookEffect: func() bool { return x.describe().State == client.StateDone },
			}
		}
	}
	value := func(x *interruptedScene) func(context.Context, client.Token) (int, error) {
		return func(context.Context, client.Token) (int, error) { return 7, x.callback() }
	}
	return callTable{
		"Once.DoContext": once(func(ctx context.Context, x *interruptedScene) error {
			return x.c.Once(x.name).DoContext(ctx, x.fencedCallback)
		}),
		"Once.TryDoContext": func(x *interruptedScene) sweptCall {
			call := once(func(ctx context.Context, x *interruptedScene) error {
				return x.c.Once(x.name).TryDoContext(ctx, x.fencedCallback)
			})(x)
			call.block = nil
			return call
		},
		"OnceValueContext": once(func(ctx context.Context, x *interruptedScene) error {
			return errOf(client.OnceValueContext(x.c, x.name, value(x))(ctx))
		}),
		"OnceValueOf": once(func(ctx context.Context, x *interruptedScene) error {
			return errOf(client.OnceValueOf(x.c.Once(x.name), value(x))(ctx))
		}),
		"Flight.Do": func(x *interruptedScene) sweptCall {
			flight := client.NewFlight[int](x.c, x.name)
			x.suffix = "/key"
			call := once(func(ctx context.Context, x *interruptedScene) error { return errOf(flight.Do(ctx, "key", value(x))) })(x)
			call.tookEffect = nil // a flight's function continues after a cancellation
			call.check = func(error) { wantEqual(x.t, x.label+": keys in use", flight.Calls(), 0) }
			return call
		},
	}
}
