package pool

import (
	"context"
	"math/rand/v2"
	"net"
	"slices"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/rpc/retry"
)

const (
	// membersInterval is how often the client refreshes the member list. Nodes are replaced one at a
	// time, and each replacement takes longer than this interval. The client therefore learns the new
	// addresses before all of the old ones stop working.
	membersInterval = 30 * time.Second

	// probeInterval is how long a connection with open streams can be idle before it is checked.
	probeInterval = 10 * time.Second

	// doubtTimeout is how long the client waits for a response on a connection that a load balancer or NAT gateway
	// might have dropped. That can happen, for example, while the process is frozen on a serverless platform.
	doubtTimeout = 100 * time.Millisecond

	// minSpareDelay is the initial backoff between spare links. It doubles up to four times.
	minSpareDelay = 250 * time.Millisecond
)

// A target is an address to which the pool keeps a link. It is guarded by Pool.mu.
type target struct {
	addr       string
	endpoint   bool                    // configured rather than discovered
	last       *coordv1.StatusResponse // from the node that last responded, or nil
	advertised string                  // the node's client address, if the node is a member and the address is unique

	link      *Link     // never nil; a closed link remains until it is redialled
	due       bool      // probe or redial without backoff
	unsure    bool      // the link's information is stale, so the leader search waits for the next probe
	failing   time.Time // start of the current series of failures
	rejected  time.Time // when a call last failed here
	redialled time.Time // when a lost connection was last replaced, or a spare was dialled
	jitter    float64   // from 0.5 to 1; drawn for each probe

	spare  *Link // a second connection that might replace link, or nil
	spares int   // number of spare links in the current outage
}

func (p *Pool) addTarget(addr string, endpoint bool) {
	t := &target{addr: addr, endpoint: endpoint, unsure: true, failing: p.now}
	t.link = p.connect(t)
	p.targets = append(p.targets, t)
}

// connect opens a link to t and begins to probe it.
func (p *Pool) connect(t *target) *Link {
	cfg := p.cfg
	cfg.Dial = p.dialHedged
	l := newLink(cfg, t.addr)
	l.cluster, l.connected = &p.header, func() { p.update(func() {}) }
	p.startProbe(t, l)
	return l
}

// noteFailure records that a link or call to t has failed after working since the given time. If it worked for at
// least stableAfter, a new series of failures begins, which resets the backoff.
func (p *Pool) noteFailure(t *target, workedSince time.Time) {
	if p.now.Sub(workedSince) >= stableAfter {
		t.failing = p.now
	}
}

// maintain redials or probes t when that is due.
func (p *Pool) maintain(t *target) {
	switch l := t.link; {
	case !l.asked.IsZero(), !t.due && !p.isProbeDue(t), p.isPostponed(t):
	case l.closed:
		t.link, t.redialled = p.connect(t), p.now
		t.link.err = l.err
	default:
		if !l.isConnected() {
			t.redialled = p.now
		}
		// A small fleet cannot overload the followers, so their silence is a sign of dead connections.
		l.doubtful = l.doubtful || p.spread == 0 && l.awaiting && p.isNewsOverdue(l)
		p.startProbe(t, l)
	}
	t.due = false
	if t.spare == nil && p.needsSpare(t) && p.elapsed(t.redialled, p.spareDelay(t)) {
		t.spare, t.redialled = p.connect(t), p.now
		t.spares++
	}
}

