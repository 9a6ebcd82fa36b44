package server

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"coordd.dev/internal/failpoint"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/apierror"
)

// maxSpread limits how long a client is kept from moving to another node. It fits in the node's shutdown deadline,
// and is less than half of the time that a default lease has left when its renewal is due.
const maxSpread = 2 * time.Second

// A herd counts long-lived calls that one event ends together, such as an election or a shutdown. Their clients
// would all turn to the leader at once, so the node spreads its responses over the time that the leader needs for them.
type herd struct{ size atomic.Int64 }

// spread returns that time. It is zero for a small herd.
func (h *herd) spread() time.Duration { return min(admission.TimeToAdmit(h.size.Load()), maxSpread) }

// A handover moves the clients of a node that shuts down to the other nodes.
type handover struct {
	herd // streams and waiting calls

	gradual atomic.Bool // set before Server.stopping is closed

	// These are set before Server.draining is cancelled.
	began  time.Time
	period time.Duration
}

// joinHandover registers a long-lived call. Call leave with its result, before responding.
func (s *Server) joinHandover(ctx context.Context) (leave func(error)) {
	if admission.IsForwarded(ctx) || s.handover.gradual.Load() {
		return func(error) {}
	}
	s.handover.size.Add(1)
	return func(err error) {
		if err != nil {
			s.awaitHandover(ctx, rand.Float64())
		}
		s.handover.size.Add(-1)
	}
}

// awaitHandover waits until the given fraction of a gradual handover has passed, if there is one.
func (s *Server) awaitHandover(ctx context.Context, fraction float64) {
	h := &s.handover
	if !h.gradual.Load() {
		return
	}
	select {
	case <-s.draining.Done():
		sleep(ctx, time.Duration(fraction*float64(h.period))-time.Since(h.began))
	case <-ctx.Done():
	}
}

// handOverClients transfers leadership, and then ends the streams and waiting calls. New calls, including
// renewals, are redirected immediately.
func (s *Server) handOverClients(ctx context.Context) {
	h := &s.handover
	h.period = h.spread()
	h.gradual.Store(h.period > 0)
	close(s.stopping)
	before, _ := s.cfg.Log.Leadership()
	s.handOver(ctx)
	failpoint.Here(failpoint.StopHandedOver)
	if leadership, _ := s.cfg.Log.Leadership(); leadership.Leading {
		h.period = 0 // no other node can serve until this one has exited
	}
	h.began = time.Now()
	s.beginDrain()
	s.hub.Close(s.leaving)
	s.forward.close(apierror.Stopping())
	if before.Leading { // if its connection were closed now, a client would redial for its next renewal
		sleep(ctx, 2*h.period)
	}
}

// sleep waits for d, or until ctx is cancelled.
func sleep(ctx context.Context, d time.Duration) {
	if d <= 0 {
		return
	}
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
