package client_test

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/client"
)

// A way is a way to acquire a hold, for TestSweepOptions.
type way struct {
	name string
	kind client.Kind

	// run acquires a hold with x.opts, calls x.work or x.workUnder, and releases the hold. It calls
	// x.contend before the acquisition that matters.
	run func(ctx context.Context, x *optionScene) error

	try           bool     // it never waits
	reports       []string // options that do not apply, although they do for other ways of this kind
	reportsAll    bool
	clientOptions []client.Option
}

// An optionScene is a scene in which the client acquires a hold with one option.
type optionScene struct {
	*scene
	way    way
	option sweptOption
	opts   []client.HandleOption

	ctx      context.Context // for way.run
	cancel   context.CancelFunc
	acquired chan error
	fail     func(error) // makes work return
	result   chan error

	hold          *client.Hold    // nil if the way has none
	working       context.Context // of the function that runs under the hold, or nil
	callbacks     atomic.Int32
	rivalAcquired atomic.Bool
}

var errStopped = errors.New("the work has stopped")

func newOptionScene(base *scene, w way, o sweptOption) *optionScene {
	base.kind = w.kind
	x := &optionScene{scene: base, way: w, option: o, opts: []client.HandleOption{o.option}, acquired: make(chan error, 2), result: make(chan error, 1)}
	x.ctx, x.cancel = context.WithCancel(background)
	var once sync.Once
	x.fail = func(err error) { once.Do(func() { x.result <- err }) }
	return x
}

// acquire returns once the client has the hold, or has failed to acquire it.
func (x *optionScene) acquire() error {
	go func() {
		var err error
		if p := panicOf(func() { err = x.way.run(x.ctx, x) }); p != nil {
			err, _ = p.(error)
		}
		x.acquired <- errors.Join(err, errStopped)
	}()
	return <-x.acquired
}

// work blocks until release is called. The context is nil if the way does not cancel any work.
func (x *optionScene) work(ctx context.Context) error {
	if x.callbacks.Add(1) > 1 {
		<-x.ctx.Done()
		return errStopped
	}
	x.working = ctx
	x.acquired <- nil
	return <-x.result
}

func (x *optionScene) fencedWork(ctx context.Context, _ client.Token) error { return x.work(ctx) }

func (x *optionScene) workUnder(h *client.Hold, err error) error {
	if err != nil {
		return err
	}
	x.hold = h
	return h.Do(x.ctx, x.fencedWork)
}

// workThen is for ways that have no function to cancel.
func (x *optionScene) workThen(release func()) error {
	defer release()
	return x.work(nil) //nolint:staticcheck // see work
}

// release makes the way release its hold, and not acquire it again.
func (x *optionScene) release(result error) {
	x.cancel()
	x.fail(result)
	settle()
}

// contend makes the next acquisition wait behind a rival, unless it has a higher priority.
func (x *optionScene) contend() {
	if x.option.name != "WithPriority" || x.way.try {
		return
	}
	go x.occupy(func() { time.Sleep(100 * time.Millisecond) })
	settle()
	go x.occupy(func() { x.rivalAcquired.Store(true) })
	settle()
}

// occupy calls f while the peer holds the whole object.
func (x *optionScene) occupy(f func()) {
	name := x.name + x.suffix
	work := func(context.Context, client.Token) error { f(); return errStopped }
	switch x.way.kind {
	case client.KindSemaphore:
		_ = x.peer.Semaphore(name, 2).Do(x.ctx, 2, func(ctx context.Context) error { return work(ctx, 0) })
	case client.KindElection:
		_ = x.peer.Election(name).Run(x.ctx, "", work)
	case client.KindOnce:
		_ = x.peer.Once(name).DoContext(x.ctx, work)
	case client.KindChan:
		if d, err := client.NewChan[int](x.peer, name, channelCapacity).RecvAck(x.ctx); err == nil {
			f()
			_ = d.Requeue(x.ctx)
		}
	default:
		_ = x.peer.Mutex(name).Do(x.ctx, work)
	}
}

