package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"time"

	"coordd.dev/test/cluster-sim/search"
	"coordd.dev/test/cluster-sim/trial"
)

// workloadSeeds is the number of seeds within which a workload of the simulated cluster must catch its bugs.
const workloadSeeds = 100

// searchWorkload looks for a bug with one workload and the same seeds each time.
func (r *runner) searchWorkload(ctx context.Context, number int, workload string) (result, error) {
	first := trial.New(1, trial.DefaultSteps)
	first.Only = workload
	return r.search(ctx, number, first, func(seeds int, _ time.Duration) bool { return seeds >= workloadSeeds })
}

// searchAtRandom looks for a bug as make cluster-sim would, whatever its catcher is.
func (r *runner) searchAtRandom(ctx context.Context, number int, b *bug) (result, error) {
	b.catcher = clusterSimulation
	first := trial.New(1+rand.Uint64N(1e9), trial.DefaultSteps)
	return r.search(ctx, number, first, func(_ int, took time.Duration) bool { return took > r.searchTime })
}

// search runs the simulation of the whole cluster with a bug. A case that fails without the bug as well does not count.
func (r *runner) search(ctx context.Context, number int, first trial.Case, enough func(seeds int, took time.Duration) bool) (result, error) {
	world, err := r.buildWorld(ctx)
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
	res.caught, res.message = true, fmt.Sprintf("seed=%d: %s: %s", failed.Case.Seed, failed.Violation.Check, failed.Violation.Text)
	return res, err
}

// buildWorld is build for the simulation of the whole cluster, which has an overlay of its own.
func (r *runner) buildWorld(ctx context.Context) (search.Program, error) {
	if path := r.programs[clusterSimulation]; path != "" {
		return search.Program{Path: path}, nil
	}
	dir, err := os.MkdirTemp(r.dir, "world")
	if err != nil {
		return search.Program{}, fmt.Errorf("make directory: %w", err)
	}
	world, err := search.Build(ctx, r.root, dir, search.BuildOptions{Edits: r.edits})
	if err == nil {
		r.programs[clusterSimulation] = world.Path
	}
	return world, err
}
