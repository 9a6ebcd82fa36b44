package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"coordd.dev/test/cluster-sim/search"
)

// A searcher looks for bugs with the simulation of the whole cluster.
type searcher struct {
	world search.Program // with all bugs
	limit time.Duration  // for each bug
}

// try searches for a bug. A case that fails without the bug as well does not count.
func (s searcher) try(ctx context.Context, number int, b *bug) (result, error) {
	planted := s.world
	planted.Env = []string{fmt.Sprintf("%s=%d", bugVariable, number)}
	b.catcher = "test/cluster-sim"
	var totals search.Totals
	begin := time.Now()
	failed, err := planted.Search(ctx, 1+rand.Uint64N(1e9), &totals, func() bool { return time.Since(begin) > s.limit })
	res := result{took: time.Since(begin), message: fmt.Sprintf("NOT CAUGHT in %d fault steps", totals.Steps)}
	if failed == nil {
		return res, err
	}
	without, err := s.world.Run(ctx, failed.Case, false)
	if without.Violation != nil {
		res.message = fmt.Sprintf("NOT CAUGHT: the case '%s' fails without the bug too", failed.Case)
		return res, err
	}
	res.caught, res.message = true, fmt.Sprintf("%s: %s: %s", failed.Case, failed.Violation.Check, failed.Violation.Text)
	return res, err
}
