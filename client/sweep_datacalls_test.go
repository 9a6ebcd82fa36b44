package client_test

import (
	"context"
	"errors"
	"time"

	"coordd.dev/client"
)

// This file has the calls of channels, maps and limiters for sweptCalls.

// channelCapacity leaves room for a batch.
const channelCapacity = 3

func (x *scene) channel(c *client.Client, opts ...client.HandleOption) *client.Chan[int] {
	x.kind = client.KindChan
	return client.NewChan[int](c, x.name, channelCapacity, opts...)
}

// blockSends fills the channel until grant is called.
func (x *scene) blockSends() (grant func()) {
	other := client.NewChan[int](x.peer, x.name, channelCapacity)
	for range channelCapacity {
		other.Send(0)
	}
	return func() {
		for range channelCapacity {
			other.Recv()
		}
	}
}

// blockReceives removes the channel's element until grant is called.
func (x *scene) blockReceives() (grant func()) {
	other := client.NewChan[int](x.peer, x.name, channelCapacity)
	v, _ := other.Recv()
	return func() { other.Send(v) }
}

func sendCalls() callTable {
	try := func(do func(*client.Chan[int], context.Context) error) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			ch := x.channel(x.c)
			return sweptCall{do: func(ctx context.Context) error { return do(ch, ctx) }, tookEffect: func() bool { return x.describe().Held > 0 }}
		}
	}
	wait := func(do func(*client.Chan[int], context.Context) error) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			call := try(do)(x)
			call.block = x.blockSends
			return call
		}
	}
	return callTable{
		"Chan.TrySendContext": try(func(ch *client.Chan[int], ctx context.Context) error { return ch.TrySendContext(ctx, 1) }),
		"Chan.SendContext":    wait(func(ch *client.Chan[int], ctx context.Context) error { return ch.SendContext(ctx, 1) }),
		"Chan.SendPriority":   wait(func(ch *client.Chan[int], ctx context.Context) error { return ch.SendPriority(ctx, 1, 1) }),
		"Chan.SendAfter":      wait(func(ch *client.Chan[int], ctx context.Context) error { return ch.SendAfter(ctx, 1, time.Hour) }),
		"Select with a send": wait(func(ch *client.Chan[int], ctx context.Context) error {
			return errOf(client.Select(ctx, ch.OnSend(1), client.After(time.Hour)))
		}),
		"Chan.SendAll": sendAllCall,
	}
}

// sendAllCall sends from an iterator that ends early if its context is cancelled.
func sendAllCall(x *interruptedScene) sweptCall {
	ch, sent := x.channel(x.c), 0
	return sweptCall{
		block: x.blockSends, callsBack: x.at == "" || x.at == inCallback,
		do: func(ctx context.Context) (err error) {
			sent, err = ch.SendAll(ctx, func(yield func(int) bool) {
				if ctx.Err() == nil && yield(1) && yield(2) && (x.at != inCallback || x.callback() == nil) && ctx.Err() == nil {
					yield(3)
				}
			})
			return err
		},
		check: func(err error) {
			unknown := 0
			if e, ok := errors.AsType[*client.SendError](err); ok {
				unknown = e.Unknown
			}
			if n := int(x.describe().Held); n < sent || n > sent+unknown || err == nil && sent != 3 {
				x.errorf("SendAll of 3 values returned %d and %v, and the channel has %d", sent, err, n)
			}
		},
	}
}

func receiveCalls() callTable {
	receive := func(do func(context.Context, *interruptedScene, *client.Chan[int]) error) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			ch := x.channel(x.c)
			x.channel(x.peer).Send(1)
			return sweptCall{
				block:      x.blockReceives,
				do:         func(ctx context.Context) error { return do(ctx, x, ch) },
				tookEffect: func() bool { return x.describe().Held == 0 },
			}
		}
	}
	// An element that the caller never saw must stay in the channel, and must not lose an attempt.
	deliver := func(do func(context.Context, *interruptedScene, *client.Chan[int]) error) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			call := receive(do)(x)
			call.tookEffect, call.check = nil, func(error) {
				if x.callbacks.Load() > 0 {
					return
				}
				d, err := client.NewChan[int](x.peer, x.name, channelCapacity).RecvAck(within(x.t, time.Second))
				x.must(err)
				if x.how.cancels && d.Attempt != 1 {
					x.errorf("the element is in attempt %d", d.Attempt)
				}
			}
			return call
		}
	}
	callingBack := func(prepare func(*interruptedScene) sweptCall) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			call := prepare(x)
			call.callsBack = true
			return call
		}
	}
	return callTable{
		"Chan.RecvContext": receive(func(ctx context.Context, _ *interruptedScene, ch *client.Chan[int]) error {
			_, _, err := ch.RecvContext(ctx)
			return err
		}),
		"Chan.TryRecvContext": func(x *interruptedScene) sweptCall {
			call := receive(func(ctx context.Context, _ *interruptedScene, ch *client.Chan[int]) error {
				_, _, err := ch.TryRecvContext(ctx)
				return err
			})(x)
			call.block = nil
			return call
		},
		"Chan.All": receive(func(ctx context.Context, _ *interruptedScene, ch *client.Chan[int]) error { return first(ch.All(ctx)) }),
		"Chan.RecvAck": deliver(func(ctx context.Context, x *interruptedScene, ch *client.Chan[int]) error {
			d, err := ch.RecvAck(ctx)
			if err == nil {
				x.keep(d.Requeue)
			}
			return err
		}),
		"Chan.Deliveries": callingBack(deliver(func(ctx context.Context, x *interruptedScene, ch *client.Chan[int]) error {
			for _, err := range ch.Deliveries(ctx) {
				if err == nil {
					err = x.callback()
				}
				return err
			}
			return errors.New("the iterator ended without a result")
		})),
		"Chan.Work": callingBack(deliver(workOnce)),
	}
}

