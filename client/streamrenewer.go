package client

import (
	"context"
	"sync/atomic"

	coordv1 "coordd.dev/api/coord/v1"
)

// A streamRenewer renews a lease on its session's stream. This costs the client and the server about half as much as
// a Renew call, and the saving is significant in a fleet of mostly idle clients. Renewals never wait for a stream: if
// the session has no stream, or its stream is busy, the client calls Renew instead.
type streamRenewer struct {
	session uint64
	route   *route
	ended   chan struct{} // closed when the stream ends

	busy    atomic.Bool // ops were sent since the last renewal, and might delay the next one
	unsent  atomic.Bool
	pending atomic.Pointer[chan coordv1.Renewal] // receives the outstanding response
}

// reserve prepares a renewal on the route r, and returns the channel that receives the response. It returns nil if
// the stream cannot be used for this renewal.
func (n *streamRenewer) reserve(r *route, session uint64) <-chan coordv1.Renewal {
	if n == nil || n.route != r || n.session != session || n.busy.Swap(false) {
		return nil
	}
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
func (c *conn) renewOnStream(ctx context.Context, r *route, d dueLease) bool {
	s := d.session
	n := s.renewer.Load()
	response := n.reserve(r, d.lease.Session)
	if response == nil {
		return false
	}
	start := c.clock.now()
	s.wakeSender()
	select {
	case result := <-response:
		c.latency.observe(start, c.clock.now())
		d.apply(result)
	case <-n.ended:
		s.renewing.Store(nil)
		s.queueRenewal(s.protocol.RetryRenewal)
	case <-ctx.Done():
	}
	return true
}
