package client

import (
	"context"
	"sync/atomic"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/pool"
)

// pingDelay is how long a session waits for a response before it tests its stream with a RenewFrame.
const pingDelay = 3500 * time.Millisecond

// A streamRenewer renews a lease on its session's stream. This costs the client and the server about half as much as
// a Renew call, and the saving is significant in a fleet of mostly idle clients. Renewals never wait for a stream: if
// the session has no stream, or its stream is busy, the client calls Renew instead.
type streamRenewer struct {
	ctx     context.Context //nolint:containedctx // cancelled when the stream ends
	session uint64
	monitor *streamMonitor

	busy    atomic.Bool // ops were sent since the last renewal, and might delay the next one
	unsent  atomic.Bool
	pending atomic.Pointer[chan coordv1.Renewal] // receives the outstanding response
}

// reserve prepares a renewal on the route r, and returns the channel that receives the response. It returns nil if
// the stream cannot be used for this renewal.
func (n *streamRenewer) reserve(r *pool.Route, session uint64) <-chan coordv1.Renewal {
	if n == nil || n.monitor.route != r || n.session != session || n.busy.Swap(false) {
		return nil
	}
	return n.request()
}

// request queues a RenewFrame and returns the channel for its response, or nil if one is already outstanding.
func (n *streamRenewer) request() <-chan coordv1.Renewal {
	response := make(chan coordv1.Renewal, 1)
	if !n.pending.CompareAndSwap(nil, &response) {
		return nil
	}
	n.unsent.Store(true)
	return response
}

func (n *streamRenewer) deliver(r coordv1.Renewal) {
	if response := n.pending.Swap(nil); response != nil {
		*response <- r
	}
}

// renewOnStream renews d on its session's stream, and applies the result. It returns false if it has sent nothing.
func (c *conn) renewOnStream(ctx context.Context, r *pool.Route, d dueLease) bool {
	s := d.session
	n := s.renewer.Load()
	response := n.reserve(r, d.lease.Session)
	if response == nil {
		return false
	}
	start := c.clock.now()
	s.expectResponse()
	s.wakeSender()
	select {
	case result := <-response:
		c.latency.observe(start, c.clock.now())
		d.apply(result)
	case <-n.ctx.Done():
		s.renewing.Store(nil)
		s.queueRenewal(s.protocol.RetryRenewal)
	case <-ctx.Done():
	}
	return true
}

// expectResponse checks the session's stream unless it receives something soon; see silence.go. Sessions that share a
// stream share the check.
func (s *session) expectResponse() {
	n := s.renewer.Load()
	if n == nil {
		return
	}
	m := n.monitor
	next := m.responses.Load() + 1
	if m.awaited.Swap(next) == next {
		return
	}
	time.AfterFunc(m.scale(pingDelay), func() {
		defer m.awaited.CompareAndSwap(next, 0)
		if n.ctx.Err() != nil || m.responses.Load() >= next {
			return
		}
		if n.request() != nil {
			s.wakeSender()
			sleep.For(n.ctx, m.scale(pool.StallTimeout))
		}
		s.conn.checkStream(n.ctx, m, next)
	})
}

// checkStream aborts a session stream if a Renew call overtakes its RenewFrame. The leader commits both in the order
// in which they arrive, so this does not happen merely because the leader is slow.
//
// However, a RenewFrame can wait behind a large message in a proxy's buffers, which the client cannot observe. The
// period therefore doubles if streams are aborted repeatedly, so that the message eventually gets through.
func (c *conn) checkStream(ctx context.Context, m *streamMonitor, response uint64) {
	period := m.scale(silencePeriod)
	if last := c.lastAbort.Load(); last != nil && time.Since(last.at) < maxTransferTime {
		period = max(period, min(2*last.period, maxSilencePeriod))
	}
	commits := func(timeout time.Duration) bool {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		_, err := coordv1.NewSessionServiceClient(m.route).Renew(ctx, pingRequest())
		return err == nil
	}
	if m.abortIfDead(ctx, response, period, commits) {
		c.lastAbort.Store(&abortedStream{time.Now(), period})
	}
}

type abortedStream struct {
	at     time.Time
	period time.Duration
}
