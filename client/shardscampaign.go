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
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/retry"
)

// The more cases a select has, the longer the cluster takes to process it. If 100 workers each
// requested 1,024 shards, other clients would stall for seconds. Each worker therefore shuffles the
// shards and requests them in batches, called windows. If there are only a few shards, they all fit in
// one window.
//
// A set needs several windows if workers × shards exceeds maxCampaignArms. A worker then queues for the shards of
// one window, and periodically scans the others. A released shard might therefore have no owner until the next
// scan. The scan interval is about an eighth of the time that the worker has waited so far. For example, if the
// previous owner takes 8 s to stop, the next owner might start up to 1 s after that.
const (
	maxCampaignArms = 4 * core.MaxShards // total across all workers' windows

	// These constants are the minimum and maximum time between scans for free shards. If no shard is
	// free, the worker waits for one batch of shards until the next scan. Because each worker picks
	// its batch at random, every shard is likely to have a waiter when there are many workers.
	minWindowWait = 20 * time.Millisecond
	maxWindowWait = 5 * time.Second
)

// A campaign describes the shards that a worker is trying to acquire.
type campaign struct {
	shards []int // candidate shards, in scan order
	most   int
	window int
}

// A campaignResult contains the shards that were acquired, a fatal error, or both.
type campaignResult struct {
	shards []*ownedShard
	passed int // how far to rotate the scan order for the next campaign
	err    error
}

// campaign tries to acquire shards until it gets at least one or the "waiting" context is cancelled.
//
// Cancelling that context interrupts only the requests that are waiting for a busy shard. Non-blocking
// requests use ctx instead and are allowed to finish, because they might be about to succeed.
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
		// Spend at most 20% of the time scanning, and scan less often the longer the shards stay busy.
		limited, cancel := context.WithTimeout(waiting, min(max(minWindowWait, 4*time.Since(sweep), time.Since(began)/8), maxWindowWait))
		r = w.winOne(limited, c.shards[:c.window], selectOptions{})
		cancel()
	}
	return r
}

func (r campaignResult) isEmpty() bool { return len(r.shards) == 0 && r.err == nil }

// tryStripes splits the shards into groups, called stripes, and concurrently tries to acquire one
// shard from each. It needs many selects, because a select can acquire only one shard. Limiting each
// select to one stripe avoids the quadratic cost of listing every shard in every select.
func (w *shardWorker) tryStripes(ctx context.Context, shards []int, stripes int) (all campaignResult) {
	ctx, cancel := context.WithTimeout(ctx, w.set.session.cfg.ttl) // tryTimeout is too short for a busy cluster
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

// winOne tries to acquire any one of the shards, using a single select. The result is empty if all of
// the shards are busy, the request should be retried, or ctx is done.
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
		w.campaignLoop.Establish()
		return campaignResult{shards: []*ownedShard{{shard: shards[slices.Index(cases, chosen)], hold: won}}}
	case errors.Is(err, ErrBusy):
		w.campaignLoop.Establish()
	case w.campaignLoop.retry(ctx, new(backOff), err) == nil:
		sleep.For(ctx, retry.MaxDelay) // a scan is too expensive for a shorter backoff
	case ctx.Err() == nil:
		return campaignResult{err: err}
	}
	return campaignResult{}
}
