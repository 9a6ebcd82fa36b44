package load

import (
	"context"
	"errors"
	"fmt"
	"time"

	"coordd.dev/client"
	"coordd.dev/test/jepsen-lite/history"
)

// withObjects completes a workload whose steps each use one of some objects. In the end these must
// be free.
func (l Workload) withObjects(kind client.Kind, objects []string, step func(ctx context.Context, w *Worker, object string)) Workload {
	l.Run = func(ctx context.Context, w *Worker) {
		w.repeat(ctx, func(ctx context.Context) { step(ctx, w, objects[w.Rand.IntN(len(objects))]) })
	}
	l.Final = waitUntilFree(kind, objects...)
	return l
}

// waitUntilFree returns a Final function that waits until no client holds any of the objects, or waits for
// one. All clients have ended by then, so the cluster must free everything.
func waitUntilFree(kind client.Kind, objects ...string) func(ctx context.Context, w *Worker) error {
	return func(ctx context.Context, w *Worker) error {
		for _, object := range objects {
			if err := w.waitUntilObjectFree(ctx, kind, object); err != nil {
				return fmt.Errorf("wait until %s is free: %w", object, err)
			}
		}
		return nil
	}
}

func (w *Worker) waitUntilObjectFree(ctx context.Context, kind client.Kind, object string) error {
	for {
		d, err := w.Client.Describe(ctx, kind, object)
		if errors.Is(err, client.ErrNotFound) || err == nil && len(d.Holders) == 0 && d.Waiting == 0 {
			return nil
		}
		sleep(ctx, 20*time.Millisecond)
		switch {
		case ctx.Err() == nil:
		case err == nil:
			return fmt.Errorf("the holders are %v, and %d calls wait: %w", d.Holders, d.Waiting, context.Cause(ctx))
		default:
			return err
		}
	}
}

// checkLocks checks locks, which one writer or several readers may hold.
func checkLocks(ops []*history.Op) []Verdict { return checkHolds(ops, exclusive) }

// mutexWorkload uses one lock that all workers want, and three with less contention.
func mutexWorkload() Workload {
	objects := []string{"mutex/hot", "mutex/a", "mutex/b", "mutex/c"}
	return Workload{
		Name: "mutex", Threads: 2,
		About: "Workers take locks with Lock, TryLock and LockAll, some with a lock-delay, and often cancel a call just when the " +
			"lock may be granted. Two clients must never hold a lock at the same time, tokens must rise, and the cluster must " +
			"name the right holder.",
		Check: checkLocks,
	}.withObjects(client.KindLock, objects, func(ctx context.Context, w *Worker, object string) { w.lock(ctx, object, objects) })
}

// shortLeaseWorkload uses the shortest lease that the cluster allows. It runs out whenever the test pauses a
// client.
func shortLeaseWorkload() Workload {
	objects := []string{"short/hot", "short/a", "short/b"}
	return Workload{
		Name: "short", Threads: 2, TTL: 500 * time.Millisecond,
		About: "Workers take locks with a lease of half a second, which often runs out. No lock may be granted again before that.",
		Check: checkLocks,
	}.withObjects(client.KindLock, objects, func(ctx context.Context, w *Worker, object string) { w.lock(ctx, object, objects) })
}

// lock takes a lock, or all locks, in one of several ways, and unlocks after a while. Sometimes it only
// asks who has the lock.
func (w *Worker) lock(ctx context.Context, object string, all []string) {
	mu := w.Client.Mutex(object)
	o, call, giveUp := history.Op{Object: object, Verb: "lock"}, mu.LockContext, false
	switch n := w.Rand.IntN(20); {
	case n == 0:
		w.describe(ctx, object)
		return
	case n <= 2:
		o.Verb, call = "trylock", mu.TryLockContext
	case n <= 5:
		giveUp = true
	case n == 6:
		o.Verb = "lockall"
		for _, name := range all {
			o.Arms = append(o.Arms, history.Arm{Object: name, Verb: "lock"})
		}
		call = func(ctx context.Context) (*client.Hold, error) { return w.Client.LockAll(ctx, all...) }
	case n == 7:
		delay := w.TTL / 2
		o.N = int64(delay)
		call = w.Client.Mutex(object, client.WithLockDelay(delay)).LockContext
	case n <= 10:
		call = w.Client.RWMutex(object).LockContext
	}
	w.acquireAndUnlock(ctx, o, giveUp, call)
}

// acquireAndUnlock acquires something, keeps it for a while, and releases it. With giveUp, the call ends
// after a short time, perhaps just when the cluster grants the hold.
func (w *Worker) acquireAndUnlock(ctx context.Context, o history.Op, giveUp bool, call func(context.Context) (*client.Hold, error)) {
	callCtx := ctx
	if giveUp {
		short, cancel := context.WithTimeout(ctx, w.randomTime(4*w.Pace))
		defer cancel()
		callCtx = short
	}
	if h, acquired, ok := recordAcquire(w, o, func() (*client.Hold, error) { return call(callCtx) }); ok {
		w.keepAndUnlock(ctx, h, acquired, w.randomTime(4*w.Pace))
	}
}

// describe records which client the cluster reports as the holder of a lock.
func (w *Worker) describe(ctx context.Context, object string) {
	_, _ = w.record(history.Op{Object: object, Verb: "describe"}, func(o *history.Op) error {
		d, err := w.Client.Describe(ctx, client.KindLock, object)
		if errors.Is(err, client.ErrNotFound) {
			return nil
		}
		if err == nil && len(d.Holders) > 0 {
			o.N = signed(d.Holders[0].Token)
		}
		return err
	})
}

