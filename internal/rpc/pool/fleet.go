package pool

import (
	"context"
	"slices"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/retry"
)

// This file keeps a large fleet of clients from overloading the cluster after a fault.
//
// A fault affects all clients at the same moment, and their lease renewals must then succeed within seconds. Each
// client therefore delays all other work, including probes, reconnects and the Attach calls of idle sessions. The
// delay is a random fraction of Pool.spread, which the client derives from the size of the fleet.
//
// After a late response, the client also assumes for a while that silent nodes are congested rather than dead,
// because replacing their connections would add to the load.
//
// In a small fleet, the spread is zero, and nothing in this file has an effect.

const maxPatience = 1500 * time.Millisecond

// fleetSize estimates the number of distinct clients. It uses the session count or the call count, whichever is
// smaller, because one client can have many sessions or many calls, but rarely both.
func fleetSize(st *coordv1.StatusResponse) int64 {
	return min(st.GetCounts().GetSessions(), st.GetOpenCalls())
}

// LimitPatience caps Pool.patience, so that a session has time to replace a dead link before its lease expires. The
// argument is how much of the lease remains when a renewal becomes overdue.
func (p *Pool) LimitPatience(remaining time.Duration) {
	slack := remaining - unresponsiveAfter - StallTimeout
	p.update(func() { p.maxPatience = min(p.maxPatience, max(slack, 0)) })
}

// turn returns t's delay, which is a random fraction of the spread. The fraction stays the same until t's next
// probe.
func (p *Pool) turn(t *target) time.Duration { return t.jittered(2*p.spread) - p.spread }

// patience returns how long the client waits before probing l when a call on l is overdue. Waiting is reasonable
// because the leader is probably just busy. If the leader has failed, a follower reports the failure. A client
// behind a load balancer cannot rely on that report, so it does not wait.
func (p *Pool) patience(l *Link) time.Duration {
	if !l.exclusive.Load() {
		return 0
	}
	return min(p.spread/2, p.maxPatience)
}

// NoteStrain records that a renewal is overdue. The client then delays its less urgent work further.
func (p *Pool) NoteStrain() { p.update(func() { p.strained = p.now }) }

// LastStrain returns when a renewal was last overdue, or the zero time if that was before r opened.
func (p *Pool) LastStrain(r *Route) time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.strained.After(r.created) {
		return p.strained
	}
	return time.Time{}
}

// Spread returns the period over which the pool delays work that can wait.
func (p *Pool) Spread() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.spread
}

// SetSpread overrides the spread until a node next reports the size of the fleet. It lets a test of a few clients
// stand for one of thousands.
func (p *Pool) SetSpread(d time.Duration) { p.update(func() { p.spread = d }) }

// awaitUse waits until the client uses its route for something other than renewals, or until the route ends. It
// waits no longer than the spread.
func (p *Pool) awaitUse(ctx context.Context) {
	if r := p.HealthyRoute(); r != nil {
		sleep.Until(ctx, r.unused.Done(), r.spread)
	}
}

// isPostponed reports whether the next probe or redial of t must wait for t's random delay (see turn). The delay
// spreads the fleet's handshakes with a restarted node evenly over time. That node's /readyz waits for them.
func (p *Pool) isPostponed(t *target) bool {
	l := t.link
	dropped := l.closed && l.isOverdue() // the network dropped l silently, and perhaps the other links too
	if p.route == nil || p.route.uses(t) || t.due || dropped || l.awaiting || !l.asked.IsZero() || l.isJoining() {
		return false
	}
	if t.unsure && p.route.link == l && p.leads(t) && l.isConnected() && t.rejected.Sub(p.route.created) < electionWait {
		return false // a follower announced the new leader just before that leader was ready to serve
	}
	start := later(l.checked, t.failing)
	if moved := p.route.created; moved.After(p.own.found) {
		start = later(start, moved.Add(p.spread/4)) // sessions attach first
	}
	if p.strained.Sub(t.failing) < 3*p.spread { // restart the delay after an overdue renewal, but not indefinitely
		start = later(start, p.strained)
	}
	served := slices.ContainsFunc(p.targets, func(o *target) bool {
		return o.link.awaiting && p.reachesLeader(o) || p.route.uses(o) && p.canServe(o)
	})
	return served && !p.elapsed(start, p.turn(t))
}

// noteLatency records that l's node has responded to Status. If the response was slow and no other node is serving,
// many clients are probably calling at once. In that case, the pool temporarily stops treating silence as a fault.
func (p *Pool) noteLatency(l *Link) {
	if excess := p.now.Sub(l.waitingSince()) - slowAfter; excess > 0 && p.inOutage() {
		p.congested = later(p.congested, p.now.Add(min(6*excess, 2*connectTimeout)))
	}
}

func (p *Pool) isCongested() bool { return p.spread > 0 && !p.elapsed(p.congested, 0) }

// limitHangBackoff caps d, the delay between attempts to replace a connection whose handshake hangs. A small fleet
// cannot overload a node, so its clients retry at least once per second.
func (p *Pool) limitHangBackoff(d time.Duration) time.Duration {
	return min(d, retry.MaxDelay+2*p.spread)
}

// spareDelay returns how long to wait before dialling another spare link to t. If the previous spare did not help,
// the cause is more likely an overloaded node than a dead connection, so the delay includes part of the spread. That
// reasoning does not apply behind a load balancer.
func (p *Pool) spareDelay(t *target) time.Duration {
	delay := t.jittered(minSpareDelay << min(t.spares, 4))
	if t.link.isOpening() {
		delay = p.limitHangBackoff(delay)
	}
	if !p.isBalanced(t) {
		delay += t.jittered(p.spread)
	}
	return delay
}
