package client

import (
	"context"
	"slices"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/platform/sleep"
)

// This file computes how many shards a worker should own.
//
// A crashed process stays in the worker list until its lease expires, so a replica in a crash loop appears there
// many times. Workers therefore divide the shards by the number of replicas, not by the length of the list. The
// number of replicas is the largest number of listed workers that are known to have been alive at the same time. A
// worker is known to have been alive from when it joined until it last renewed its lease:
//
//	healthy      |---------------------------|
//	healthy         |------------------------|       5 workers, 3 replicas
//	crashing            |-|     |-|     |-|
//
// Each join therefore triggers a roll call, in which every worker that sees the newcomer answers by renewing
// its lease immediately. The newcomer counts as an additional replica once all existing replicas have answered.
//
// A probation period for newcomers would be simpler, but it would delay every deployment and would not
// catch a replica that crashes just after the period.

const (
	// Every worker rereads the worker list after a membership change. To limit the load when changes
	// are frequent, the worker sleeps after each read. The delay is listPause multiplied by the square
	// of the worker count: 3 ms for 8 workers, or 500 ms for 100.
	listPause = 50 * time.Microsecond

	// Watches do not report renewals, so workers poll during a roll call. The interval is half the age
	// of the roll call, within these bounds.
	minRollCallPoll = 120 * time.Millisecond // the leader batches renewals for up to 100 ms
	maxRollCallPoll = 5 * time.Second

	// maxRollCallWait limits how long free shards are reserved for workers that have not answered.
	maxRollCallWait = 3 * time.Second

	// regroupTime is how long a worker that has rejoined reserves free shards for its former peers. It is needed
	// because workers reconnect at different times after an outage.
	regroupTime = 5 * time.Second
)

// A shardShare tells a worker how many shards to own. The two bounds differ while the number of
// replicas is uncertain, so that no shard moves on a guess.
type shardShare struct {
	least     int // acquire shards until the worker has this many
	most      int // release any shards beyond this many
	replicas  int // including those expected to rejoin
	claimants int // workers among which the free shards are divided
}

// A roster is a snapshot of the worker list, oldest first.
type roster []*coordv1.Party

// outlived reports whether worker a is known to have been alive after worker b joined.
func outlived(a, b *coordv1.Party) bool {
	return a.GetRenewed().AsDuration() <= b.GetFor().AsDuration()
}

// successors returns the workers that do not add to the number of replicas, because each might be a
// restart of an older worker.
func (r roster) successors() (successors roster) {
	for i, newcomer := range r {
		alive := 0
		for _, older := range r[:i] {
			if outlived(older, newcomer) {
				alive++
			}
		}
		if alive < i-len(successors) {
			successors = append(successors, newcomer)
		}
	}
	return successors
}

// hasAnswered reports whether the worker with the given rank has answered the latest roll call.
func (r roster) hasAnswered(rank int) bool { return rank == len(r)-1 || outlived(r[rank], r[len(r)-1]) }

// share returns the part of n shards that belongs to the worker with the given rank. It leaves enough
// free shards for the expected number of replicas.
func (r roster) share(n, rank, expected int) shardShare {
	successors := r.successors()
	replicas := len(r) - len(successors)
	most := shareOf(n, replicas, min(rank, replicas-1))

	// Free shards are reserved for every listed worker, unless dead workers are piling up.
	claimants := len(r)
	patience := min(maxRollCallWait, r[rank].GetTtl().AsDuration()/3)
	if len(successors) > 1 && successors[0].GetFor().AsDuration() > patience && r.hasAnswered(rank) {
		claimants = replicas
	}
	claimants = max(claimants, expected)
	least := shareOf(n, claimants, min(rank, claimants-1))
	return shardShare{least: least, most: most, replicas: max(replicas, expected), claimants: claimants}
}

// shareOf returns how many of the n shards the worker with the given rank should own.
//
// If the shards do not divide evenly, the oldest workers get one extra shard each. With this ranking,
// existing workers only release shards when a worker joins, and only acquire shards when a worker
// leaves. They never need to exchange shards with each other. The exception is a set that already has
// the maximum number of active workers: a worker with an older session can displace one of them, which
// moves additional shards.
func shareOf(n, workers, rank int) int { return (n - rank + workers - 1) / workers }

// A shareTracker follows the worker list on behalf of one registration.
type shareTracker struct {
	set      *Shards
	loop     *loop
	permit   holdID
	expected int             // number of replicas before the worker rejoined; 0 after regroupTime
	answered holdID          // the newcomer whose roll call this worker answered most recently
	changed  chan struct{}   // see notify
	shares   chan shardShare // receives each result
}

// watch signals t.changed whenever a worker joins or leaves. It runs until a fatal error occurs.
func (t *shareTracker) watch(ctx context.Context) error {
	w := newWatcher(t.set.session, Ref{Kind: KindSemaphore, Name: t.set.name})
	w.loop, w.onHistoryLost = t.loop, w.startOver
	w.onResponse = func(r *coordv1.WatchResponse) error {
		if r.GetPresent() != nil || len(r.GetChanges()) > 0 {
			notify(t.changed)
		}
		return nil
	}
	w.onRetry = func() { notify(t.changed) } // fall back to polling, since other workers rely on this one to rebalance
	return t.set.session.runWatch(ctx, "watch the workers", w.run)
}

// follow recomputes the share whenever it might have changed. It runs until a fatal error occurs.
func (t *shareTracker) follow(ctx context.Context) error {
	var poll, regrouped <-chan time.Time
	if t.expected > 0 {
		regrouped = time.After(regroupTime)
	}
	for {
		select {
		case <-t.changed:
		case <-poll:
		case <-regrouped:
			t.expected = 0
		case <-ctx.Done():
			return ctx.Err()
		}
		workers, err := t.set.awaitWorkers(ctx, t.loop)
		if err != nil {
			return err
		}
		var share shardShare
		share, poll = t.update(workers)
		select {
		case t.shares <- share:
		case <-ctx.Done():
		}
		sleep.For(ctx, time.Duration(len(workers)*len(workers))*listPause)
	}
}

// update answers the latest roll call and returns the worker's share. If other workers have not answered yet, it
// also returns a timer for the next read of the worker list.
func (t *shareTracker) update(workers roster) (_ shardShare, poll <-chan time.Time) {
	rank := slices.IndexFunc(workers, func(p *coordv1.Party) bool { return holdOf(p) == t.permit })
	if rank < 0 { // a standby
		return shardShare{replicas: len(workers)}, nil
	}
	newest := workers[len(workers)-1]
	if !workers.hasAnswered(rank) && t.answered != holdOf(newest) {
		t.answered = holdOf(newest)
		t.set.session.renewNow()
	}
	if len(workers.successors()) > 0 {
		poll = time.After(min(max(newest.GetFor().AsDuration()/2, minRollCallPoll), maxRollCallPoll))
	}
	return workers.share(t.set.n, rank, t.expected), poll
}

func holdOf(p *coordv1.Party) holdID { return holdID{p.GetSessionId(), p.GetSeq()} }