// rwMutexWorkload uses locks that more workers read than write.
func rwMutexWorkload() Workload {
	return Workload{
		Name: "rwmutex", Threads: 3,
		About: "Workers take read locks and write locks. Several readers may share a lock, a writer must have it alone, and only " +
			"writers get a token.",
		Check: checkLocks,
	}.withObjects(client.KindLock, []string{"rwmutex/hot", "rwmutex/a"}, func(ctx context.Context, w *Worker, object string) {
		rw := w.Client.RWMutex(object)
		verb, call := "rlock", rw.RLockContext
		switch w.Rand.IntN(6) {
		case 0:
			verb, call = "tryrlock", rw.TryRLockContext
		case 1:
			verb, call = "lock", rw.LockContext
		case 2:
			verb, call = "trylock", rw.TryLockContext
		}
		w.acquireAndUnlock(ctx, history.Op{Object: object, Verb: verb}, w.Rand.IntN(5) == 0, call)
	})
}

// initialPermits is the limit of each semaphore until its first resize.
const initialPermits = 4

// semaphoreWorkload acquires permits while the number of permits changes.
//
//	resize    N is the new limit
func semaphoreWorkload() Workload {
	return Workload{
		Name: "semaphore", Threads: 2,
		About: "Workers acquire one to three permits of a semaphore, and sometimes change its limit. All clients together must " +
			"never hold more permits than the limit allows.",
		Check: func(ops []*history.Op) []Verdict { return checkHolds(ops, permitLimit) },
	}.withObjects(client.KindSemaphore, []string{"semaphore/hot", "semaphore/a"}, func(ctx context.Context, w *Worker, object string) {
		s := w.Client.Semaphore(object, initialPermits)
		if w.Rand.IntN(50) == 0 {
			w.resize(ctx, object)
			return
		}
		n := 1 + w.Rand.Int64N(3)
		verb, acquire, giveUp := "acquire", s.AcquireHold, false
		switch w.Rand.IntN(6) {
		case 0:
			verb, acquire = "tryacquire", s.TryAcquireHold
		case 1:
			giveUp = true
		}
		w.acquireAndUnlock(ctx, history.Op{Object: object, Verb: verb, N: n}, giveUp, func(ctx context.Context) (*client.Hold, error) {
			return acquire(ctx, n)
		})
	})
}

// resize gives a semaphore a limit that is enough for each single request.
func (w *Worker) resize(ctx context.Context, object string) {
	_, _ = w.recordCautiously(history.Op{Object: object, Verb: "resize", N: 3 + w.Rand.Int64N(4)}, func(o *history.Op) error {
		return w.Client.Semaphore(object, initialPermits).Resize(ctx, o.N)
	})
}

// permitLimit returns the greatest limit that a semaphore may have had between two times. A limit may
// apply from the call of its resize until a later resize has certainly replaced it.
func permitLimit(b *objectHistory, from, to int64) int64 {
	replaced := int64(-1) // all resizes that returned before this time no longer apply
	for _, r := range b.resizes {
		if effectiveBy(r) < from {
			replaced = max(replaced, r.Call)
		}
	}
	limit := int64(0)
	if replaced < 0 {
		limit = initialPermits
	}
	for _, r := range b.resizes {
		if r.Call <= to && effectiveBy(r) >= replaced {
			limit = max(limit, r.N)
		}
	}
	return limit
}

// churnWorkload opens sessions, some on their own connection and some on that of the worker, and closes
// them while they hold a lock.
func churnWorkload() Workload {
	return Workload{
		Name: "churn", Threads: 2,
		About: "Clients connect, take a lock, and close the connection soon afterwards. Close must free the lock, and nothing may be " +
			"left of a closed client.",
		Check: checkLocks,
	}.withObjects(client.KindLock, []string{"churn/a", "churn/b", "churn/c"}, func(ctx context.Context, w *Worker, object string) {
		w.connectAndClose(ctx, object)
	})
}

// connectAndClose opens a client, takes a lock, and closes the client after a short time.
func (w *Worker) connectAndClose(ctx context.Context, object string) {
	open := w.Client.NewSession
	if w.Rand.IntN(2) == 0 {
		open = w.Dial
	}
	var c *client.Client
	_, err := w.recordCautiously(history.Op{Object: object, Verb: "open"}, func(*history.Op) (err error) {
		c, err = open(ctx, client.WithTTL(w.TTL))
		return err
	})
	if err != nil {
		return
	}
	wait, cancel := context.WithTimeout(ctx, 4*w.Pace+w.randomTime(20*w.Pace))
	defer cancel()
	h, locked, ok := recordAcquire(w, history.Op{Object: object, Verb: "lock"}, func() (*client.Hold, error) {
		return c.Mutex(object).LockContext(wait)
	})
	if !ok {
		_ = c.Close()
		return
	}
	lastValid := keep(ctx, h, w.randomTime(w.Pace))
	_ = w.recordRelease("close", locked, lastValid, func() error { return closeWithAnswer(c, h) })
}

// closeWithAnswer closes a client that has the hold h. It returns an error if the cluster may not have
// received the close. Close itself does not report that, but gives up after a second.
func closeWithAnswer(c *client.Client, h *client.Hold) error {
	begin := time.Now()
	if err := c.Close(); err != nil {
		return err // the history shows the client's own message
	}
	lost, _ := errors.AsType[*client.LostError](h.Err())
	switch {
	case lost != nil && lost.Reason != client.ReasonClosed:
		return lost
	case time.Since(begin) > 900*time.Millisecond:
		return errors.New("the cluster did not answer")
	}
	return nil
}