func (p *Pool) isProbeDue(t *target) bool {
	l, failing := t.link, t.failing
	if p.inOutage() {
		failing = later(failing, p.outageSince)
	}
	// Each delay is proportional to how long the failure has lasted, which results in exponential backoff.
	backoff := func(least, most time.Duration) time.Duration {
		return t.jittered(min(max(least, l.checked.Sub(failing)/2), most))
	}
	switch routed := p.route.uses(t) && l.err == nil; {
	case l.isOverdue() && l.overdue.After(l.checked) && p.elapsed(l.overdue, p.patience(l)), l.awaiting && p.isNewsOverdue(l):
		return true
	case routed && l.checked.Before(p.route.created) && p.route.created.After(p.own.found):
		// A new leader is busy at first, so wait before asking it for the member list.
		return p.elapsed(p.route.created, t.jittered(probeInterval+p.spread))
	case routed:
		return p.elapsed(l.checked, membersInterval) || p.elapsed(l.activity.last(), probeInterval)
	case l.awaiting && !t.unsure: // the node reports a new leader without being probed, unless the connection is dead
		return p.inOutage() && p.elapsed(later(l.checked, p.outageSince), backoff(slowAfter, unresponsiveAfter)+2*p.patience(l))
	case !p.inOutage() && l.isJoining() && p.isOwn(t):
		return p.elapsed(l.checked, backoff(retry.MaxElectionDelay+p.patience(l), probeInterval))
	case !p.inOutage():
		return p.elapsed(l.checked, backoff(stableAfter, probeInterval))
	case l.closed && p.leader.known: // if this node is elected, the other nodes will report it
		return p.elapsed(l.checked, backoff(retry.MaxDelay/2, retry.MaxDelay))
	}
	return p.elapsed(l.checked, backoff(4*retry.MinDelay, retry.MaxDelay))
}

// isNewsOverdue reports whether the follower at l should have reported a new leader by now. This is the case if the
// leader has been silent or gone for longer than an election takes, and the follower has also been silent for all of
// that time.
func (p *Pool) isNewsOverdue(l *Link) bool {
	if r := p.route; r.isDirect() {
		return l.activity.last().Before(r.link.asked) && p.silentFor(r.link, electionWait+p.patience(l))
	}
	return l.activity.last().Before(p.outageSince) && p.elapsed(p.outageSince, electionWait+2*p.patience(l))
}

func (t *target) jittered(d time.Duration) time.Duration { return time.Duration(t.jitter * float64(d)) }

func newJitter() float64 { return (1 + rand.Float64()) / 2 }

// needsSpare reports whether a second connection to t might work where its link does not.
func (p *Pool) needsSpare(t *target) bool {
	l := t.link
	switch accepted := l.accepted.Load(); {
	case l.closed, accepted == nil:
		return false
	case p.isForgotten(l):
		return true
	case !p.inOutage() && p.route.leads:
		return false
	case !p.isBalanced(t) && l.isOpening():
		return p.isHandshakeOverdue(t)
	case !p.isBalanced(t): // another handshake would only lengthen the queue of a busy node
		works := func(o *target) bool { return p.reachesLeader(o) && o.link.activity.last().After(l.asked) }
		limit := unresponsiveAfter
		// Followers are less busy, so they get a shorter timeout. The lease is too short to allow the full timeout
		// for both the leader and the followers.
		if !p.leads(t) {
			limit = slowAfter
		}
		return p.silentFor(l, limit) && !slices.ContainsFunc(p.targets, works)
	case !p.inOutage(), p.isAnyServing():
		return false
	case !l.asked.IsZero():
		return p.silentFor(l, slowAfter) && p.elapsed(accepted.at, slowAfter)
	}
	return p.elapsed(p.outageSince, slowAfter) // most elections are over by then
}

// isHandshakeOverdue reports whether the client has waited long enough for the first response on t's link. A proxy might
// never serve a connection that it has accepted. A busy node looks the same, so the client tries one spare at a time.
func (p *Pool) isHandshakeOverdue(t *target) bool {
	wait := slowAfter + t.jittered(2*p.spread)
	if p.route == nil { // there is no lease to lose, and the size of the fleet is unknown
		wait = t.jittered(DialTimeout - slowAfter)
	}
	hasSpare := func(o *target) bool { return o.spare != nil }
	return !p.isAnyServing() && !slices.ContainsFunc(p.targets, hasSpare) && p.silentFor(t.link, slowAfter) && p.elapsed(t.link.waitingSince(), wait)
}