// workOnce works until it has finished a job, and returns the context's error if it has not.
func workOnce(ctx context.Context, x *interruptedScene, ch *client.Chan[int]) error {
	working, stop := context.WithCancel(ctx)
	defer stop()
	err := ch.Work(working, 2, func(context.Context, *client.Delivery[int]) error {
		defer stop()
		return x.callback()
	})
	if err == nil && x.callbacks.Load() == 0 {
		return ctx.Err()
	}
	return err
}

// withDeadLetters gives the scene's channel a retry policy, and returns the dead-letter channel.
func (x *scene) withDeadLetters() *client.Chan[int] {
	x.must(x.channel(x.peer).SetRetryPolicy(background, client.RetryPolicy{MaxAttempts: 9, DeadLetter: x.name + "/dead"}))
	return client.NewChan[int](x.peer, x.name+"/dead", client.AnyCapacity)
}

func (x *scene) deliverTo(c *client.Client) *client.Delivery[int] {
	x.channel(x.peer).Send(1)
	d, err := x.channel(c).RecvAck(background)
	x.must(err)
	return d
}

func deliveryCalls() callTable {
	failure := errors.New("the job failed")
	giveBack := func(do func(*client.Delivery[int], context.Context) error) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			d := x.deliverTo(x.c)
			return sweptCall{
				releases: true,
				do:       func(ctx context.Context) error { return do(d, ctx) },
				wake: func() {
					if x.describe().Unacked == 0 && d.Context().Err() == nil {
						x.errorf("another receiver can get the element, but the context of the delivery is not done")
					}
				},
				check: func(error) { wantEqual(x.t, x.label+": elements", x.describe().Held, 1) },
			}
		}
	}
	return callTable{
		"Delivery.Nack":    giveBack((*client.Delivery[int]).Nack),
		"Delivery.Requeue": giveBack((*client.Delivery[int]).Requeue),
		"Delivery.Fail":    giveBack(func(d *client.Delivery[int], ctx context.Context) error { return errOf(d.Fail(ctx, failure)) }),
		"Delivery.Ack": func(x *interruptedScene) sweptCall {
			return sweptCall{releases: true, do: x.deliverTo(x.c).Ack, tookEffect: func() bool { return x.describe().Held == 0 }}
		},
		"Delivery.Reject": func(x *interruptedScene) sweptCall {
			dead, d := x.withDeadLetters(), x.deliverTo(x.c)
			return sweptCall{
				releases:   true,
				do:         func(ctx context.Context) error { return d.Reject(ctx, failure) },
				tookEffect: func() bool { return dead.Len() == 1 },
			}
		},
	}
}

func channelAdminCalls() callTable {
	change := func(do func(*client.Chan[int], context.Context) error, changed func(*client.Description) bool) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			ch := x.channel(x.c)
			x.channel(x.peer).Send(1)
			return sweptCall{do: func(ctx context.Context) error { return do(ch, ctx) }, tookEffect: func() bool { return changed(x.describe()) }}
		}
	}
	return callTable{
		"Chan.CloseContext": change((*client.Chan[int]).CloseContext, func(d *client.Description) bool { return d.State == client.StateClosed }),
		"Chan.Resize": change(
			func(ch *client.Chan[int], ctx context.Context) error { return ch.Resize(ctx, 9) },
			func(d *client.Description) bool { return d.Limit == 9 }),
		"Chan.SetRetryPolicy": change(
			func(ch *client.Chan[int], ctx context.Context) error {
				return ch.SetRetryPolicy(ctx, client.RetryPolicy{Backoff: time.Second})
			},
			func(d *client.Description) bool { return d.RetryPolicy.Backoff == time.Second }),
		"Chan.LenContext": func(x *interruptedScene) sweptCall {
			ch := x.channel(x.c)
			return sweptCall{do: func(ctx context.Context) error { return errOf(ch.LenContext(ctx)) }}
		},
		"Chan.Redrive": func(x *interruptedScene) sweptCall {
			dead, ch := x.withDeadLetters(), x.channel(x.c)
			x.must(x.deliverTo(x.peer).Reject(background, nil))
			return sweptCall{
				do:         func(ctx context.Context) error { return errOf(ch.Redrive(ctx, 0)) },
				tookEffect: func() bool { return dead.Len() == 0 },
			}
		},
	}
}

