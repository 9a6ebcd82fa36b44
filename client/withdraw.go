package client

import (
	"context"
	"slices"
	"time"

	"coordd.dev/internal/rpc/retry"
)

// A program that stops must withdraw its receives and requeue its jobs. Otherwise the cluster delivers elements to it
// until the lease expires, and counts them as failed attempts. Both Work and Close therefore wait for a new leader if
// necessary. The end of the lease also ends the wait for a receive.

// withdrawTimeout limits that wait if the lease is long. It covers a failover with an election timeout of a few seconds.
const withdrawTimeout = 10 * time.Second

// isReceiving reports whether the cluster might still have a receive or a job of this session. The caller must hold
// s.mu.
func (s *session) isReceiving() bool {
	for _, c := range s.calls {
		if c.hold != nil && c.hold.batch != nil || slices.ContainsFunc(c.requests, (*acquireRequest).receives) {
			return true
		}
	}
	return false
}

// awaitWithdrawal waits until the cluster has ended all the calls that open counts, or ctx is done.
func (s *session) awaitWithdrawal(ctx context.Context, open *counter) {
	s.mu.Lock()
	pending, lease := open.n > 0, s.lease
	s.mu.Unlock()
	if pending {
		s.warnUnlessWithdrawn(s.awaitZero(ctx, open), lease)
	}
}

// warnUnlessWithdrawn logs a warning unless the calls have ended while their lease was valid. After that, the client
// ends them without a response from the cluster.
func (s *session) warnUnlessWithdrawn(ended bool, l *lease) {
	if !ended || !l.validAt(s.clock.now()) {
		s.cfg.network.Logger.Warn("a job may be delayed until the lease expires, and lose an attempt", "err", retry.ErrNotWithdrawn)
	}
}
