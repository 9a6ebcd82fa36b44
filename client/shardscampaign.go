package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
)

// The cluster does work for each arm of a select. If 100 workers all asked for 1,024 shards, other clients would wait for
// seconds. So a worker asks for one window of the shards at a time, in an order of its own. In a small set, that is all of them.
const (
	maxCampaignArms = 4 * core.MaxShards // in the windows of all workers together

	// A worker that has found no free shard waits for one window, and looks at the others again after a time
	// between these. If many workers wait, their windows cover all shards.
	minWindowWait = 20 * time.Millisecond
	maxWindowWait = 5 * time.Second
)

// A campaign says what a worker tries to win.
type campaign struct {
	shards []int // that it does not own, in the order in which it looks at them
	most   int
	window int
}

// A campaignResult has the shards that a worker has won, or an error that ends the worker, or both.
type campaignResult struct {
	shards []*ownedShard
	passed int // how many shards the next campaign moves to the end of the order
	err    error
}

// campaign returns when it has won a shard or more, or when the context waiting ends. Only ctx ends a try that is under
// way, because its grant would be wasted.
func (w *shardWorker) campaign(ctx, waiting context.Context, c campaign) (r campaignResult) {
	for began := time.Now(); r.isEmpty() && waiting.Err() == nil; {
		sweep := time.Now()
		for from := 0; from < len(c.shards) && r.isEmpty() && waiting.Err() == nil; from += c.window {
			window := c.shards[from:min(from+c.window, len(c.shards))]
			r = w.tryStripes(ctx, window, min(c.most, len(window)))
			r.passed = from + len(window)
		}
		if !r.isEmpty() {
			break
		}
		if c.window >= len(c.shards) {
			r = w.winOne(waiting, c.shards, selectOptions{})
			continue
		}
		// The sweeps take a fifth of the time at most, and become rarer while shards stay busy.
		limited, cancel := context.WithTimeout(waiting, min(max(minWindowWait, 4*time.Since(sweep), time.Since(began)/8), maxWindowWait))
		r = w.winOne(limited, c.shards[:c.window], selectOptions{})
		cancel()
	}
	return r
}

func (r campaignResult) isEmpty() bool { return len(r.shards) == 0 && r.err == nil }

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

// winOne campaigns for the shards in one select. The result is empty if all are busy, if a limit is reached, or if ctx ends.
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
	case errors.Is(err, ErrLimit):
		w.set.session.conn.warnOfLimit(err)
		sleep(ctx, maxRetryDelay)
		return campaignResult{}
	default:
		return campaignResult{err: err}
	}
}
