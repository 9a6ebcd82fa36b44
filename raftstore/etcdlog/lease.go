package etcdlog

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/raftstore"
)

// revokeTimeout limits the attempt to revoke the lease, which lets another node lead sooner.
const revokeTimeout = time.Second

// errLease is returned if the lease of this node may have ended.
var errLease = errors.New("the lease could not be renewed in time")

// runWithLease takes a lease, and follows or leads until the lease is lost, a request fails, or ctx
// ends.
func (e *Engine) runWithLease(ctx context.Context) error {
	var asked time.Time
	var lease *clientv3.LeaseGrantResponse
	err := e.retry(ctx, func(ctx context.Context) (err error) {
		asked = time.Now()
		lease, err = e.cfg.Client.Grant(ctx, int64(e.cfg.TTL/time.Second))
		return err
	})
	if err != nil {
		return fmt.Errorf("request lease: %w", err)
	}
	ctx, lost := context.WithCancelCause(ctx)
	var renewing sync.WaitGroup
	renewing.Go(func() { lost(e.renew(ctx, &renewing, lease.ID, asked, time.Duration(lease.TTL)*time.Second)) })
	defer func() {
		e.forgetLeader()
		lost(nil)
		renewing.Wait()
		e.revokeLease(lease.ID)
	}()
	if err := e.register(ctx, lease.ID); err != nil {
		return err
	}
	for {
		l, err := e.follow(ctx, lease.ID)
		if err == nil {
			stop := e.whenDemoted(ctx, lost)
			err = l.lead(ctx)
			stop()
		}
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case errors.Is(err, errReadAgain):
			e.markBehind()
			waitToRetry(ctx)
		case errors.Is(err, errDeposed):
		case err != nil:
			return err
		}
	}
}

// renew renews a lease until ctx is cancelled or the lease may have expired, and returns the reason. It measures
// the time of the lease from before each request, so that this node gives up before etcd does. Renewals
// overlap, so neither a slow etcd nor a request that hangs costs the lease. The caller cancels ctx and waits
// for the remaining attempts.
func (e *Engine) renew(ctx context.Context, attempts *sync.WaitGroup, id clientv3.LeaseID, asked time.Time, ttl time.Duration) error {
	type renewal struct {
		asked time.Time
		err   error
	}
	results := make(chan renewal)
	attempt := func() {
		try, cancel := context.WithTimeout(clientv3.WithRequireLeader(ctx), ttl)
		defer cancel()
		r := renewal{asked: time.Now()}
		_, r.err = e.cfg.Client.KeepAliveOnce(try, id)
		select {
		case results <- r:
		case <-ctx.Done():
		}
	}
	next, expiry := time.NewTimer(e.cfg.TTL/4-time.Since(asked)), time.NewTimer(ttl-time.Since(asked))
	for {
		select {
		case <-next.C:
			attempts.Go(attempt)
			next.Reset(e.cfg.TTL / 4)
		case r := <-results:
			switch {
			case errors.Is(r.err, rpctypes.ErrLeaseNotFound):
				return errLease
			case r.asked.Before(asked): // a later renewal has already succeeded
			case r.err != nil:
				next.Reset(retryDelay - time.Since(r.asked))
			default:
				asked = r.asked
				expiry.Reset(ttl - time.Since(asked))
			}
		case <-expiry.C:
			return errLease
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// forgetLeader publishes that this node knows no leader. Without contact to etcd, it would otherwise keep
// directing clients to a former leader.
func (e *Engine) forgetLeader() {
	e.freshness.caughtUpSince = 0
	e.state.Update(func(s nodeState) nodeState {
		s.State = raftstore.State{Term: s.Term}
		return s
	})
}

// revokeLease ends a lease. etcd then deletes this node's keys leader and member/ID.
func (e *Engine) revokeLease(id clientv3.LeaseID) {
	ctx, cancel := context.WithTimeout(context.Background(), revokeTimeout)
	defer cancel()
	if _, err := e.cfg.Client.Revoke(clientv3.WithRequireLeader(ctx), id); err != nil && !errors.Is(err, rpctypes.ErrLeaseNotFound) {
		e.cfg.Logger.Debug("could not revoke the lease, which will expire on its own", "err", err)
	}
}

// maxPause is the longest process pause, such as suspension or CPU starvation, that the node ignores.
// After a longer pause, the node assumes that it might have missed log entries.
const maxPause = 2 * time.Second

// A freshness decides whether this node is up to date: whether it has applied everything that was in
// the log when the process started, or continued after a pause. During a pause other nodes write to the
// log, and afterwards etcd's watch needs some time to deliver the entries.
type freshness struct {
	pauses  atomic.Uint64 // number of pauses, counted from 1
	resumed chan struct{} // wakes the goroutine of run after a pause

	mu      sync.Mutex
	lastRun time.Time // when the process was last seen running

	// caughtUpSince is the value of pauses before the last time that this node read the whole log, or
	// 0. It belongs to the goroutine of run.
	caughtUpSince uint64
}

func newFreshness() *freshness {
	f := &freshness{resumed: make(chan struct{}, 1), lastRun: time.Now()}
	f.pauses.Store(1)
	return f
}

// pauseEnded reports whether a pause has just ended. Only the first call after a pause returns true.
func (f *freshness) pauseEnded() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	now := time.Now()
	paused := now.Sub(f.lastRun) > maxPause
	f.lastRun = now
	return paused
}

// noticePause publishes that this node may lack entries, if a pause has just ended.
func (e *Engine) noticePause() {
	if !e.freshness.pauseEnded() {
		return
	}
	e.freshness.pauses.Add(1)
	e.publishBehind()
	select {
	case e.freshness.resumed <- struct{}{}:
	default: // the goroutine of run will wake up anyway
	}
}

// watchForPauses calls noticePause often enough to notice every pause, until ctx ends.
func (e *Engine) watchForPauses(ctx context.Context) {
	tick := time.NewTicker(maxPause / 8)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			e.noticePause()
		case <-ctx.Done():
			return
		}
	}
}

func (e *Engine) publishBehind() {
	e.state.Update(func(s nodeState) nodeState {
		s.CaughtUp = false
		return s
	})
}

// markBehind publishes that this node may lack entries. Only the goroutine of run may call it.
func (e *Engine) markBehind() {
	e.freshness.caughtUpSince = 0
	e.publishBehind()
}

// confirmLeadership asks etcd after a pause whether this node still leads. If it does, no other node
// has written to the log. The transaction contains a read so that a majority of etcd's members must
// confirm it. An empty transaction is answered by a single member, which may have been suspended as
// well.
func (l *leader) confirmLeadership(ctx context.Context) error {
	before := l.engine.freshness.pauses.Load()
	if _, err := l.write(ctx, txn{then: []clientv3.Op{clientv3.OpGet(keyLeader)}}); err != nil {
		return fmt.Errorf("%w: %w", errReadAgain, err)
	}
	l.engine.freshness.caughtUpSince = before
	return nil
}
