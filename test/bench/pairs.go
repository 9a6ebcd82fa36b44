package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"coordd.dev/test/bench/loop"
)

// A result is what was measured for one system and workload in one round.
type result struct {
	System   string        `json:"system"`
	Workload loop.Workload `json:"workload"`
	speed
}

// ownLocks returns the workload in which each caller has a lock and a session of its own.
func ownLocks(callers int) loop.Workload { return loop.Workload{Callers: callers, Sessions: callers} }

// workloads returns the workloads in the order of the table.
func workloads() []loop.Workload {
	return []loop.Workload{
		ownLocks(1), ownLocks(8), ownLocks(maxSessions),
		{Callers: maxSessions, Sessions: numConnections},
		{OneLock: true, Callers: 8, Sessions: 8},
		{OneLock: true, Callers: maxSessions, Sessions: maxSessions},
	}
}

// hasConnections reports whether each caller has a connection of its own, which systems without sessions need.
func hasConnections(w loop.Workload) bool { return w.Callers == w.Sessions }

// measureSystems measures pairs of Lock and Unlock with all systems. In each round, one after the other is started,
// measured with all workloads, and stopped.
func (b *bench) measureSystems(ctx context.Context) (err error) {
	all := contenders()
	if b.report.Baseline, err = measureBaseline(b.dir); err != nil {
		return err
	}
	var failed error
	for round := range b.rounds {
		for _, c := range all {
			if err := b.measureContender(ctx, c, round); err != nil && !b.leavesOut(c.name, err) {
				failed = errors.Join(failed, fmt.Errorf("%s: %w", c.name, err))
			}
			if ctx.Err() != nil {
				return ctx.Err()
			}
		}
	}
	b.printPairs(all)
	return failed
}

// measureContender starts a system and measures it with each of the workloads that it supports. A JVM takes so long to
// warm up that it has all its rounds in the first.
func (b *bench) measureContender(ctx context.Context, c contender, round int) (err error) {
	selected := slices.DeleteFunc(workloads(), func(w loop.Workload) bool {
		return c.supports != nil && !c.supports(w) || !b.selects(c.name, w)
	})
	if len(selected) == 0 || c.jvm && round > 0 {
		return nil
	}
	b.progress("round %d of %d: %s", round+1, b.rounds, c.name)
	dir, err := b.newDir("pairs")
	if err != nil {
		return err
	}
	s, err := c.start(ctx, b, dir)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, s.close(), os.RemoveAll(dir)) }()
	if c.jvm {
		selected = slices.Repeat(selected, b.rounds)
		loads := []loop.Workload{ownLocks(maxSessions), {OneLock: true, Callers: 8, Sessions: 8}}
		for _, w := range loads {
			if _, err := loop.Run(ctx, loop.Request{Workload: w, Warm: b.warmJVM / time.Duration(len(loads))}, s.mutex); err != nil {
				return fmt.Errorf("warm up: %w", err)
			}
		}
	}
	for _, w := range selected {
		sample, err := loop.Run(ctx, loop.Request{Workload: w, Warm: b.warm, Measure: b.measure}, s.mutex)
		if err != nil {
			return fmt.Errorf("%v: %w", w, err)
		}
		b.report.Pairs = append(b.report.Pairs, result{c.name, w, speedOf(sample)})
	}
	return nil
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
		slices.SortFunc(rounds, func(a, b result) int { return cmp.Compare(a.PerSecond, b.PerSecond) })
		chosen = append(chosen, rounds[len(rounds)/2])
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
		key := []string{"own", fmt.Sprint(w.Callers), fmt.Sprint(w.Sessions)}
		if w.OneLock {
			key[0] = "one"
		}
		for _, r := range results {
			if r.Workload != w {
				continue
			}
			ratio := ""
			if etcd > 0 {
				ratio = fmt.Sprintf("%.2f", r.PerSecond/etcd)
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
	fmt.Fprintln(b.text)
	for _, r := range results {
		if r.System == "coordd" && r.Workload == ownLocks(1) {
			b.report.Baseline.printFloor(b.text, r.speed)
		}
	}
}
