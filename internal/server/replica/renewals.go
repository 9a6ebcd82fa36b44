package replica

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/raftstore"
)

const (
	// MaxLeases is the maximum number of sessions that one call can renew. It is also the approximate
	// limit for one command.
	MaxLeases = 10_000

	// A renewal is delayed so that it can be batched with others. The delay is at most its TTL divided by
	// renewalDelayShare, and never exceeds MaxRenewalDelay.
	renewalDelayShare = 20
	MaxRenewalDelay   = 100 * time.Millisecond
)

// RenewalDelay returns how long a renewal may be delayed for batching, given the session's TTL (rule A3).
func RenewalDelay(ttl time.Duration) time.Duration {
	return min(ttl/renewalDelayShare, MaxRenewalDelay)
}

// NewRenewals returns a Renewals that proposes to log.
func NewRenewals(log *raftstore.Log) *Renewals { return &Renewals{log: log} }

// Renewals combines the renewals of many calls into one command, so that thousands of sessions need
// few log entries.
type Renewals struct {
	log *raftstore.Log

	hasBatch atomic.Bool // lets Flush return without the mutex if there is no batch

	mu    sync.Mutex
	batch *renewalBatch // nil if no renewal is pending
}

// A renewalBatch collects the renewals for one command.
type renewalBatch struct {
	sessions []core.SessionID
	callers  []renewalCaller // in the order of their sessions
	due      time.Time
	timer    *time.Timer
}

type renewalCaller struct {
	sessions int
	done     func([]machine.Renewal, error)
}

// Renew is like Submit, but waits for the results.
func (r *Renewals) Renew(ctx context.Context, ids []core.SessionID, delay time.Duration) ([]machine.Renewal, error) {
	var results []machine.Renewal
	done := make(chan error, 1)
	r.Submit(ids, delay, func(applied []machine.Renewal, err error) {
		results = applied
		done <- err
	})
	select {
	case err := <-done:
		return results, err
	case <-ctx.Done():
		return nil, fmt.Errorf("renew: %w: %w", raftstore.ErrUnknown, context.Cause(ctx))
	}
}

// Submit proposes a renewal after waiting up to delay to batch it with others. Once the renewal is
// applied, it calls done with the result for each id. done must not block.
func (r *Renewals) Submit(ids []core.SessionID, delay time.Duration, done func([]machine.Renewal, error)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	due := time.Now().Add(delay)
	b := r.batch
	switch {
	case b == nil:
		b = &renewalBatch{due: due}
		b.timer = time.AfterFunc(delay, func() { r.propose(b) })
		r.batch = b
		r.hasBatch.Store(true)
	case due.Before(b.due):
		b.due = due
		b.timer.Reset(delay)
	}
	b.sessions = append(b.sessions, ids...)
	b.callers = append(b.callers, renewalCaller{len(ids), done})
	if len(b.sessions) >= MaxLeases {
		b.timer.Reset(0)
	}
}

// Flush proposes the current batch of renewals immediately. Call it before proposing another command,
// so that the batch and the command can share a log entry.
func (r *Renewals) Flush() {
	if !r.hasBatch.Load() {
		return
	}
	r.mu.Lock()
	b := r.batch
	r.mu.Unlock()
	if b != nil {
		r.propose(b)
	}
}

// propose proposes a batch, unless another goroutine has done so.
func (r *Renewals) propose(b *renewalBatch) {
	r.mu.Lock()
	if r.batch != b {
		r.mu.Unlock()
		return
	}
	r.batch = nil
	r.hasBatch.Store(false)
	r.mu.Unlock()
	b.timer.Stop()
	failpoint.Here(failpoint.RenewalsGathered)
	data := machine.AppendCommand(nil, &machine.Renew{Sessions: b.sessions})
	r.log.Submit(data, 0, raftstore.Ahead, func(_ uint64, result any, err error) {
		results, _ := result.([]machine.Renewal)
		if err == nil && len(results) != len(b.sessions) {
			err = fmt.Errorf("renew: got %d results for %d sessions", len(results), len(b.sessions))
		}
		failpoint.Here(failpoint.RenewalsUnanswered)
		for _, c := range b.callers {
			if err != nil {
				c.done(nil, err)
				continue
			}
			c.done(results[:c.sessions], nil)
			results = results[c.sessions:]
		}
	})
}
