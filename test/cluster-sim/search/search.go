package search

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"runtime"
	"slices"
	"sync"
	"time"

	"coordd.dev/test/cluster-sim/trial"
)

// RunAll runs cases, one on each processor, and yields them as they end. After an error it yields nothing more.
func (p Program) RunAll(ctx context.Context, cases iter.Seq[trial.Case]) iter.Seq2[Run, error] {
	type outcome struct {
		Run
		err error
	}
	return func(yield func(Run, error) bool) {
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()
		ended, pending := make(chan outcome, runtime.GOMAXPROCS(0)), 0
		next := func() bool {
			pending--
			o := <-ended
			return yield(o.Run, o.err) && o.err == nil
		}
		for c := range cases {
			pending++
			running.Go(func() {
				r, err := p.Run(ctx, c, false)
				ended <- outcome{r, err}
			})
			if pending == cap(ended) && !next() {
				return
			}
		}
		for pending > 0 && next() {
		}
	}
}

// Totals are the sums of the runs of a search.
type Totals struct {
	Seeds, Steps, Entries, Operations int
	Procedures                        int // runs of trial.AnyProcedure, which Seeds does not count
	Virtual, CPU                      time.Duration
	Reached                           map[string]int // see trial.Result
}

// Add adds a run.
func (t *Totals) Add(r *Run) {
	if r.Case.Only == trial.AnyProcedure {
		t.Procedures++
	} else {
		t.Seeds++
	}
	t.Steps += len(r.Taken)
	t.Entries += r.Entries
	t.Operations += r.Operations
	t.Virtual += r.Virtual
	t.CPU += r.CPU
	if t.Reached == nil {
		t.Reached = map[string]int{}
	}
	for name, n := range r.Reached {
		t.Reached[name] += n
	}
}

func (t *Totals) String() string {
	return fmt.Sprintf("%d seeds, %d procedures, %d fault steps, %d entries, %d operations, %v of virtual time, %v of CPU time",
		t.Seeds, t.Procedures, t.Steps, t.Entries, t.Operations, t.Virtual.Round(time.Second), t.CPU.Round(time.Second))
}

// Search runs first, and then the same case with the following seeds, until one fails or enough returns true.
// Unless first names a workload or conditions, some seeds also run a procedure. It returns the run that has failed, or nil.
func (p Program) Search(ctx context.Context, first trial.Case, t *Totals, enough func() bool) (*Run, error) {
	seeds := func(yield func(trial.Case) bool) {
		for c := first; !enough() && yield(c); c.Seed++ {
			procedure := c
			procedure.Only = trial.AnyProcedure
			if c.Only == "" && len(c.With) == 0 && c.Seed%trial.ProcedureInterval == 0 && !yield(procedure) {
				return
			}
		}
	}
	for r, err := range p.RunAll(ctx, seeds) {
		if err != nil {
			return nil, err
		}
		if t.Add(&r); r.Violation != nil {
			return &r, nil
		}
	}
	return nil, nil // no run has failed
}

// Shrink returns a run that fails the same check with fewer steps and workloads. It stops when ctx ends, and calls
// progress with each smaller run.
//
// Without a step, everything after it happens at other times, and a race may end the other way. So Shrink tries
// each smaller case with several schedules, and with more of them when it finds nothing.
func (p Program) Shrink(ctx context.Context, failed Run, progress func(*Run)) (Run, error) {
	const maxSchedules = 64
	for schedules := uint64(1); schedules <= maxSchedules; {
		smaller, err := p.firstFailure(ctx, variants(&failed, schedules), failed.Violation.Check)
		switch {
		case errors.Is(err, context.DeadlineExceeded):
			return failed, nil
		case err != nil:
			return failed, err
		case smaller.Violation == nil:
			schedules *= 4
		default:
			failed = smaller
			progress(&failed)
		}
	}
	return failed, nil
}

// firstFailure returns the first run that fails a check, or the zero value.
func (p Program) firstFailure(ctx context.Context, cases iter.Seq[trial.Case], check string) (Run, error) {
	for r, err := range p.RunAll(ctx, cases) {
		if err != nil || r.Violation != nil && r.Violation.Check == check {
			return r, err
		}
	}
	return Run{}, nil
}

// variants yields smaller cases, the smallest first: the last few steps alone, since most faults have a short
// history; then all steps but a part of them; then all workloads but one.
func variants(r *Run, schedules uint64) iter.Seq[trial.Case] {
	var cases []trial.Case
	add := func(steps []int, without ...string) {
		c := r.Case
		c.Steps, c.Without = steps, slices.Concat(c.Without, without)
		cases = append(cases, c)
	}
	steps := r.Taken
	for n := 0; n < len(steps); n = max(n+1, n*3/2) {
		add(steps[len(steps)-n:])
	}
	for size := (len(steps) + 1) / 2; size > 0 && size*16 > len(steps); size /= 2 {
		for from := 1; from < len(steps); from += size {
			add(slices.Concat(steps[:from], steps[min(from+size, len(steps)):]))
		}
	}
	for _, name := range r.Workloads {
		add(steps, name)
	}
	return func(yield func(trial.Case) bool) {
		for _, c := range cases {
			for i := range schedules {
				if c.Schedule = r.Case.Schedule + i; !yield(c) {
					return
				}
			}
		}
	}
}
