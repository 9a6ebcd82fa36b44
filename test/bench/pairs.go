package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// A workload is one way of using locks.
type workload struct {
	Goroutines int  `json:"goroutines"`
	Sessions   int  `json:"sessions"` // all goroutines together
	OneLock    bool `json:"one_lock"` // all goroutines use the same lock; otherwise, each has its own
}

// workloads returns the workloads in the order of the table.
func workloads() []workload {
	return []workload{
		{Goroutines: 1, Sessions: 1},
		{Goroutines: 8, Sessions: 8},
		{Goroutines: maxSessions, Sessions: maxSessions},
		{Goroutines: maxSessions, Sessions: numConnections},
		{OneLock: true, Goroutines: 8, Sessions: 8},
		{OneLock: true, Goroutines: maxSessions, Sessions: maxSessions},
	}
}

func (w workload) String() string {
	locks := "own locks"
	if w.OneLock {
		locks = "one lock"
	}
	text := fmt.Sprintf("%s, %d goroutines, %d sessions", locks, w.Goroutines, w.Sessions)
	return strings.ReplaceAll(strings.ReplaceAll(text, " 1 goroutines", " 1 goroutine"), " 1 sessions", " 1 session")
}

// hasConnections reports whether each goroutine has a connection of its own, which systems without
// sessions need.
func (w workload) hasConnections() bool { return w.Goroutines == w.Sessions }

// measureSystems measures pairs of Lock and Unlock with all systems.
func (b *bench) measureSystems(ctx context.Context) (err error) {
	all := contenders()
	if b.report.Baseline, err = measureBaseline(b.dir); err != nil {
		return err
	}
	if b.report.Pairs, err = b.measureInTurn(ctx, all, workloads()); err != nil {
		return err
	}
	b.printPairs(all)
	return nil
}

// measureInTurn lets the systems take turns: each is started, measured with all workloads, and stopped, in each round.
func (b *bench) measureInTurn(ctx context.Context, all []contender, loads []workload) (results []result, err error) {
	for round := range b.rounds {
		for _, c := range all {
			measured, err := b.measureContender(ctx, c, loads, round)
			if missing := (*notInstalledError)(nil); errors.As(err, &missing) {
				if round == 0 {
					b.progress("%s is left out: %v", c.name, missing)
				}
				continue
			}
			if err != nil {
				return nil, fmt.Errorf("%s: %w", c.name, err)
			}
			results = append(results, measured...)
		}
	}
	return results, nil
}

// measureContender starts a system and measures it with each of the workloads that it supports.
func (b *bench) measureContender(ctx context.Context, c contender, loads []workload, round int) (results []result, err error) {
	var selected []workload
	for _, w := range loads {
		if (c.supports == nil || c.supports(w)) && b.only.MatchString(c.name+", "+w.String()) {
			selected = append(selected, w)
		}
	}
	if len(selected) == 0 {
		return nil, nil
	}
	b.progress("pairs of Lock and Unlock, round %d of %d: %s", round+1, b.rounds, c.name)
	dir, err := b.newDir("pairs")
	if err != nil {
		return nil, err
	}
	s, err := c.start(ctx, b, dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, s.close(), os.RemoveAll(dir)) }()
	for _, w := range selected {
		r, err := s.measurePairs(ctx, w, b.warm, b.measure)
		if err != nil {
			return nil, fmt.Errorf("%v: %w", w, err)
		}
		r.System, r.Workload, r.Round = c.name, w, round
		results = append(results, r)
	}
	return results, nil
}

// A criticalSection checks a lock: only one goroutine may be inside at a time, no increment of a plain
// counter may get lost, and the tokens must rise.
type criticalSection struct {
	inside atomic.Int32
	count  atomic.Int64 // incremented by Load and Store
	token  atomic.Uint64
}

