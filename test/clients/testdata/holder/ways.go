package main

import (
	"context"
	"errors"
	"maps"
	"strings"
	"time"

	"coordd.dev/client"
)

// capacity is that of a queue whose program names none.
const capacity = 65536

// A work is a function to run under a hold of the named object.
type work struct {
	client  *client.Client
	name    string
	options []client.HandleOption
	run     func(context.Context)
}

// ways returns the ways to acquire the object, run the work and release the object.
func (w work) ways(ctx context.Context) map[string]func() error {
	ways := w.syncWays(ctx)
	maps.Copy(ways, w.holdWays(ctx))
	maps.Copy(ways, w.callbackWays(ctx))
	return ways
}

func (w work) syncWays(ctx context.Context) map[string]func() error {
	c, name := w.client, w.name
	mu, rw, sem := c.Mutex(name, w.options...), c.RWMutex(name), c.Semaphore(name, 1)
	unlock := mu.Unlock
	run := func() int { w.run(context.Background()); return 0 }
	under := func(acquired bool, release func()) error {
		if !acquired {
			return errors.New("not acquired")
		}
		run()
		release()
		return nil
	}
	return map[string]func() error{
		"Mutex.Lock":           func() error { mu.Lock(); return under(true, mu.Unlock) },
		"Mutex.Lock again":     func() error { mu.Lock(); unlock(); mu.Lock(); return under(true, unlock) },
		"Mutex.TryLock":        func() error { return under(mu.TryLock(), mu.Unlock) },
		"RWMutex.Lock":         func() error { rw.Lock(); return under(true, rw.Unlock) },
		"RWMutex.TryLock":      func() error { return under(rw.TryLock(), rw.Unlock) },
		"RWMutex.RLock":        func() error { rw.RLock(); return under(true, rw.RUnlock) },
		"RWMutex.TryRLock":     func() error { return under(rw.TryRLock(), rw.RUnlock) },
		"RWMutex.RLocker":      func() error { rw.RLocker().Lock(); return under(true, rw.RUnlock) },
		"Semaphore.Acquire":    func() error { return under(sem.Acquire(ctx, 1) == nil, func() { sem.Release(1) }) },
		"Semaphore.TryAcquire": func() error { return under(sem.TryAcquire(1), func() { sem.Release(1) }) },
		"Cond.Wait":            func() error { mu.Lock(); w.await(mu, (*client.Cond).Wait); return under(true, mu.Unlock) },
		"Once.Do":              func() error { c.Once(name).Do(func() { run() }); return nil },
		"OnceFunc":             func() error { client.OnceFunc(c, name, func() { run() })(); return nil },
		"OnceValue":            func() error { client.OnceValue(c, name, run)(); return nil },
		"OnceValues":           func() error { client.OnceValues(c, name, func() (int, int) { return run(), 0 })(); return nil },
	}
}

// await signals a condition until wait returns.
func (w work) await(mu *client.Mutex, wait func(*client.Cond)) {
	cond := w.client.Cond(w.name, mu)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	go func() {
		for cond.SignalContext(ctx) == nil {
			time.Sleep(50 * time.Millisecond)
		}
	}()
	wait(cond)
}

func (w work) holdWays(ctx context.Context) map[string]func() error {
	c, name := w.client, w.name
	mu, rw, sem := c.Mutex(name), c.RWMutex(name), c.Semaphore(name, 1)
	under := func(hold *client.Hold, err error) error {
		if err != nil {
			return err
		}
		w.run(hold.Context())
		return hold.Unlock(ctx)
	}
	return map[string]func() error{
		"Mutex.LockContext":        func() error { return under(mu.LockContext(ctx)) },
		"Mutex.TryLockContext":     func() error { return under(mu.TryLockContext(ctx)) },
		"RWMutex.LockContext":      func() error { return under(rw.LockContext(ctx)) },
		"RWMutex.TryLockContext":   func() error { return under(rw.TryLockContext(ctx)) },
		"RWMutex.RLockContext":     func() error { return under(rw.RLockContext(ctx)) },
		"RWMutex.TryRLockContext":  func() error { return under(rw.TryRLockContext(ctx)) },
		"LockAll":                  func() error { return under(c.LockAll(ctx, name, name+"+")) },
		"Semaphore.AcquireHold":    func() error { return under(sem.AcquireHold(ctx, 1)) },
		"Semaphore.TryAcquireHold": func() error { return under(sem.TryAcquireHold(ctx, 1)) },
		"Select": func() error {
			lock := mu.OnLock()
			_, err := client.Select(ctx, lock)
			return under(lock.Hold, err)
		},
		"Cond.WaitContext": func() error {
			hold, err := mu.LockContext(ctx)
			if err == nil {
				w.await(mu, func(cond *client.Cond) { hold, err = cond.WaitContext(ctx, hold) })
			}
			return under(hold, err)
		},
		"Election.Campaign": func() error {
			leadership, err := c.Election(name).Campaign(ctx, "me")
			if err != nil {
				return err
			}
			w.run(leadership.Context())
			return leadership.Resign(ctx)
		},
		"Chan.RecvAck": func() error {
			job, err := client.NewChan[int](c, name, capacity).RecvAck(ctx)
			if err != nil {
				return err
			}
			w.run(job.Context())
			return job.Requeue(ctx)
		},
	}
}

func (w work) callbackWays(ctx context.Context) map[string]func() error {
	c, name, parent := w.client, w.name, strings.TrimSuffix(w.name, "/0")
	run := func(ctx context.Context) error { w.run(ctx); return ctx.Err() }
	fenced := func(ctx context.Context, _ client.Token) error { return run(ctx) }
	value := func(ctx context.Context, _ client.Token) (int, error) { return 0, run(ctx) }
	shard := func(ctx context.Context, _ int, _ client.Token) error { return run(ctx) }
	job := func(ctx context.Context, _ *client.Delivery[int]) error { return run(ctx) }
	return map[string]func() error{
		"Mutex.Do":          func() error { return c.Mutex(name).Do(ctx, fenced) },
		"RWMutex.Do":        func() error { return c.RWMutex(name).Do(ctx, fenced) },
		"RWMutex.RDo":       func() error { return c.RWMutex(name).RDo(ctx, run) },
		"Semaphore.Do":      func() error { return c.Semaphore(name, 1).Do(ctx, 1, run) },
		"Once.DoContext":    func() error { return c.Once(name).DoContext(ctx, fenced) },
		"Once.TryDoContext": func() error { return c.Once(name).TryDoContext(ctx, fenced) },
		"OnceValueContext":  func() error { _, err := client.OnceValueContext(c, name, value)(ctx); return err },
		"Election.Run":      func() error { return c.Election(name).Run(ctx, "me", fenced) },
		"Shards.Run":        func() error { return c.Shards(parent, 1).Run(ctx, "me", shard) },
		"Flight.Do":         func() error { _, err := client.NewFlight[int](c, parent).Do(ctx, "0", value); return err },
		"Chan.Work":         func() error { return client.NewChan[int](c, name, capacity, client.WithGrace(0)).Work(ctx, 1, job) },
		"Hold.Do": func() error {
			hold, err := c.Mutex(name).LockContext(ctx)
			if err != nil {
				return err
			}
			return hold.Do(ctx, fenced)
		},
		"Chan.Deliveries": func() error {
			for job, err := range client.NewChan[int](c, name, capacity).Deliveries(ctx) {
				if err != nil {
					return err
				}
				return run(job.Context())
			}
			return nil
		},
	}
}