// isSpareOverdue reports whether t's spare should make way for another attempt.
func (p *Pool) isSpareOverdue(t *target) bool {
	accepted := t.spare.accepted.Load()
	switch {
	case accepted == nil:
		return false
	case t.link.isOpening() && p.route != nil: // if handshakes are merely slow, the link itself completes first
		wait := max(slowAfter, p.limitHangBackoff(accepted.at.Sub(t.link.waitingSince())/3))
		return p.elapsed(later(accepted.at, t.spare.activity.last()), wait)
	}
	return p.isBalanced(t) && p.elapsed(accepted.at, slowAfter<<min(max(0, t.spares-1), 3))
}

// isBalanced reports whether another connection to t might reach a node that the client cannot reach
// otherwise, as with a load balancer.
func (p *Pool) isBalanced(t *target) bool {
	switch {
	case t.link.moved, !p.own.Matches(endpoint.ClusterOf(t.last)):
		return true
	case t.last == nil: // a list of three or more endpoints presumably names individual nodes
		return t.endpoint && len(p.cfg.Endpoints) < 3
	case t.advertised == t.addr:
		return false
	}
	unreached := func(m *coordv1.Member) bool {
		return !slices.ContainsFunc(p.targets, func(o *target) bool { return o.last.GetNodeId() == m.GetId() && (o.endpoint || p.responds(o)) })
	}
	members := t.last.GetMembers()
	return len(members) == 0 || slices.ContainsFunc(members, unreached)
}

// isBeingReplaced reports whether t's link is unresponsive, and its first spare might respond at any moment.
func (p *Pool) isBeingReplaced(t *target) bool {
	if !p.silentFor(t.link, unresponsiveAfter) {
		return false
	}
	return t.spares == 0 && p.needsSpare(t) || t.spares == 1 && t.spare != nil && !p.silentFor(t.spare, slowAfter)
}

func (p *Pool) isForgotten(l *Link) bool {
	return l.doubtful && p.silentFor(l, doubtTimeout)
}

// resolveSpare closes either t's link or its spare, as soon as it is clear which is better.
func (p *Pool) resolveSpare(t *target) {
	old, spare := t.link, t.spare
	if spare == nil {
		return
	}
	silent := p.silentFor(old, slowAfter) || p.isForgotten(old)
	useless := p.isBalanced(t) && (p.inOutage() && !p.canServe(t) || p.now.Sub(t.rejected) < stableAfter)
	switch {
	case spare.closed:
	case old.closed, spare.status != nil && (silent || useless && (spare.leader.known || old.err != nil)):
		t.link, spare = spare, old
		p.identify(t)
	case !silent && !useless, spare.asked.IsZero():
	case !p.isSpareOverdue(t):
		return // keep waiting
	}
	p.discard(spare)
	t.spare = nil
}

// dialHedged connects to addr. An unreachable node is indistinguishable from a slow DNS lookup, so the first attempt
// continues until ctx is done. During an outage, dialHedged also makes short attempts in parallel. Once the network
// recovers, a new attempt succeeds sooner than the first one, whose TCP retransmissions have backed off.
func (p *Pool) dialHedged(ctx context.Context, addr string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var hedged net.Conn
	done := make(chan struct{})
	hedge := time.AfterFunc(slowAfter, func() {
		defer close(done)
		for ctx.Err() == nil {
			attempt, stop := context.WithTimeout(ctx, slowAfter)
			if p.HealthyRoute() == nil {
				if conn, err := p.cfg.Dial(attempt, addr); err == nil {
					hedged = conn
					cancel()
				}
			}
			<-attempt.Done()
			stop()
		}
	})
	conn, err := p.cfg.Dial(ctx, addr)
	if cancel(); !hedge.Stop() {
		<-done
	}
	if hedged == nil {
		return conn, err
	}
	if err == nil {
		_ = conn.Close() // nothing was sent
	}
	return hedged, nil
}

// hasMoved reports whether l's host name no longer resolves to the address that l is connected to. The
// pool then redials, because a node without a leader might otherwise keep its clients from its replacement forever.
func (p *Pool) hasMoved(ctx context.Context, l *Link) bool {
	ctx, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	addrs, accepted := p.resolve(ctx, l.addr), l.accepted.Load()
	return len(addrs) > 0 && accepted != nil && !slices.Contains(addrs, accepted.remote)
}
