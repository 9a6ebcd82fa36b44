package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/retry"
)

// maxRejoinDelay limits how long a worker waits to register again after its registration is revoked.
const maxRejoinDelay = 5 * time.Second

// A shardWorker contains the state of one call to [Shards.Run]. The worker registers by acquiring a
// semaphore permit, and registers again whenever the permit is lost.
//
// Shards are not assigned centrally. Each worker uses its rank among the workers to compute its share,
// which is the number of shards it should own. If it owns too many shards, it releases some. If it
// owns too few, it campaigns for more.
//
// A stale worker list can delay rebalancing, but it cannot give a shard two owners, because each
// shard's owner is chosen by an election.
//
// The run goroutine owns all fields. Separate goroutines recompute the share, campaign for shards, and
// call f.
type shardWorker struct {
	set       *Shards
	f         func(ctx context.Context, shard int, term Token) error
	value     string
	campaigns []*acquireRequest // by shard

	// Campaigns use a separate loop, so that a successful registration does not make their errors retryable.
	// Otherwise a worker without permission to acquire shards would stay registered forever, and nobody would own
	// its share.
	loop, campaignLoop *loop

	permit      *hold // the permit from the latest registration
	share       shardShare
	order       []int               // scan order for the next campaign
	owned       map[int]*ownedShard // shards whose f is still running
	kept        []*ownedShard       // owned shards that count towards the share, oldest first
	endCampaign context.CancelFunc  // nil unless a campaign is under way

	won        chan campaignResult
	returned   chan *ownedShard
	goroutines sync.WaitGroup
}

type ownedShard struct {
	shard int
	hold  *hold
	stop  context.CancelCauseFunc

	result error // returned by f
	early  bool  // f returned before its context was cancelled
}

// run implements Shards.Run. It returns only after every call to f has returned.
func (w *shardWorker) run(ctx context.Context) error {
	defer w.goroutines.Wait()
	running, stop := context.WithCancel(ctx)
	defer stop()
	working, endGrace := withGrace(running, w.set.cfg.grace)
	defer endGrace()

	finished, err := w.stayRegistered(ctx, working)
	if !errors.Is(err, ErrClientClosed) { // Shutdown has its own grace period
		stop()
	}
	for len(w.owned) > 0 {
		w.resign(<-w.returned)
	}
	switch {
	case finished != nil:
		return finished.result
	case ctx.Err() != nil && w.permit != nil: // otherwise err explains why the worker could not register
		return contextEnded(ctx, "shards "+w.set.name, nil)
	}
	return w.set.wrap(err)
}

// stayRegistered registers the worker and calls serve, and starts over whenever the permit is lost.
func (w *shardWorker) stayRegistered(ctx, working context.Context) (finished *ownedShard, err error) {
	peers, err := w.set.awaitWorkers(ctx, w.loop) // check read permission first, because joining triggers a rebalance
	if err != nil {
		return nil, err
	}
	b, began := new(backOff), w.set.session.clock.now()
	w.permit, err = w.register(ctx, b)
	if err == nil && w.permit.lease.since > began { // a standby that lost its session is rejoining too
		w.share.replicas = len(peers)
	}
	for err == nil {
		finished, err = w.serve(ctx, working)
		lost := w.deregister()
		if lost == nil || finished != nil || ctx.Err() != nil {
			break
		}
		w.permit, err = w.rejoin(ctx, b, lost)
	}
	return finished, err
}

// register acquires a permit, retrying according to the error policy.
func (w *shardWorker) register(ctx context.Context, b *backOff) (*hold, error) {
	s := w.set
	workers := Semaphore{name: s.name, limit: int64(s.n), cfg: handleConfig{note: w.value, group: core.ShardsGroup}}
	for {
		permit, err := s.session.acquire(ctx, workers.request(1), false)
		if err == nil {
			w.loop.Establish()
			return permit, nil
		}
		if m, differs := errors.AsType[*MismatchError](err); differs {
			err = &shardCountError{stored: m.Limit, asked: s.n}
		}
		if err := w.loop.retry(ctx, b, err); err != nil {
			return nil, err
		}
	}
}

// deregister releases the permit. It runs before the shards are released, so that other workers are already
// campaigning when the shards become free. If the permit was lost, deregister cancels the context of every running
// function and returns the *LostError.
func (w *shardWorker) deregister() *LostError {
	lost, _ := errors.AsType[*LostError](w.set.session.releaseChecked(w.permit))
	if lost != nil {
		for _, o := range w.kept {
			o.stop(lost)
		}
	}
	if w.endCampaign != nil {
		for _, o := range (<-w.won).shards {
			w.set.session.releaseUnused(o.hold)
		}
	}
	w.kept, w.endCampaign, w.share = nil, nil, shardShare{replicas: w.share.replicas}
	return lost
}

// rejoin acquires a new permit after a loss. Meanwhile, it releases the shards whose functions return.
func (w *shardWorker) rejoin(ctx context.Context, b *backOff, lost *LostError) (permit *hold, err error) {
	if lost.Held >= retry.MaxDelay {
		b.reset()
	}
	done := make(chan struct{})
	w.goroutines.Go(func() {
		defer close(done)
		if lost.Reason == ReasonRevoked {
			w.awaitRenewal(ctx)
		}
		if err = w.loop.retry(ctx, b, lost); err == nil {
			permit, err = w.register(ctx, b)
		}
	})
	for {
		select {
		case o := <-w.returned:
			w.resign(o)
		case <-done:
			return permit, err
		}
	}
}

