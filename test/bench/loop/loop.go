package loop

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"time"
)

// A Workload is one way of using locks.
type Workload struct {
	Callers  int           `json:"callers"`  // goroutines, threads or tasks
	Sessions int           `json:"sessions"` // of all callers together
	OneLock  bool          `json:"one_lock"` // all callers use the same lock; otherwise, each has its own
	Pause    time.Duration `json:"pause_ns"` // mean of the random time before each Lock
	Busy     int           `json:"busy"`     // so many of the callers never pause, and are not timed
}

func (w Workload) String() string {
	text := "uncontended"
	if w.OneLock {
		text = "contended"
	}
	text += fmt.Sprintf(", %d caller", w.Callers-w.Busy)
	if w.Callers-w.Busy > 1 {
		text += "s"
	}
	if w.Sessions != w.Callers {
		text += fmt.Sprintf(", %d session", w.Sessions)
		if w.Sessions > 1 {
			text += "s"
		}
	}
	if w.Pause > 0 {
		text += fmt.Sprintf(", pause %v", w.Pause)
	}
	if w.Busy > 0 {
		text += fmt.Sprintf(", beside %d busy", w.Busy)
	}
	return text
}

// A Request describes one measurement.
type Request struct {
	Workload
	Warm    time.Duration `json:"warm_ns"`
	Measure time.Duration `json:"measure_ns"`
	Seed    uint64        `json:"seed"` // of the pauses
}

// A Sample is the result of one measurement.
type Sample struct {
	PerSecond float64         `json:"per_second"`   // pairs of the timed callers
	Latencies []time.Duration `json:"latencies_ns"` // of their Locks
	Pairs     int             `json:"pairs"`        // all that were made, also those that were not timed
}

// Run measures a workload. The measurement begins after r.Warm, but not before each caller has completed a pair,
// because if all wait for one lock, the first to get it have waited least.
func Run(ctx context.Context, r Request, open func(session int, lock string) Mutex) (s Sample, err error) {
	callers := make([]caller, r.Callers)
	for i := range callers {
		c, name := &callers[i], fmt.Sprintf("own/%d", i)
		c.section, c.random = new(criticalSection), rand.New(rand.NewPCG(r.Seed, uint64(i)))
		if r.OneLock {
			name, c.section = "one", callers[0].section
		}
		if i >= r.Busy {
			c.pause = r.Pause
		}
		c.mutex = open(i%r.Sessions, name)
	}
	var stop atomic.Bool
	var first, all sync.WaitGroup
	began := time.Now()
	first.Add(len(callers))
	for i := range callers {
		all.Go(func() {
			c := &callers[i]
			c.err = c.lockAndUnlock(ctx, began)
			first.Done()
			for c.err == nil && !stop.Load() {
				c.err = c.lockAndUnlock(ctx, began)
			}
		})
	}
	time.Sleep(r.Warm)
	first.Wait()
	from := time.Since(began)
	time.Sleep(r.Measure)
	to := time.Since(began)
	stop.Store(true)
	all.Wait()

	for i, c := range callers {
		err = cmp.Or(err, c.err)
		s.Pairs += len(c.pairs)
		if i >= r.Busy && to > from {
			s.add(c.pairs, from, to)
		}
	}
	return s, err
}

// add adds the pairs of one caller. A pair at an edge of the measured time counts in part. Otherwise the rate of a
// short measurement could only change in steps of several percent.
func (s *Sample) add(pairs []pair, from, to time.Duration) {
	var start time.Duration
	for _, p := range pairs {
		if p.end > from && start < to {
			share := 1.0
			if start < from || p.end > to {
				share = float64(min(p.end, to)-max(start, from)) / float64(p.end-start)
			}
			s.PerSecond += share / (to - from).Seconds()
			s.Latencies = append(s.Latencies, p.lock)
		}
		start = p.end
	}
}

// A caller is one goroutine of Run.
type caller struct {
	mutex   Mutex
	section *criticalSection
	pause   time.Duration
	random  *rand.Rand
	pairs   []pair
	err     error
}

// A pair has the latency of a Lock, and the end of its Unlock since the start of Run.
type pair struct{ lock, end time.Duration }

func (c *caller) lockAndUnlock(ctx context.Context, began time.Time) error {
	time.Sleep(time.Duration(2 * c.random.Float64() * float64(c.pause)))
	start := time.Now()
	token, err := c.mutex.Lock(ctx)
	took := time.Since(start)
	if err != nil {
		return err
	}
	err = cmp.Or(c.section.pass(token), c.mutex.Unlock(ctx))
	c.pairs = append(c.pairs, pair{took, time.Since(began)})
	return err
}

// A criticalSection checks a lock: nobody else may change a counter during a hold, and the tokens must rise.
type criticalSection struct {
	count atomic.Int64
	token atomic.Uint64
}

func (c *criticalSection) pass(token uint64) error {
	n := c.count.Add(1)
	runtime.Gosched() // otherwise, goroutines that should be excluded would hardly ever be inside at the same time
	if last := c.token.Swap(token); token != 0 && token <= last {
		return fmt.Errorf("the checker found token %d after token %d", token, last)
	}
	if others := c.count.Load() - n; others != 0 {
		return fmt.Errorf("the checker found %d holds during another one", others)
	}
	return nil
}
