package server

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/apierror"
)

// maxSpread limits how long the node delays a client's move to another node. The delay must fit within the node's
// shutdown deadline. It is also safe for a default lease: when a renewal is due, the lease has more than twice
// maxSpread left.
const maxSpread = 2 * time.Second

// maxLinger limits how long a former leader keeps its connections open. For a client, handling a closed connection is
// about as expensive as moving to another node. The delay lets clients renew their leases with the new leader before
// they have to do that extra work.
const maxLinger = 5500 * time.Millisecond

// A herd counts the long-lived calls that would all return at once after an event such as an election or a shutdown.
// To avoid a thundering herd on the leader, the node spreads its responses to these calls over the time that the
// leader needs to admit their clients.
type herd struct{ size atomic.Int64 }

// spread returns the period over which to spread the responses. It is zero for a small herd.
func (h *herd) spread() time.Duration { return min(admission.TimeToAdmit(h.size.Load()), maxSpread) }

// A leaderNews wakes AwaitLeader calls in waves. Waking thousands of goroutines at once, even briefly, would fill
// the run queue and delay Raft's messages during the election.
type leaderNews struct {
	herd

	mu    sync.Mutex
	waves [64]chan struct{} // nil until a call joins the wave
}

// next returns a channel that is closed by the next call to announce. If an announcement is already in progress,
// that announcement may close the channel first.
func (n *leaderNews) next() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	wave := &n.waves[rand.N(len(n.waves))]
	if *wave == nil {
		*wave = make(chan struct{})
	}
	return *wave
}

// announce wakes all calls that are waiting.
func (n *leaderNews) announce(ctx context.Context) {
	interval := n.spread() / time.Duration(len(n.waves))
	for i := range n.waves {
		n.mu.Lock()
		if n.waves[i] != nil {
			close(n.waves[i])
			n.waves[i] = nil
		}
		n.mu.Unlock()
		sleep.For(ctx, interval)
	}
}

// A handover moves clients to the other nodes when this node shuts down.
type handover struct {
	herd // streams and waiting calls

	gradual atomic.Bool // clients are moved gradually; set before Server.stopping is closed

	// The start and the duration of a gradual handover. Both are set before Server.draining is cancelled.
	began  time.Time
	period time.Duration
}

// joinHandover registers a long-lived call. Before responding, the caller must call the returned function with the
// call's error. During a gradual handover, that function delays a failed call by a random time.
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

// awaitHandover waits until the given fraction of the handover period has passed. It returns immediately unless a
// gradual handover is in progress.
func (s *Server) awaitHandover(ctx context.Context, fraction float64) {
	h := &s.handover
	if !h.gradual.Load() {
		return
	}
	select {
	case <-s.draining.Done():
		sleep.For(ctx, time.Duration(fraction*float64(h.period))-time.Since(h.began))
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
	handedOver := s.handOver(ctx) // Log.Leadership might not reflect the transfer yet
	failpoint.Here(failpoint.StopHandedOver)
	if leadership, _ := s.cfg.Log.Leadership(); leadership.Leading && !handedOver {
		h.period = 0 // no other node can serve until this one has exited
	}
	h.began = time.Now()
	s.beginDrain()
	s.hub.Close(s.leaving)
	s.forward.close(apierror.Stopping())
	if before.Leading {
		s.linger(ctx, before.Term)
	}
}

// linger keeps a former leader running while its clients move to the new leader. It returns early if this node is
// elected again after the given term, because no other node can then serve clients until this one has exited.
func (s *Server) linger(ctx context.Context, term uint64) {
	ctx, cancel := context.WithTimeout(ctx, min(4*s.handover.period, maxLinger))
	defer cancel()
	for ctx.Err() == nil {
		l, changed := s.cfg.Log.Leadership()
		if l.LeaderID == s.cfg.NodeID && l.Term > term {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}