// contended returns run with a call to contend at the start.
func contended(run func(context.Context, *optionScene) error) func(context.Context, *optionScene) error {
	return func(ctx context.Context, x *optionScene) error {
		x.contend()
		return run(ctx, x)
	}
}

func ways() []way {
	return slices.Concat(mutexWays(), rwMutexWays(), selectWays(), condWays(), semaphoreWays(), leaderWays(), onceWays(), deliveryWays())
}

func mutexWays() []way {
	mutex := func(x *optionScene) *client.Mutex { return x.c.Mutex(x.name, x.opts...) }
	delegation := []client.Option{client.WithDelegation()}
	reused := func(x *optionScene) *client.Mutex {
		m := mutex(x)
		for range 2 {
			pass(m)
		}
		return m
	}
	return withKind(client.KindLock, []way{
		{name: "Mutex.Lock", run: contended(func(_ context.Context, x *optionScene) error { return x.workLocked(mutex(x)) })},
		{name: "Mutex.TryLock", try: true, run: func(_ context.Context, x *optionScene) error {
			m := mutex(x)
			m.TryLock()
			return x.workThen(m.Unlock)
		}},
		{name: "Mutex.LockContext", run: contended(func(ctx context.Context, x *optionScene) error { return x.workUnder(mutex(x).LockContext(ctx)) })},
		{name: "Mutex.TryLockContext", try: true, run: func(ctx context.Context, x *optionScene) error { return x.workUnder(mutex(x).TryLockContext(ctx)) }},
		{name: "Mutex.Do", run: contended(func(ctx context.Context, x *optionScene) error { return mutex(x).Do(ctx, x.fencedWork) })},
		{name: "delegated Mutex.Lock", clientOptions: delegation, run: func(_ context.Context, x *optionScene) error {
			m := reused(x)
			x.contend()
			return x.workLocked(m)
		}},
		{name: "delegated Mutex.LockContext", clientOptions: delegation, run: func(ctx context.Context, x *optionScene) error {
			m := reused(x)
			x.contend()
			return x.workUnder(m.LockContext(ctx))
		}},
	})
}

func withKind(kind client.Kind, all []way) []way {
	for i := range all {
		all[i].kind = kind
	}
	return all
}

func (x *optionScene) workLocked(l sync.Locker) error {
	l.Lock()
	return x.workThen(l.Unlock)
}

func rwMutexWays() []way {
	rw := func(x *optionScene) *client.RWMutex { return x.c.RWMutex(x.name, x.opts...) }
	shared := []string{"WithWanted"}
	return withKind(client.KindLock, []way{
		{name: "RWMutex.Lock", run: contended(func(_ context.Context, x *optionScene) error { return x.workLocked(rw(x)) })},
		{name: "RWMutex.LockContext", run: contended(func(ctx context.Context, x *optionScene) error { return x.workUnder(rw(x).LockContext(ctx)) })},
		{name: "RWMutex.Do", run: contended(func(ctx context.Context, x *optionScene) error { return rw(x).Do(ctx, x.fencedWork) })},
		{name: "RWMutex.RLock", reports: shared, run: contended(func(_ context.Context, x *optionScene) error { return x.workLocked(rw(x).RLocker()) })},
		{name: "RWMutex.RLockContext", reports: shared, run: contended(func(ctx context.Context, x *optionScene) error {
			return x.workUnder(rw(x).RLockContext(ctx))
		})},
		{name: "RWMutex.RDo", reports: shared, run: contended(func(ctx context.Context, x *optionScene) error { return rw(x).RDo(ctx, x.work) })},
	})
}