// awaitRenewal delays the next registration after the permit has been revoked.
//
// The operator might have revoked the whole session, which the client discovers only by renewing its lease. If the
// worker registered before that renewal, it would lose the new permit too. However, once the client knows that the
// session is revoked, calls from functions that are still cleaning up will block. To give those functions time, the
// renewal is sent halfway through the delay rather than immediately.
func (w *shardWorker) awaitRenewal(ctx context.Context) {
	s := w.set.session
	delay := min(s.cfg.ttl/2, maxRejoinDelay)
	defer time.AfterFunc(delay/2, s.renewNow).Stop()
	sleep.Until(ctx, s.refusal(ctx), delay)
}

// serve acquires and releases shards to keep the worker at its target number of shards. It stops on an
// error, or if the user's function returns before its context is cancelled. Each shard's context is
// derived from the "working" context.
func (w *shardWorker) serve(ctx, working context.Context) (finished *ownedShard, err error) {
	w.order = rand.New(rand.NewPCG(w.permit.id.session, w.permit.id.seq)).Perm(w.set.n) // it only has to differ between workers
	tracker := &shareTracker{
		set: w.set, loop: w.loop, permit: w.permit.id, expected: w.share.replicas,
		changed: make(chan struct{}, 1), shares: make(chan shardShare),
	}
	member, leave := context.WithCancelCause(ContextWithoutLineage(ctx)) // the caller's holds are not blocked by a campaign
	defer leave(nil)
	w.goroutines.Go(func() { leave(tracker.watch(member)) })
	w.goroutines.Go(func() { leave(tracker.follow(member)) })
	for {
		select {
		case <-member.Done():
			return nil, context.Cause(member)
		case <-w.permit.Lost():
			return nil, w.permit.Err()
		case w.share = <-tracker.shares:
		case r := <-w.won:
			if w.accept(member, working, r); r.err != nil {
				return nil, r.err
			}
		case o := <-w.returned:
			switch {
			case ctx.Err() != nil:
				w.returned <- o // run releases it
				return nil, ctx.Err()
			case o.early:
				w.returned <- o
				return o, nil
			}
			w.resign(o)
		}
		w.balance(member)
	}
}

// accept starts work on the shards that a campaign has won. It releases any that are no longer needed, because the
// share dropped or the registration ended while the campaign was running.
func (w *shardWorker) accept(member, working context.Context, r campaignResult) {
	w.endCampaign, w.order = nil, slices.Concat(w.order[r.passed:], w.order[:r.passed])
	for _, o := range r.shards {
		if len(w.kept) < w.share.least && w.permit.Err() == nil && member.Err() == nil {
			w.start(working, o)
		} else {
			w.set.session.releaseUnused(o.hold)
		}
	}
}

// balance stops work on some shards if the worker owns too many, and starts a campaign if it owns too
// few.
func (w *shardWorker) balance(member context.Context) {
	w.kept = slices.DeleteFunc(w.kept, func(o *ownedShard) bool { return o.hold.endError() != nil })
	for len(w.kept) > w.share.most {
		w.kept[len(w.kept)-1].stop(ErrShardMoved)
		w.kept = w.kept[:len(w.kept)-1]
	}
	switch missing := min(w.share.least-len(w.kept), w.set.n-len(w.owned)); {
	case missing <= 0 && w.endCampaign != nil:
		w.endCampaign()
	case missing > 0 && w.endCampaign == nil:
		others := slices.DeleteFunc(slices.Clone(w.order), func(shard int) bool { return w.owned[shard] != nil })
		c := campaign{shards: others, most: missing, window: maxCampaignArms / w.share.claimants}
		waiting, end := context.WithCancel(member)
		w.endCampaign = end
		w.goroutines.Go(func() {
			defer end()
			w.won <- w.campaign(member, waiting, c)
		})
	}
}

// start calls f for a shard that the worker has won.
func (w *shardWorker) start(ctx context.Context, o *ownedShard) {
	ctx, o.stop = context.WithCancelCause(ctx)
	w.owned[o.shard], w.kept = o, append(w.kept, o)
	w.goroutines.Go(func() {
		ctx, end := o.hold.within(ctx)
		defer end()
		defer func() {
			o.early = ctx.Err() == nil && o.hold.Err() == nil
			w.returned <- o
		}()
		o.result = errGoexit
		o.result = o.hold.callBack(ctx, func() error { return w.f(ctx, o.shard, o.hold.Token()) })
	})
}

// resign releases a shard after the user's function has returned. It does not wait for a response,
// because the cluster might be unreachable.
func (w *shardWorker) resign(o *ownedShard) {
	o.stop(nil)
	w.set.session.release(o.hold)
	delete(w.owned, o.shard)
	w.kept = slices.DeleteFunc(w.kept, func(k *ownedShard) bool { return k == o })
	if w.endCampaign != nil {
		w.endCampaign() // restart the campaign to include this shard
	}
}
