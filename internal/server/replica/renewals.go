package replica

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/failpoint"
	"coordd.dev/raftstore"
)

const (
	// MaxLeases is how many sessions one call can renew, and about how many one command renews.
	MaxLeases = 10_000

	// A renewal waits for others at most for its TTL divided by renewalDelayShare, and never longer
	// than MaxRenewalDelay.
	renewalDelayShare = 20
	MaxRenewalDelay   = 100 * time.Millisecond
)

// RenewalDelay returns how long the renewal of a session with this TTL may wait for others (rule
// A3).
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
	batch *renewalBatch // nil if no renewal waits
}

// A renewalBatch becomes one command. Its results are valid once done is closed.
type renewalBatch struct {
	sessions []core.SessionID
	due      time.Time
	timer    *time.Timer
	done     chan struct{}
	results  []machine.Renewal
	err      error
}

// Renew returns the result for each id, once the renewal is applied. The renewal waits for others,
// at most for delay.
func (r *Renewals) Renew(ctx context.Context, ids []core.SessionID, delay time.Duration) ([]machine.Renewal, error) {
	b, first := r.join(ids, delay)
	select {
	case <-b.done:
	case <-ctx.Done():
		return nil, fmt.Errorf("renew: %w: %w", raftstore.ErrUnknown, context.Cause(ctx))
	}
	if b.err != nil {
		return nil, b.err
	}
	return b.results[first : first+len(ids)], nil
}

// join appends ids to the current batch. It returns the batch and the position of the first id.
func (r *Renewals) join(ids []core.SessionID, delay time.Duration) (*renewalBatch, int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	due := time.Now().Add(delay)
	b := r.batch
	switch {
	case b == nil:
		b = &renewalBatch{due: due, done: make(chan struct{})}
		b.timer = time.AfterFunc(delay, func() { r.submit(b) })
		r.batch = b
		r.hasBatch.Store(true)
	case due.Before(b.due):
		b.due = due
		b.timer.Reset(delay)
	}
	first := len(b.sessions)
	b.sessions = append(b.sessions, ids...)
	if len(b.sessions) >= MaxLeases {
		b.timer.Reset(0)
	}
	return b, first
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
		r.submit(b)
	}
}

// submit proposes a batch, unless another goroutine has done so.
func (r *Renewals) submit(b *renewalBatch) {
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
		b.results, _ = result.([]machine.Renewal)
		b.err = err
		if err == nil && len(b.results) != len(b.sessions) {
			b.err = fmt.Errorf("renew: got %d results for %d sessions", len(b.results), len(b.sessions))
		}
		failpoint.Here(failpoint.RenewalsUnanswered)
		close(b.done)
	})
}
