package client

import (
	"context"
	"slices"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
)

// A fault affects all clients of a cluster at the same moment, and their renewals have only seconds to get through.
// In a large fleet, a client therefore delays everything else by a random part of pool.spread, which it derives from
// the size of the fleet. This includes probes, reconnects and the attaches of idle sessions. After a late response, the
// client also treats silence as congestion for a while, because new connections would add to the load.
//
// In a small fleet, the spread is zero, and nothing in this file has an effect.

const maxPatience = 1500 * time.Millisecond

// fleetSize estimates the number of separate clients. One client can have many sessions or many calls, but rarely both.
func fleetSize(st *coordv1.StatusResponse) int64 {
	if st.OpenCalls == nil {
		return st.GetCounts().GetSessions()
	}
	return min(st.GetCounts().GetSessions(), st.GetOpenCalls())
}

// limitPatience leaves a session time to replace a dead link before its lease expires. About half of the TTL remains
// when a renewal is overdue.
func (p *pool) limitPatience(cfg *config) {
	slack := cfg.ttl/2 - cfg.endEarly - unresponsiveAfter - stallTimeout
	p.update(func() { p.maxPatience = min(p.maxPatience, max(slack, 0)) })
}

// turn returns a random part of the spread, which is the same until t's next probe.
func (p *pool) turn(t *target) time.Duration { return t.jittered(2*p.spread) - p.spread }

// patience returns how long an overdue call on l goes unchecked. The likely cause is a busy leader, and if it has failed
// instead, a follower reports that. A client behind a load balancer cannot count on that report.
func (p *pool) patience(l *link) time.Duration {
	if !l.exclusive.Load() {
		return 0
	}
	return min(p.spread/2, p.maxPatience)
}

// noteStrain records that a renewal is overdue. Whatever can wait then waits longer.
func (p *pool) noteStrain() { p.update(func() { p.strained = p.now }) }

func (p *pool) lastStrain() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.strained
}

// awaitUse waits until the client uses its route for more than renewals, or the route ends.
func (p *pool) awaitUse(ctx context.Context) {
	if r := p.healthyRoute(); r != nil {
		sleepUntil(ctx, r.unused.Done(), r.spread)
	}
}

// isPostponed reports whether t is probed or redialled only in its turn. A node that has restarted then gets its
// handshakes at an even rate.
func (p *pool) isPostponed(t *target) bool {
	l := t.link
	dropped := l.closed && l.isOverdue() // silently by the network, and perhaps the other links too
	if p.route == nil || p.route.uses(t) || t.due || dropped || l.awaiting || !l.asked.IsZero() || l.isJoining() {
		return false
	}
	if t.unsure && p.route.link == l && p.leads(t) && l.isConnected() && t.rejected.Sub(p.route.created) < electionWait {
		return false // a follower announced the new leader just before it could serve
	}
	served := slices.ContainsFunc(p.targets, func(o *target) bool {
		return o.link.awaiting && p.reachesLeader(o) || p.route.uses(o) && p.canServe(o)
	})
	delaysDials := func(o *target) bool { return !p.elapsed(o.redialled, p.dialGap(o, served)) }
	if !l.isConnected() && slices.ContainsFunc(p.targets, delaysDials) {
		return true
	}
	start := later(l.checked, t.failing)
	if moved := p.route.created; moved.After(p.own.found) {
		start = later(start, moved.Add(p.spread/4)) // sessions attach first
	}
	if p.strained.Sub(t.failing) < 3*p.spread { // unless renewals are always slow
		start = later(start, p.strained)
	}
	return served && !p.elapsed(start, p.turn(t))
}

// dialGap returns how long after dialling t the client dials no other node. In a rolling restart, one node after the
// other then gets its handshakes. If no node serves, the gap is at most a second, because only t might be faulty.
func (p *pool) dialGap(t *target, served bool) time.Duration {
	switch l := t.link; {
	case served && (l.isConnected() || !l.asked.IsZero()):
		return 2 * p.spread
	case !p.inOutage():
		return 0
	}
	return t.jittered(min(t.redialled.Sub(p.outageSince)/2, p.spread, maxRetryDelay))
}

// noteLatency records that l's node has responded to Status. If that was slow and no other node serves, many clients are
// probably calling at once. For a while, silence is then no sign of a fault.
func (p *pool) noteLatency(l *link) {
	if excess := p.now.Sub(l.waitingSince()) - slowAfter; excess > 0 && p.inOutage() {
		p.congested = later(p.congested, p.now.Add(min(6*excess, 2*connectTimeout)))
	}
}

func (p *pool) isCongested() bool { return p.spread > 0 && !p.elapsed(p.congested, 0) }

// limitHangBackoff limits d, the time between attempts to replace a handshake that hangs. A small fleet cannot overload
// a node, so it tries every second.
func (p *pool) limitHangBackoff(d time.Duration) time.Duration {
	return min(d, maxRetryDelay+2*p.spread)
}

// spareDelay returns the backoff between the spare links of t. If one has not helped, an overload is more likely than a
// dead connection, except behind a load balancer.
func (p *pool) spareDelay(t *target) time.Duration {
	delay := t.jittered(minSpareDelay << min(t.spares, 4))
	if t.link.isOpening() {
		delay = p.limitHangBackoff(delay)
	}
	if !p.isBalanced(t) {
		delay += t.jittered(p.spread)
	}
	return delay
}

// waitWhileIdle delays the Attach of a session that only holds locks, until it makes a call or the route ends. Unless
// renewals are slow, it waits for less than a TTL, which is how long the holder of a revoked hold has to release it.
func (s *session) waitWhileIdle(ctx context.Context, via *route) {
	defer via.use()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(via.ctx, cancel)()
	period := min(via.spread, s.cfg.ttl*9/10)
	turn := period - time.Duration(s.instance%uint64(period*3/4+1)) // the first quarter belongs to the busy sessions
	for ctx.Err() == nil {
		end := s.detached.Add(turn)
		if strained := s.conn.pool.lastStrain(); strained.After(via.created) {
			end = end.Add(min(strained.Sub(s.detached), period))
		}
		s.mu.Lock()
		idle := s.protocol.IsIdle()
		s.mu.Unlock()
		if !idle || !time.Now().Before(end) {
			return
		}
		sleepUntil(ctx, s.mayHaveFrame, time.Until(end))
	}
}
