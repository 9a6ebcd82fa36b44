package client

import (
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
)

// Every worker rereads the worker list after a membership change. To limit the load when changes are
// frequent, the worker sleeps after each read. The delay is listPause multiplied by the square of the
// worker count: 3 ms for 8 workers, or 500 ms for 100.
const listPause = 50 * time.Microsecond

// A shardWorker contains the state of one registered worker. [Shards.Run] registers by acquiring a
// semaphore permit. If the permit is lost, Run starts over with a new shardWorker.
//
// Shards are not assigned centrally. Each worker uses its rank among the workers to compute its share,
// which is the number of shards it should own. If it owns too many shards, it releases some. If it
// owns too few, it campaigns for more.
//
// Workers are ranked by age. If the shards do not divide evenly, the oldest workers get one extra
// shard each. With this ranking, existing workers only release shards when a worker joins, and only
// acquire shards when a worker leaves. They never need to exchange shards with each other.
//
// A stale worker list can delay rebalancing, but it cannot give a shard two owners, because each
// shard's owner is chosen by an election.
//
// The run goroutine owns all fields. Separate goroutines recompute the share, campaign for shards, and
// call f.
type shardWorker struct {
	set       *Shards
	f         func(ctx context.Context, shard int, term Token) error
	campaigns []*acquireRequest // by shard
	permit    *hold

	share       int
	workers     int                 // number of workers
	order       []int               // scan order for the next campaign
	owned       map[int]*ownedShard // shards whose f is still running
	kept        []*ownedShard       // owned shards that are not being moved, oldest first
	endCampaign context.CancelFunc  // nil unless a campaign is under way

	shares     chan shardShare
	won        chan campaignResult
	returned   chan *ownedShard
	goroutines sync.WaitGroup
}

type shardShare struct{ shards, workers int }

type ownedShard struct {
	shard int
	hold  *hold
	stop  context.CancelCauseFunc

	result error // returned by f
	early  bool  // f returned before its context was cancelled
}

// run serves shards until the worker must stop, and then releases the shards and the worker's
// semaphore permit. The lost result is set if the permit was lost, and err reports any other failure.
func (w *shardWorker) run(ctx context.Context) (lost *LostError, err error) {
	w.order = rand.New(rand.NewPCG(w.permit.id.session, w.permit.id.seq)).Perm(w.set.n) // it only has to differ between workers
	w.owned = make(map[int]*ownedShard)
	w.shares, w.won, w.returned = make(chan shardShare), make(chan campaignResult, 1), make(chan *ownedShard, w.set.n)
	defer w.goroutines.Wait()
	running, stop := context.WithCancel(ctx)
	defer stop()
	working, endGrace := withGrace(running, w.set.cfg.grace)
	defer endGrace()
	working, abort := context.WithCancelCause(working)
	defer abort(nil)

	finished, err := w.serve(ctx, working)
	// Release the permit first, so that other workers are already campaigning when the shards become
	// free.
	lost, _ = errors.AsType[*LostError](w.set.session.releaseChecked(w.permit))
	switch {
	case lost != nil:
		abort(lost)
	case !errors.Is(err, ErrClientClosed): // Shutdown has its own grace period
		stop()
	}
	w.resignAll()
	switch {
	case finished != nil:
		return nil, finished.result
	case ctx.Err() != nil:
		return nil, contextEnded(ctx, "shards "+w.set.name, nil)
	}
	return lost, w.set.wrap(err)
}