func mapCalls() callTable {
	type intMap = client.Map[string, int]
	read := func(do func(context.Context, *intMap) error) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			x.kind = client.KindMap
			client.NewMap[string, int](x.peer, x.name).Store("key", 1)
			return sweptCall{do: func(ctx context.Context) error { return do(ctx, client.NewMap[string, int](x.c, x.name)) }}
		}
	}
	write := func(do func(context.Context, *intMap) error) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			call := read(do)(x)
			call.tookEffect = func() bool {
				v, _ := client.NewMap[string, int](x.peer, x.name).Load("key")
				return v != 1 || x.describe().Held != 1
			}
			return call
		}
	}
	last := func(_ int, _ bool, err error) error { return err }
	return callTable{
		"Map.LoadContext": read(func(ctx context.Context, m *intMap) error { return last(m.LoadContext(ctx, "key")) }),
		"Map.All":         read(func(ctx context.Context, m *intMap) error { return first(m.All(ctx)) }),
		"Map.Watch":       read(func(ctx context.Context, m *intMap) error { return first(m.Watch(ctx, 0)) }),
		"Map.LoadStale": read(func(ctx context.Context, m *intMap) error {
			_, _, _, err := m.LoadStale(ctx, "key")
			return err
		}),
		"Map.StoreContext":            write(func(ctx context.Context, m *intMap) error { return m.StoreContext(ctx, "key", 2) }),
		"Map.SwapContext":             write(func(ctx context.Context, m *intMap) error { return last(m.SwapContext(ctx, "key", 2)) }),
		"Map.LoadOrStoreContext":      write(func(ctx context.Context, m *intMap) error { return last(m.LoadOrStoreContext(ctx, "new", 2)) }),
		"Map.LoadAndDeleteContext":    write(func(ctx context.Context, m *intMap) error { return last(m.LoadAndDeleteContext(ctx, "key")) }),
		"Map.DeleteContext":           write(func(ctx context.Context, m *intMap) error { return m.DeleteContext(ctx, "key") }),
		"Map.ClearContext":            write(func(ctx context.Context, m *intMap) error { return m.ClearContext(ctx) }),
		"Map.CompareAndSwapContext":   write(func(ctx context.Context, m *intMap) error { return errOf(m.CompareAndSwapContext(ctx, "key", 1, 2)) }),
		"Map.CompareAndDeleteContext": write(func(ctx context.Context, m *intMap) error { return errOf(m.CompareAndDeleteContext(ctx, "key", 1)) }),
	}
}

func limiterCalls() callTable {
	const rate, burst = 1e-6, 2 // the bucket hardly refills during a scene
	change := func(do func(*client.Limiter, context.Context) error) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			x.kind = client.KindLimiter
			x.peer.Limiter(x.name, rate, burst).SetBurst(burst) // keeps the limiter
			return sweptCall{
				do: func(ctx context.Context) error { return do(x.c.Limiter(x.name, rate, burst), ctx) },
				tookEffect: func() bool {
					d := x.describe()
					return d.Rate != rate || d.Burst != burst || d.Tokens < burst-0.5
				},
			}
		}
	}
	wait := func(do func(*client.Limiter, context.Context) error) func(*interruptedScene) sweptCall {
		return func(x *interruptedScene) sweptCall {
			call, other := change(do)(x), x.peer.Limiter(x.name, rate, burst)
			call.block = func() func() {
				x.must(other.Adjust(background, burst))
				return func() { x.must(other.Adjust(background, -burst)) }
			}
			return call
		}
	}
	return callTable{
		"Limiter.Wait":            wait((*client.Limiter).Wait),
		"Limiter.WaitN":           wait(func(l *client.Limiter, ctx context.Context) error { return l.WaitN(ctx, 2) }),
		"Limiter.AllowContext":    change(func(l *client.Limiter, ctx context.Context) error { return l.AllowContext(ctx, 1) }),
		"Limiter.ReserveContext":  change(func(l *client.Limiter, ctx context.Context) error { return errOf(l.ReserveContext(ctx, 1)) }),
		"Limiter.Adjust":          change(func(l *client.Limiter, ctx context.Context) error { return l.Adjust(ctx, 1) }),
		"Limiter.SetLimitContext": change(func(l *client.Limiter, ctx context.Context) error { return l.SetLimitContext(ctx, 1) }),
		"Limiter.SetBurstContext": change(func(l *client.Limiter, ctx context.Context) error { return l.SetBurstContext(ctx, 9) }),
	}
}