// selectWays combine a case that has the option with one that is never ready.
func selectWays() []way {
	selecting := func(own func(*optionScene) *client.HoldCase, other func(*optionScene) client.Case) func(context.Context, *optionScene) error {
		return contended(func(ctx context.Context, x *optionScene) error {
			c := own(x)
			_, err := client.Select(ctx, other(x), c)
			return x.workUnder(c.Hold, err)
		})
	}
	lock := func(x *optionScene) *client.HoldCase { return x.c.Mutex(x.name, x.opts...).OnLock() }
	permit := func(x *optionScene) *client.HoldCase { return x.semaphore(x.c, x.opts...).OnAcquire(1) }
	timer := func(*optionScene) client.Case { return client.After(time.Hour) }
	once := func(x *optionScene) client.Case { return x.c.Once(x.name).OnDone() }
	noted := func(x *optionScene) client.Case {
		return client.NewChan[int](x.c, x.name, 0, client.WithNote("other")).OnRecv()
	}
	return []way{
		{name: "Select of a lock", kind: client.KindLock, run: selecting(lock, timer)},
		{name: "Select of a lock or a Once", kind: client.KindLock, run: selecting(lock, once), reports: []string{"WithMinHold"}},
		{name: "Select of a lock or a channel", kind: client.KindLock, run: selecting(lock, noted), reports: []string{"WithMinHold", "WithNote", "WithPriority"}},
		{name: "Select of permits", kind: client.KindSemaphore, run: selecting(permit, timer)},
		{name: "Select of permits or a Once", kind: client.KindSemaphore, run: selecting(permit, once), reports: []string{"WithGroup"}},
	}
}

func condWays() []way {
	// signal wakes the client once it waits.
	signal := func(x *optionScene) {
		x.contend()
		time.AfterFunc(10*time.Millisecond, x.peer.Cond(x.name, x.peer.Mutex(x.name)).Signal)
	}
	wait := func(_ context.Context, x *optionScene) error {
		m := x.c.Mutex(x.name, x.opts...)
		m.Lock()
		signal(x)
		x.c.Cond(x.name, m).Wait()
		return x.workThen(m.Unlock)
	}
	waitContext := func(lock func(context.Context, *optionScene) (*client.Hold, error)) func(context.Context, *optionScene) error {
		return func(ctx context.Context, x *optionScene) error {
			h, err := lock(ctx, x)
			if err != nil {
				return err
			}
			signal(x)
			return x.workUnder(x.c.Cond(x.name, x.c.Mutex(x.name, x.opts...)).WaitContext(ctx, h))
		}
	}
	reports := []string{"WithMinHold", "WithWanted", "WithPriority"}
	return withKind(client.KindLock, []way{
		{name: "Cond.Wait", reports: reports, run: wait},
		{name: "delegated Cond.Wait", reports: reports, run: wait, clientOptions: []client.Option{client.WithDelegation()}},
		{name: "Cond.WaitContext", reports: reports, run: waitContext(func(ctx context.Context, x *optionScene) (*client.Hold, error) {
			return x.c.Mutex(x.name, x.opts...).LockContext(ctx)
		})},
		{name: "Cond.WaitContext after LockAll", reportsAll: true, run: waitContext(func(ctx context.Context, x *optionScene) (*client.Hold, error) {
			return x.c.LockAll(ctx, x.name)
		})},
	})
}

func semaphoreWays() []way {
	semaphore := func(x *optionScene) *client.Semaphore { return x.semaphore(x.c, x.opts...) }
	return withKind(client.KindSemaphore, []way{
		{name: "Semaphore.Acquire", run: contended(func(ctx context.Context, x *optionScene) error {
			s := semaphore(x)
			if err := s.Acquire(ctx, 2); err != nil {
				return err
			}
			s.Release(1)
			return x.workThen(func() { s.Release(1) })
		})},
		{name: "Semaphore.TryAcquire", try: true, run: func(_ context.Context, x *optionScene) error {
			s := semaphore(x)
			s.TryAcquire(1)
			return x.workThen(func() { s.Release(1) })
		}},
		{name: "Semaphore.AcquireHold", run: contended(func(ctx context.Context, x *optionScene) error { return x.workUnder(semaphore(x).AcquireHold(ctx, 1)) })},
		{name: "Semaphore.Do", run: contended(func(ctx context.Context, x *optionScene) error { return semaphore(x).Do(ctx, 1, x.work) })},
	})
}