// serve acquires and releases shards to keep the worker at its target number of shards. It stops on an
// error, or if the user's function returns before its context is cancelled. Each shard's context is
// derived from the "working" context.
func (w *shardWorker) serve(ctx, working context.Context) (finished *ownedShard, err error) {
	member, leave := context.WithCancelCause(ContextWithoutLineage(ctx)) // no hold waits for a campaign
	defer leave(nil)
	w.goroutines.Go(func() { leave(w.followShare(member)) })
	for {
		select {
		case <-member.Done():
			return nil, context.Cause(member)
		case <-w.permit.Lost():
			return nil, w.permit.Err()
		case s := <-w.shares:
			w.share, w.workers = s.shards, s.workers
		case r := <-w.won:
			w.endCampaign, w.order = nil, slices.Concat(w.order[r.passed:], w.order[:r.passed])
			for _, o := range r.shards {
				// While the request was pending, the worker might have lost its session, or its target
				// number of shards might have dropped. Keep the shard only if it is still needed.
				if len(w.kept) < w.share && w.permit.Err() == nil && member.Err() == nil {
					w.start(working, o)
				} else {
					w.set.session.releaseUnused(o.hold)
				}
			}
			if r.err != nil {
				return nil, r.err
			}
		case o := <-w.returned:
			switch {
			case ctx.Err() != nil:
				w.returned <- o // for resignAll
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

// balance stops work on some shards if the worker owns too many, and starts a campaign if it owns too
// few.
func (w *shardWorker) balance(member context.Context) {
	for len(w.kept) > w.share {
		w.kept[len(w.kept)-1].stop(ErrShardMoved)
		w.kept = w.kept[:len(w.kept)-1]
	}
	switch missing := min(w.share-len(w.kept), w.set.n-len(w.owned)); {
	case missing == 0 && w.endCampaign != nil:
		w.endCampaign()
	case missing > 0 && w.endCampaign == nil:
		others := slices.DeleteFunc(slices.Clone(w.order), func(shard int) bool { return w.owned[shard] != nil })
		c := campaign{shards: others, most: missing, window: maxCampaignArms / w.workers}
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
		o.result = w.set.session.callBack(func() error { return w.f(ctx, o.shard, o.hold.Token()) })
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

// resignAll releases all of the worker's shards. If a shard's function has not been started yet, the
// shard is released immediately. Otherwise it is released when the function returns.
func (w *shardWorker) resignAll() {
	if w.endCampaign != nil {
		for _, o := range (<-w.won).shards {
			w.set.session.releaseUnused(o.hold)
		}
	}
	for len(w.owned) > 0 {
		w.resign(<-w.returned)
	}
}

// followShare recomputes how many shards the worker should own whenever a worker joins or leaves. It
// sends each result on w.shares, and runs until an error occurs.
func (w *shardWorker) followShare(ctx context.Context) error {
	s := w.set
	changed, failed := make(chan struct{}, 1), make(chan error, 1)
	watch := newWatcher(s.session, Ref{Kind: KindSemaphore, Name: s.name})
	watch.onResponse = func(r *coordv1.WatchResponse) error {
		if r.GetPresent() != nil || len(r.GetChanges()) > 0 {
			notify(changed)
		}
		return nil
	}
	watch.onHistoryLost = watch.startOver
	watch.onRetry = func() { notify(changed) } // fall back to polling, since other workers rely on this one to rebalance
	w.goroutines.Go(func() { failed <- s.session.runWatch(ctx, "watch the workers", watch.run) })
	for b := new(backOff); ; {
		select {
		case <-changed:
		case err := <-failed:
			return err
		}
		workers, err := s.workers(ctx)
		if errors.Is(err, ErrLimit) {
			s.session.conn.pause(ctx, b, err)
			notify(changed)
			continue
		}
		if err != nil {
			return err
		}
		rank := slices.IndexFunc(workers, func(p *coordv1.Party) bool { return holdID{p.GetSessionId(), p.GetSeq()} == w.permit.id })
		select {
		case w.shares <- shardShare{shareOf(s.n, len(workers), rank), len(workers)}:
		case <-ctx.Done():
		}
		sleep(ctx, time.Duration(len(workers)*len(workers))*listPause)
	}
}

// shareOf returns how many of the n shards the worker with the given rank should own. Standbys have
// rank -1.
func shareOf(n, workers, rank int) int {
	if rank < 0 {
		return 0
	}
	return (n - rank + workers - 1) / workers
}
