package bench

import (
	"context"
	"errors"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"coordd.dev/client"
	"coordd.dev/internal/platform/sleep"
)

// A locker is one goroutine's handle to a lock.
type locker interface {
	// Lock returns the fencing token, or 0 if the handle does not show it.
	Lock(ctx context.Context) (client.Token, error)

	// Unlock returns a client.LostError if the lock was lost before.
	Unlock(ctx context.Context) error
}

// A committedLock waits until the cluster has committed each Lock and Unlock.
type committedLock struct {
	mutex *client.Mutex
	hold  *client.Hold
}

func (l *committedLock) Lock(ctx context.Context) (client.Token, error) {
	hold, err := l.mutex.LockContext(ctx)
	if err != nil {
		return 0, err
	}
	l.hold = hold
	return hold.Token(), nil
}

func (l *committedLock) Unlock(ctx context.Context) error { return l.hold.Unlock(ctx) }

// A delegatedLock uses the methods that client.WithDelegation speeds up. These methods take no context, and they
// panic instead of returning an error.
type delegatedLock struct{ mutex *client.Mutex }

func (l delegatedLock) Lock(context.Context) (_ client.Token, err error) {
	defer recoverError(&err)
	l.mutex.Lock()
	return 0, nil
}

func (l delegatedLock) Unlock(context.Context) (err error) {
	defer recoverError(&err)
	l.mutex.Unlock()
	return nil
}

// recoverError recovers from a panic whose value is an error, and stores that error in *err. It panics again
// for runtime errors and all other values.
func recoverError(err *error) {
	v := recover()
	_, bug := v.(runtime.Error)
	if e, ok := v.(error); ok && !bug {
		*err = e
	} else if v != nil {
		panic(v)
	}
}

// A workload runs goroutines that lock and unlock in a loop.
type workload struct {
	options options
	locks   []locker       // one per goroutine
	checks  []*lockCheck   // one per goroutine; goroutines that share a lock share its lockCheck
	tallies []latencyTally // shared among the goroutines, so that memory use does not grow with their number
	limiter *rate.Limiter  // nil if the rate is unlimited
	timeout time.Duration  // how long to wait for a call to complete after the load ends
	left    atomic.Int64   // the number of goroutines that are still running
}

const (
	benchTallies = 64

	// errorPause is the backoff after an error, which prevents a busy loop.
	errorPause = 100 * time.Millisecond
)

// newWorkload distributes the goroutines evenly over the sessions. The names argument holds either one lock name per
// goroutine, or a single name that all goroutines share.
func newWorkload(o options, sessions []*client.Client, names []string, timeout time.Duration) *workload {
	locks := make([]locker, o.goroutines)
	mutexes := make([]*client.Mutex, len(sessions)) // with --one-lock, the goroutines of a session share one handle
	for i := range locks {
		s := i % len(sessions)
		if !o.oneLock || mutexes[s] == nil {
			mutexes[s] = sessions[s].Mutex(names[i%len(names)])
		}
		if o.delegation {
			locks[i] = delegatedLock{mutexes[s]}
		} else {
			locks[i] = &committedLock{mutex: mutexes[s]}
		}
	}
	return loadOf(o, locks, timeout)
}

// loadOf returns a workload that uses the given handles. If o.oneLock is set, they all refer to the same lock.
func loadOf(o options, locks []locker, timeout time.Duration) *workload {
	l := &workload{
		options: o, locks: locks, timeout: timeout, checks: make([]*lockCheck, len(locks)),
		tallies: make([]latencyTally, min(len(locks), benchTallies)),
	}
	for i := range l.checks {
		if l.checks[i] = new(lockCheck); o.oneLock {
			l.checks[i] = l.checks[0]
		}
	}
	if o.rate > 0 {
		l.limiter = rate.NewLimiter(rate.Limit(o.rate), 1)
	}
	return l
}