// enter enters and leaves the critical section. It returns false if the lock failed. The token is 0 if
// the system has none.
func (c *criticalSection) enter(token uint64) bool {
	alone := c.inside.Add(1) == 1
	n := c.count.Load()
	// Without this, goroutines that should be excluded would hardly ever be inside at the same
	// time.
	runtime.Gosched()
	c.count.Store(n + 1)
	rises := token == 0 || token > c.token.Swap(token)
	return c.inside.Add(-1) == 0 && alone && rises
}

// measurePairs measures how often all goroutines of a workload can Lock and Unlock. The latencies
// are those of Lock.
func (s *system) measurePairs(ctx context.Context, w workload, warm, measure time.Duration) (result, error) {
	locks, sections := make([]mutex, w.Goroutines), make([]*criticalSection, w.Goroutines)
	for i := range locks {
		name := fmt.Sprintf("own/%d", i)
		sections[i] = new(criticalSection)
		if w.OneLock {
			name, sections[i] = "one", sections[0]
		}
		locks[i] = s.mutex(i%w.Sessions, name)
	}
	var broken, passes atomic.Int64
	r, err := measureOps(w.Goroutines, warm, measure, func(i int) (time.Duration, error) {
		start := time.Now()
		token, err := locks[i].Lock(ctx)
		took := time.Since(start)
		if err != nil {
			return 0, err
		}
		passes.Add(1)
		if !sections[i].enter(token) {
			broken.Add(1)
		}
		return took, locks[i].Unlock(ctx)
	})
	if err != nil {
		return r, err
	}
	lost := passes.Load()
	if w.OneLock {
		sections = sections[:1]
	}
	for _, s := range sections {
		lost -= s.count.Load()
	}
	if n := broken.Load(); n > 0 || lost != 0 {
		err = fmt.Errorf("the checker found %d holds that overlap or whose tokens do not rise, and %d lost increments", n, lost)
	}
	return r, err
}

// medians returns the result with the median rate of each system and workload, in the order of the
// first ones.
func medians(all []result) (chosen []result) {
	for len(all) > 0 {
		first := all[0]
		same := func(r result) bool { return r.System == first.System && r.Workload == first.Workload }
		var rounds []result
		for _, r := range all {
			if same(r) {
				rounds = append(rounds, r)
			}
		}
		chosen = append(chosen, median(rounds))
		all = slices.DeleteFunc(slices.Clone(all), same)
	}
	return chosen
}

// printPairs prints the medians by workload and system. Column x compares each system with etcd's locks.
func (b *bench) printPairs(all []contender) {
	results := medians(b.report.Pairs)
	t := table{texts: 4}
	t.add("lock", "goroutines", "sessions", "system", "pairs/s", "x", "p50 ms", "p99 ms", "p99.9 ms")
	for _, w := range workloads() {
		var etcd float64
		for _, r := range results {
			if r.Workload == w && r.System == etcdLocks {
				etcd = r.PerSecond
			}
		}
		key := []string{w.String()[:3], fmt.Sprint(w.Goroutines), fmt.Sprint(w.Sessions)}
		for _, r := range results {
			if r.Workload != w {
				continue
			}
			ratio := ""
			if etcd > 0 {
				ratio = fmt.Sprintf("%.1f", r.PerSecond/etcd)
			}
			t.add(append(key, r.System, formatCount(r.PerSecond), ratio,
				formatMilliseconds(r.P50), formatMilliseconds(r.P99), formatMilliseconds(r.P999))...)
			key = []string{"", "", ""}
		}
	}
	fmt.Fprintf(b.text, "Pairs of Lock and Unlock. %s. Median of %d rounds; x is the ratio to %s; the times are of Lock.\n\n",
		b.report.Machine, b.rounds, etcdLocks)
	t.print(b.text)
	for _, c := range all {
		fmt.Fprintf(b.text, "- %s: %s\n", c.name, c.note)
	}
	fmt.Fprintf(b.text, "\nA small write with fsync took %v, a round trip over loopback %v.\n", b.report.Baseline.Sync, b.report.Baseline.RoundTrip)
	fmt.Fprintln(b.text)
}