func leaderWays() []way {
	lead := func(x *optionScene, l *client.Leadership, err error) error {
		if err != nil {
			return err
		}
		return x.workThen(func() { _ = l.Resign(background) })
	}
	return withKind(client.KindElection, []way{
		{name: "Election.Run", run: contended(func(ctx context.Context, x *optionScene) error {
			return x.election(x.c, x.opts...).Run(ctx, "", x.fencedWork)
		})},
		{name: "Election.Campaign", run: contended(func(ctx context.Context, x *optionScene) error {
			l, err := x.election(x.c, x.opts...).Campaign(ctx, "")
			return lead(x, l, err)
		})},
		{name: "Select of an election", run: contended(func(ctx context.Context, x *optionScene) error {
			c := x.election(x.c, x.opts...).OnCampaign("")
			_, err := client.Select(ctx, x.c.Once(x.name).OnDone(), c)
			return lead(x, c.Leadership, err)
		})},
		{name: "Leadership.TransferTo", try: true, run: func(ctx context.Context, x *optionScene) error {
			first := x.lead(x.election(x.peer))
			time.AfterFunc(10*time.Millisecond, func() { _ = first.TransferTo(ctx, x.c.Session().ID) })
			l, err := x.election(x.c, x.opts...).Campaign(ctx, "")
			return lead(x, l, err)
		}},
		{name: "Shards.Run", try: true, reports: []string{"WithNote", "WithPriority"}, run: func(ctx context.Context, x *optionScene) error {
			x.suffix = "/0"
			return x.c.Shards(x.name, 1, x.opts...).Run(ctx, "", func(ctx context.Context, _ int, _ client.Token) error { return x.work(ctx) })
		}},
	})
}

func onceWays() []way {
	return withKind(client.KindOnce, []way{
		{name: "Once.DoContext", run: contended(func(ctx context.Context, x *optionScene) error {
			return x.c.Once(x.name, x.opts...).DoContext(ctx, x.fencedWork)
		})},
		{name: "Flight.Do", reports: []string{"WithGrace"}, run: func(ctx context.Context, x *optionScene) error {
			x.suffix = "/key"
			x.contend()
			return errOf(client.NewFlight[int](x.c, x.name, x.opts...).Do(ctx, "key", func(ctx context.Context, _ client.Token) (int, error) {
				return 0, x.work(ctx)
			}))
		}},
	})
}

func deliveryWays() []way {
	receiving := func(run func(context.Context, *optionScene, *client.Chan[int]) error) func(context.Context, *optionScene) error {
		return func(ctx context.Context, x *optionScene) error {
			ch := x.channel(x.c, x.opts...)
			if err := ch.SendContext(ctx, 1); err != nil {
				return err
			}
			x.contend()
			return run(ctx, x, ch)
		}
	}
	endingWith := func(end func(*client.Delivery[int], context.Context) error) func(context.Context, *optionScene) error {
		return receiving(func(ctx context.Context, x *optionScene, ch *client.Chan[int]) error {
			d, err := ch.RecvAck(ctx)
			if err != nil {
				return err
			}
			return x.workThen(func() { _ = end(d, background) })
		})
	}
	return withKind(client.KindChan, []way{
		{name: "RecvAck and Ack", run: endingWith((*client.Delivery[int]).Ack)},
		{name: "RecvAck and Nack", run: endingWith((*client.Delivery[int]).Nack)},
		{name: "RecvAck and Requeue", run: endingWith((*client.Delivery[int]).Requeue)},
		{name: "RecvAck and Fail", run: endingWith(func(d *client.Delivery[int], ctx context.Context) error { return errOf(d.Fail(ctx, errStopped)) })},
		{name: "Chan.Deliveries", run: receiving(func(ctx context.Context, x *optionScene, ch *client.Chan[int]) error {
			for _, err := range ch.Deliveries(ctx) {
				if err != nil {
					return err
				}
				return x.workThen(func() {})
			}
			return nil
		})},
		{name: "Chan.Work", run: receiving(func(ctx context.Context, x *optionScene, ch *client.Chan[int]) error {
			return ch.Work(ctx, 1, func(ctx context.Context, _ *client.Delivery[int]) error { return x.work(ctx) })
		})},
	})
}
