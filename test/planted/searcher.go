package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"time"

	"coordd.dev/test/cluster-sim/search"
	"coordd.dev/test/cluster-sim/trial"
)

// workloadSeeds is the number of seeds within which a workload of the simulated cluster must catch its bugs.
const workloadSeeds = 100

// reruns is how often a failing case is repeated, to show whether it is reproducible.
const reruns = 5

// firstCase returns the case with which the search for a bug begins. Its catcher may name a workload, or set fields of the case.
func (b *bug) firstCase() (trial.Case, error) {
	_, arg, _ := strings.Cut(b.catcher, " ")
	if strings.Contains(arg, "=") {
		return trial.Parse("seed=1 " + arg)
	}
	c := trial.New(1, trial.DefaultSteps)
	c.Only = arg
	return c, nil
}

// searchFixedSeeds looks for a bug with the same seeds each time.
func (r *runner) searchFixedSeeds(ctx context.Context, number int, b *bug) (result, error) {
	first, err := b.firstCase()
	if err != nil {
		return result{}, err
	}
	return r.search(ctx, number, first, func(seeds int, _ time.Duration) bool { return seeds >= workloadSeeds })
}

// searchAtRandom looks for a bug as make cluster-sim would, whatever its catcher is.
func (r *runner) searchAtRandom(ctx context.Context, number int, b *bug) (result, error) {
	first, err := b.firstCase()
	if err != nil {
		return result{}, err
	}
	b.catcher, first.Seed, first.Only = clusterSimulation, 1+rand.Uint64N(1e9), ""
	return r.search(ctx, number, first, func(_ int, took time.Duration) bool { return took > r.searchTime })
}

// search runs the simulation of the whole cluster with a bug. A case that fails without the bug as well does not count.
func (r *runner) search(ctx context.Context, number int, first trial.Case, enough func(seeds int, took time.Duration) bool) (result, error) {
	world, err := r.buildWorld(ctx, first.Engine != trial.Raft)
	if err != nil {
		return result{}, err
	}
	planted := world
	planted.Env = []string{fmt.Sprintf("%s=%d", bugVariable, number)}
	var totals search.Totals
	begin := time.Now()
	failed, err := planted.Search(ctx, first, &totals, func() bool { return enough(totals.Seeds, time.Since(begin)) })
	res := result{took: time.Since(begin), message: fmt.Sprintf("NOT CAUGHT in %d fault steps", totals.Steps)}
	if failed == nil {
		return res, err
	}
	without, err := world.Run(ctx, failed.Case, false)
	if without.Violation != nil {
		res.message = fmt.Sprintf("NOT CAUGHT: the case '%s' fails without the bug too", failed.Case)
		return res, err
	}
	repeated := 0
	for again, err := range planted.RunAll(ctx, slices.Values(slices.Repeat([]trial.Case{failed.Case}, reruns))) {
		if err != nil {
			return res, err
		}
		if again.Violation != nil && again.Violation.Check == failed.Violation.Check {
			repeated++
		}
	}
	res.caught = true
	res.message = fmt.Sprintf("%s (%d seeds, CPU %v, %d/%d reruns): %s: %s",
		failed.Case, failed.Case.Seed-first.Seed+1, totals.CPU.Round(time.Second), repeated, reruns, failed.Violation.Check, failed.Violation.Text)
	return res, err
}

// buildWorld is build for the simulation of the whole cluster, which has an overlay of its own.
func (r *runner) buildWorld(ctx context.Context, etcd bool) (search.Program, error) {
	key := fmt.Sprint(clusterSimulation, etcd)
	if path := r.programs[key]; path != "" {
		return search.Program{Path: path}, nil
	}
	dir, err := os.MkdirTemp(r.dir, "world")
	if err != nil {
		return search.Program{}, fmt.Errorf("make directory: %w", err)
	}
	world, err := search.Build(ctx, r.root, dir, search.BuildOptions{Edits: r.edits, Etcd: etcd})
	if err == nil {
		r.programs[key] = world.Path
	}
	return world, err
}
