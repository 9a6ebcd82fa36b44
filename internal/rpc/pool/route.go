package pool

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/rpc/rpcerror"
)

// electionWait is how long the client waits for a new leader after losing contact with the old one. Only after this
// wait does the client report an error, or assume that the followers can still reach the old leader.
const electionWait = 300 * time.Millisecond

// A Route represents the period during which one link carries the client's calls to the leader. If the client
// cannot reach the leader directly, the link leads to a follower, which forwards the calls. A route is a
// [grpc.ClientConnInterface].
type Route struct {
	link    *Link
	target  *target
	leads   bool // the link's node is the leader
	term    uint64
	created time.Time
	spread  time.Duration // see Pool.spread

	ctx context.Context //nolint:containedctx // cancelled, with Pool.mu held, when the route ends
	end context.CancelFunc

	unused context.Context //nolint:containedctx // like ctx, but also cancelled by the first stream or call other than a renewal
	use    context.CancelFunc
}

// Invoke implements [grpc.ClientConnInterface].
func (r *Route) Invoke(ctx context.Context, method string, req, reply any, opts ...grpc.CallOption) error {
	return r.link.Invoke(ctx, method, req, reply, opts...)
}

// NewStream implements [grpc.ClientConnInterface]. To end the stream with the route, pass a context from Bind.
func (r *Route) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return r.link.NewStream(ctx, desc, method, opts...)
}

// Link returns the link that carries r's calls.
func (r *Route) Link() *Link { return r.link }

// Leads reports whether r's node was the leader when r opened.
func (r *Route) Leads() bool { return r.leads }

// Spread returns the pool's spread at the time when r opened.
func (r *Route) Spread() time.Duration { return r.spread }

// Context returns a context that is cancelled when r ends.
func (r *Route) Context() context.Context { return r.ctx }

// Use records that the client needs r for more than renewals, so the pool no longer delays its long polls.
func (r *Route) Use() { r.use() }

// IsOpen reports whether r is not nil and has not ended.
func (r *Route) IsOpen() bool { return r != nil && r.ctx.Err() == nil }

func (r *Route) isDirect() bool      { return r.IsOpen() && r.leads }
func (r *Route) uses(t *target) bool { return r.IsOpen() && r.link == t.link }

// Bind calls Use, and returns a context that is also cancelled when the route ends.
func (r *Route) Bind(ctx context.Context) (context.Context, context.CancelFunc) {
	r.use()
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(r.ctx, cancel)
	return ctx, func() { stop(); cancel() }
}

// trackLeader finds the newest leader that any node reports.
func (p *Pool) trackLeader() {
	var newest leadership
	for _, t := range p.targets {
		if l := t.link.leader; p.isUsable(t) && l.known && (!newest.known || l.term > newest.term) {
			newest = l
		}
	}
	for _, t := range p.targets {
		elected := newest.term > p.leader.term && (t.addr == newest.addr || t.advertised == newest.addr)
		if elected && (t.unsure || !t.link.isConnected()) {
			t.due, t.unsure = true, !errors.Is(t.link.err, errSilentEndpoint)
		}
	}
	p.leader = newest
}

// isUsable reports whether t's link leads to a node of the client's cluster that might serve calls.
func (p *Pool) isUsable(t *target) bool {
	// An overloaded node, or one that is fetching the key for a token, is still better than none.
	r, _ := errors.AsType[*rpcerror.CallError](t.link.err)
	busy := r != nil && (r.Reason == coordv1.Reason_REASON_OVERLOADED || r.Reason == coordv1.Reason_REASON_LIMIT)
	return p.isOwn(t) && (t.link.err == nil || busy) && !p.silentFor(t.link, unresponsiveAfter)
}

// leads reports whether t's node is the newest leader. In a large fleet, leads also accepts a follower's report,
// which might arrive before the leader's own. In a small fleet it does not, because a missing report from the
// leader more likely means that t's link is dead.
func (p *Pool) leads(t *target) bool {
	if l := t.link.leader; l.term >= p.leader.term {
		return l.self
	}
	return p.spread > 0 && t.advertised != "" && t.advertised == p.leader.addr && t.link.status.GetTerm() < p.leader.term
}

// reachesLeader reports whether t's node is the newest leader or follows it.
func (p *Pool) reachesLeader(t *target) bool {
	return p.isUsable(t) && (p.leads(t) || t.link.leader.known && t.link.leader.term >= p.leader.term)
}

// canServe reports whether t is fit for a new route.
func (p *Pool) canServe(t *target) bool {
	l := t.link
	identified := l.status.GetClusterId() != "" || p.own.ID != "" && !l.leader.self
	return p.reachesLeader(t) && identified && !t.unsure && l.err == nil && !p.silentFor(l, slowAfter)
}

