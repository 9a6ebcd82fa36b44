package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"

	coordv1 "coordd.dev/api/coord/v1"
)

// A campaignResult has the shards that a worker has won, or an error that ends the worker, or both.
type campaignResult struct {
	shards []*ownedShard
	err    error
}

// campaign wins up to most of the given shards. If none is free, it waits for one until the context waiting ends.
func (w *shardWorker) campaign(ctx, waiting context.Context, shards []int, most int) (r campaignResult) {
	for b := new(backOff); len(r.shards) == 0 && r.err == nil && waiting.Err() == nil; {
		if most > 1 {
			r = w.tryStripes(ctx, shards, most)
		}
		if len(r.shards) == 0 && r.err == nil {
			r = w.winOne(waiting, shards, selectOptions{})
		}
		if errors.Is(r.err, ErrLimit) {
			w.set.session.conn.pause(waiting, b, r.err)
			r.err = nil
		}
	}
	return r
}

// tryStripes splits the shards into stripes, and tries for one of each at the same time. One select after the other
// over all shards would take time in the square of their number.
func (w *shardWorker) tryStripes(ctx context.Context, shards []int, stripes int) (all campaignResult) {
	ctx, cancel := context.WithTimeout(ctx, w.set.session.cfg.ttl) // in place of tryTimeout, which a busy cluster exceeds
	defer cancel()
	results := make([]campaignResult, stripes)
	var tries sync.WaitGroup
	for k := range results {
		var stripe []int
		for i := k; i < len(shards); i += stripes {
			stripe = append(stripe, shards[i])
		}
		tries.Go(func() { results[k] = w.winOne(ctx, stripe, selectOptions{try: true}) })
	}
	tries.Wait()
	for _, r := range results {
		all.shards, all.err = append(all.shards, r.shards...), cmp.Or(all.err, r.err)
	}
	return all
}

// winOne campaigns for the shards in one select. The result is empty if all are busy or ctx ends.
func (w *shardWorker) winOne(ctx context.Context, shards []int, opts selectOptions) campaignResult {
	var won *hold
	setResult := func(_ *coordv1.Outcome, h *hold) error {
		won = h
		return nil
	}
	cases := make([]Case, len(shards))
	for i, shard := range shards {
		cases[i] = &arm{session: w.set.session, request: w.campaigns[shard], setResult: setResult}
	}
	switch chosen, err := selectCase(ctx, opts, cases...); {
	case err == nil:
		return campaignResult{shards: []*ownedShard{{shard: shards[slices.Index(cases, chosen)], hold: won}}}
	case errors.Is(err, ErrBusy), ctx.Err() != nil:
		return campaignResult{}
	default:
		return campaignResult{err: err}
	}
}
