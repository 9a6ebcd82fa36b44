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

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
)

// revokeTimeout is the timeout for revoking the lease. Revoking it lets another node take over sooner.
const revokeTimeout = time.Second

// errLease means that this node's lease may have expired.
var errLease = errors.New("the lease could not be renewed in time")

// runWithLease acquires a lease and acts as a follower or leader until the lease is lost, a request
// fails, or ctx is cancelled.
func (e *Engine) runWithLease(ctx context.Context) error {
	var asked time.Time
	var lease *clientv3.LeaseGrantResponse
	err := e.retry(ctx, func(ctx context.Context) (err error) {
		asked = time.Now()
		lease, err = e.cfg.Client.Grant(ctx, int64(e.cfg.TTL/time.Second))
		return err
	})
	if e.replaying() {
		close(e.replayed)
	}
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

// renew keeps renewing a lease until ctx is cancelled or the lease may have expired, and returns the reason for
// stopping. It measures the TTL from the time each request was sent, so that this node gives up the lease before etcd
// expires it. Renewals may overlap, so that a slow etcd or a hung request does not make the node lose its lease.
// After renew returns, the caller must cancel ctx and wait for the remaining attempts.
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

// forgetLeader publishes that this node knows no leader. Otherwise, a node that has lost contact with
// etcd would keep directing clients to a former leader.
func (e *Engine) forgetLeader() {
	e.freshness.caughtUpSince = 0
	e.state.Update(func(s nodeState) nodeState {
		s.State = raftstore.State{Term: s.Term}
		return s
	})
}

// revokeLease revokes a lease, which makes etcd delete this node's "leader" and "member/ID" keys.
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

// A freshness tracks whether this node is caught up, meaning that it has applied everything that was in
// the log when the process started or last resumed from a pause. Other nodes keep writing during a
// pause, and etcd's watch needs some time afterwards to deliver their entries.
type freshness struct {
	pauses  atomic.Uint64 // the number of pauses plus one, because 0 is reserved in caughtUpSince
	resumed chan struct{} // wakes the run goroutine after a pause

	mu      sync.Mutex
	lastRun time.Time // when the process was last seen running

	// caughtUpSince is the value that the pauses counter had just before this node last read the whole log. It is 0
	// if the node is marked as behind. It is owned by the run goroutine.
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

// noticePause marks this node as not caught up if a pause has just ended.
func (e *Engine) noticePause() {
	if !e.freshness.pauseEnded() {
		return
	}
	e.freshness.pauses.Add(1)
	e.publishBehind()
	select {
	case e.freshness.resumed <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// watchForPauses calls noticePause often enough to notice every pause, until ctx is cancelled.
func (e *Engine) watchForPauses(ctx context.Context) {
	for sleep.For(ctx, maxPause/8) {
		e.noticePause()
	}
}

func (e *Engine) publishBehind() {
	e.state.Update(func(s nodeState) nodeState {
		s.CaughtUp = false
		return s
	})
}

// markBehind marks this node as not caught up. Only the run goroutine may call it.
func (e *Engine) markBehind() {
	e.freshness.caughtUpSince = 0
	e.publishBehind()
}

// confirmLeadership asks etcd whether this node is still the leader after a process pause. If so, no other node has
// written to the log. The transaction includes a read, which forces etcd to consult a majority of its members. An
// empty transaction would be served by a single member, which might have been suspended too.
func (l *leader) confirmLeadership(ctx context.Context) error {
	before := l.engine.freshness.pauses.Load()
	if _, err := l.write(ctx, txn{then: []clientv3.Op{clientv3.OpGet(keyLeader)}}); err != nil {
		return fmt.Errorf("%w: %w", errReadAgain, err)
	}
	l.engine.freshness.caughtUpSince = before
	return nil
}