func (p *Pool) isAnyServing() bool { return slices.ContainsFunc(p.targets, p.canServe) }

// ranked returns the usable targets, best first. Targets that reject calls take turns.
func (p *Pool) ranked() []*target {
	rank := func(t *target) int {
		serves := p.canServe(t)
		return slices.Index([]bool{serves && p.leads(t), serves, !p.silentFor(t.link, slowAfter) && !p.isPostponed(t), true}, true)
	}
	usable := slices.DeleteFunc(slices.Clone(p.targets), func(t *target) bool { return !p.isUsable(t) })
	slices.SortFunc(usable, func(a, b *target) int {
		return cmp.Or(rank(a)-rank(b), a.rejected.Compare(b.rejected), cmp.Compare(a.jitter, b.jitter))
	})
	return usable
}

// checkRoute ends the route if it no longer reaches the leader, or if there is a better one. Sessions
// stay with a leader that is merely slow, because moving them would give it more work.
func (p *Pool) checkRoute() {
	if r := p.route; r.IsOpen() {
		t := r.target
		better := func(other *target) bool {
			return other != t && p.canServe(other) && (t.link.err != nil || !r.leads && (p.leads(other) && !p.leads(t) || !p.canServe(t)))
		}
		if !r.uses(t) || t.unsure || !p.reachesLeader(t) || r.term < p.leader.term || slices.ContainsFunc(p.targets, better) {
			r.end()
			p.noteFailure(t, r.created)
			p.search = newSearch()
		}
	}
	switch healthy := p.route.IsOpen() && p.canServe(p.route.target); {
	case healthy && p.inOutage():
		p.healthySince = p.now
	case !healthy && !p.inOutage():
		if p.now.Sub(p.healthySince) >= stableAfter || p.healthySince.Equal(p.own.found) {
			p.outageSince = p.now
			for _, t := range p.targets {
				t.spares = 0
			}
		}
		p.healthySince = time.Time{}
	}
}

// chooseRoute opens a route if there is none. It falls back to a follower, or reports an error, only after every
// target has responded, failed or become slow.
func (p *Pool) chooseRoute() {
	if p.route.IsOpen() {
		return
	}
	var best *target
	ranked := p.ranked()
	if len(ranked) > 0 && p.canServe(ranked[0]) {
		best = ranked[0]
	}
	if best == nil || !p.leads(best) {
		pending := slices.ContainsFunc(p.targets, func(t *target) bool {
			founding := t.link.leader.self && t.link.status.GetClusterId() == "" && !p.elapsed(t.failing, stableAfter)
			return founding || p.isBeingReplaced(t) || t.unsure && !p.silentFor(t.link, slowAfter) && !p.isPostponed(t)
		})
		electing := len(ranked) > 0 && p.route != nil && p.route.leads && p.leader.term <= p.route.term
		if pending || electing && !p.elapsed(p.outageSince, electionWait) {
			return
		}
	}
	switch {
	case best == nil:
		p.failSearch()
	case p.route != nil || p.compareEndpoints(best):
		p.openRoute(best)
	}
}

func (p *Pool) openRoute(t *target) {
	if p.route == nil {
		p.own.found = p.now
	}
	r := &Route{link: t.link, target: t, leads: p.leads(t), term: p.leader.term, created: p.now, spread: p.spread}
	r.ctx, r.end = context.WithCancel(p.running)
	r.unused, r.use = context.WithCancel(r.ctx)
	p.route, p.healthySince, p.own.successor, p.own.replaced = r, p.now, endpoint.Cluster{}, time.Time{}
	p.setCluster(endpoint.ClusterOf(t.link.status).Or(p.own.Cluster)) // the node might not know its cluster ID yet
	p.conclude(r, nil)
	close(p.found)
	p.found = make(chan struct{})
	p.updateTargets()
	p.wg.Go(func() { p.cfg.Logger.Debug("connected to the cluster", "node", t.addr, "leading", r.leads) }) // see warnOnce
}

// CallFailed records that a call on l has failed. The route r is the one that the call used, or nil.
// If the node cannot serve, r ends, so that all of its sessions and watches move together.
func (p *Pool) CallFailed(l *Link, r *Route, e *rpcerror.CallError) {
	p.update(func() {
		if isLinkFault(e) {
			p.setMembers(slices.Concat([]string{e.Metadata[metaLeader]}, strings.Split(e.Metadata[metaNodes], ","), p.members)) // the node may not know all members
		}
		for _, t := range p.targets {
			switch {
			case t.link != l:
			case isStreamFault(e), isAboutCredentials(e):
				t.due = true
			case isLinkFault(e) && (r == nil || r.IsOpen()):
				t.rejected, t.unsure = p.now, t.unsure || r != nil
			}
		}
	})
}