// run generates load until the configured duration has elapsed or ctx is cancelled. It then waits for
// in-flight calls and includes them in the results. If no call completes within the timeout, run
// abandons the remaining calls. Their goroutines stay blocked until the sessions are closed or the
// process exits.
func (l *workload) run(ctx context.Context) *loadResult {
	load, cancel := context.WithTimeout(ctx, time.Duration(l.options.duration))
	defer cancel()
	began, done := time.Now(), make(chan struct{})
	l.left.Store(int64(len(l.locks)))
	for i := range l.locks {
		go func() {
			l.loop(load, i)
			if l.left.Add(-1) == 0 {
				close(done)
			}
		}()
	}
	<-load.Done()
	l.awaitCalls(done)
	return l.result(time.Since(began))
}

// awaitCalls waits until done is closed. It gives up if l.timeout passes without any call completing.
func (l *workload) awaitCalls(done <-chan struct{}) {
	timer := time.NewTimer(l.timeout)
	defer timer.Stop()
	for before, _ := l.ended(); ; {
		select {
		case <-done:
			return
		case <-timer.C:
		}
		now, _ := l.ended()
		if now == before {
			return
		}
		before = now
		timer.Reset(l.timeout)
	}
}

// loop is the body of goroutine i. It runs at least one cycle, and starts no more once the benchmark is
// over.
func (l *workload) loop(load context.Context, i int) {
	tally := &l.tallies[i%len(l.tallies)]
	calls := context.WithoutCancel(load)
	for first := true; first || load.Err() == nil; first = false {
		if l.limiter != nil && l.limiter.Wait(load) != nil {
			return // the benchmark ends before the rate limit allows another cycle
		}
		took, err := l.pass(calls, i)
		tally.add(took, err)
		if err != nil {
			sleep.For(load, errorPause)
		}
	}
}

// pass locks and unlocks once, and returns how long Lock took.
func (l *workload) pass(ctx context.Context, i int) (took time.Duration, err error) {
	begin := time.Now()
	token, err := l.locks[i].Lock(ctx)
	took = time.Since(begin)
	if err != nil {
		return took, err
	}
	check := l.checks[i]
	check.visit(token, l.options.oneLock)
	err = l.locks[i].Unlock(ctx)
	if errors.Is(err, client.ErrLost) {
		check.lost.Store(true)
	}
	return took, err
}

// ended returns the total number of completed cycles, and the number that succeeded.
func (l *workload) ended() (all, passes int64) {
	for i := range l.tallies {
		a, p := l.tallies[i].ended()
		all, passes = all+a, passes+p
	}
	return all, passes
}

// A lockCheck detects whether two goroutines held a lock at the same time. Each holder calls visit once.
type lockCheck struct {
	visits   atomic.Int64
	counter  atomic.Int64  // incremented non-atomically, so two concurrent holders can lose an increment
	token    atomic.Uint64 // the last holder's fencing token
	repeated atomic.Int64  // the number of tokens that were not greater than the previous one
	lost     atomic.Bool   // a holder lost the lock, and may have overlapped with the next one
}

// visit increments the counter non-atomically, like code that relies on the lock. If yield is set, it gives
// other goroutines a chance to interfere.
func (c *lockCheck) visit(token client.Token, yield bool) {
	n := c.counter.Load()
	if last := c.token.Swap(uint64(token)); token != 0 && uint64(token) <= last {
		c.repeated.Add(1)
	}
	if yield {
		runtime.Gosched()
	}
	c.counter.Store(n + 1)
	c.visits.Add(1)
}

// violations returns a lower bound on the number of mutual exclusion violations. It returns 0 if a holder
// lost the lock, because the check is then inconclusive.
func (c *lockCheck) violations() int64 {
	if c.lost.Load() {
		return 0
	}
	visits := c.visits.Load() // read before counter, which goroutines with abandoned calls may still increment
	return max(0, visits-c.counter.Load()) + c.repeated.Load()
}
