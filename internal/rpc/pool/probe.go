package pool

import (
	"context"
	"slices"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/rpc/retry"
	"coordd.dev/internal/rpc/rpcerror"
)

// awaitLeaderTimeout is slightly longer than the server's AwaitLeader timeout.
const awaitLeaderTimeout = 33 * time.Second

// A linkState is what the pool knows about a link and its node. It is guarded by Pool.mu.
type linkState struct {
	status *coordv1.StatusResponse // the latest response, or nil
	err    error                   // why the latest Status call failed, or nil
	leader leadership              // from status, or from a later response to AwaitLeader

	asked     time.Time // when the outstanding Status call began; zero if there is none
	checked   time.Time // when the latest Status call ended
	overdue   time.Time // when a call was found to be overdue; obsolete once the link receives anything
	awaiting  bool      // an AwaitLeader call is in flight
	resolving bool      // a call of hasMoved is in flight
	moved     bool      // the result of hasMoved
	doubtful  bool      // the network might have dropped the connection since the latest Status call ended
	stopProbe context.CancelFunc
	closed    bool
}

// A leadership is what a node knows about the leader. It is the zero value if the node knows of no leader.
type leadership struct {
	known bool
	self  bool // the node has been elected, although it might not have committed an entry yet
	term  uint64
	addr  string
}

func newLeadership(self bool, term uint64, addr string) leadership {
	if !self && addr == "" {
		return leadership{}
	}
	return leadership{known: true, self: self, term: term, addr: addr}
}

// silentFor reports whether l has an outstanding Status call and has received nothing at all for d.
func (p *Pool) silentFor(l *Link, d time.Duration) bool {
	return !l.asked.IsZero() && p.elapsed(later(l.asked, l.activity.last()), d) && !p.isCongested()
}

// Suspect records that a response on l is overdue. The pool then probes l's node, unless l receives a message
// first.
func (p *Pool) Suspect(l *Link) {
	p.update(func() {
		if !l.isOverdue() {
			l.overdue = p.now
		}
	})
}

// isJoining reports whether l's node has yet to learn its cluster ID or its leader. The node cannot report a leader
// change until it knows both.
func (l *Link) isJoining() bool {
	return l.isConnected() && l.err == nil && (!l.leader.known || l.status.GetClusterId() == "")
}

// isOpening reports whether l is waiting for the node's first response on a connection that the node has accepted.
func (l *Link) isOpening() bool {
	return l.accepted.Load() != nil && !l.asked.IsZero() && (l.status == nil || !l.isConnected())
}

// waitingSince returns when the outstanding Status call began, not counting the time to dial.
func (l *Link) waitingSince() time.Time {
	if a := l.accepted.Load(); a != nil {
		return later(l.asked, a.at)
	}
	return l.asked
}

func (l *Link) isOverdue() bool { return l.overdue.After(l.activity.last()) }

// checkNetwork checks for a network failure. It is called when a call on l that needs no commit becomes overdue,
// and again when that call times out. It does nothing unless l is silent. On the first occasion, it probes all
// nodes. On the second, it tries new connections if no node has responded.
func (p *Pool) checkNetwork(l *Link) {
	p.update(func() {
		if p.now.Sub(l.activity.last()) < StallTimeout {
			return
		}
		works := slices.ContainsFunc(p.targets, func(t *target) bool { return !t.link.closed && !p.silentFor(t.link, StallTimeout/2) })
		for _, t := range p.targets {
			t.due, t.link.doubtful = !t.link.closed && p.now.Sub(t.link.checked) >= StallTimeout, !works
		}
	})
}

// startProbe starts a new probe of l and cancels the previous one. The link l is either t's link or t's spare.
func (p *Pool) startProbe(t *target, l *Link) {
	if l.stopProbe != nil {
		l.stopProbe()
	}
	ctx, cancel := context.WithCancel(p.running)
	l.asked, l.awaiting, l.stopProbe, t.jitter = p.now, false, cancel, newJitter()
	p.elapsed(p.now, electionWait) // schedules reconcile for isNewsOverdue, in case there is no response
	p.wg.Go(func() { p.probe(ctx, t, l) })
}

// probe requests a node's status. If the node is a follower, probe then long-polls it for a new
// leader. A client cannot tell a dead leader from a slow one, but the followers can.
func (p *Pool) probe(ctx context.Context, t *target, l *Link) {
	var term uint64
	record := func(f func()) (awaiting bool) {
		p.update(func() {
			if ctx.Err() == nil {
				f()
				awaiting, term = l.awaiting, l.leader.term
			}
		})
		return awaiting
	}
	st, err := p.getStatus(ctx, l)
	for awaiting := record(func() { p.recordStatus(t, l, st, err) }); awaiting; {
		after := term
		r, err := l.awaitLeader(ctx, after)
		if awaiting = record(func() { p.recordLeader(t, l, r, err) }); awaiting && term > after {
			p.awaitUse(ctx) // wait before polling again, because the whole fleet has just received this response
		}
	}
}

// getStatus requests the status of l's node. For a new link, it dials first and creates the gRPC client only if the
// dial succeeds, because creating the client costs far more than a refused dial.
func (p *Pool) getStatus(ctx context.Context, l *Link) (*coordv1.StatusResponse, error) {
	if l.cc != nil {
		return l.getStatus(ctx)
	}
	attempt, cancel := context.WithTimeout(ctx, connectTimeout)
	defer cancel()
	err := l.dialAhead(attempt)
	if err != nil {
		return nil, err
	}
	p.mu.Lock()
	if err = ctx.Err(); err == nil { // otherwise the pool has closed l
		err = l.open(pooledKeepalive)
	}
	p.mu.Unlock()
	if err != nil {
		l.close()
		return nil, err
	}
	return l.getStatus(ctx)
}

func (p *Pool) recordStatus(t *target, l *Link, st *coordv1.StatusResponse, err error) {
	if err == nil {
		p.noteLatency(l)
	}
	dead := p.silentFor(l, connectTimeout)
	l.asked, l.checked, l.err, l.doubtful = time.Time{}, p.now, nil, false
	t.unsure = t.unsure && l != t.link
	if err != nil {
		r := rpcerror.Decode(err)
		if l.err = r; r.Reason == coordv1.Reason_REASON_UNSPECIFIED {
			l.err = l.fault(err)
		}
		// Each call sends the current token, but only a new connection presents the current certificate.
		badCertificate := r.Reason == coordv1.Reason_REASON_UNAUTHENTICATED && p.cfg.HasCertificate()
		if dead || badCertificate || !l.isConnected() {
			p.discard(l)
		}
		return
	}
	elected := st.GetLeading() || st.GetLeaderId() != "" && st.GetLeaderId() == st.GetNodeId()
	l.status, l.leader = st, newLeadership(elected, st.GetTerm(), st.GetLeaderAddress())
	own := p.own.Matches(endpoint.ClusterOf(st))
	l.awaiting = own && !elected && st.GetClusterId() != "" && l.streams.hasRoomForPoll()
	if l == t.link {
		p.identify(t)
	}
	if !l.leader.known && !p.isBalanced(t) && !l.resolving {
		l.resolving = true
		p.wg.Go(func() {
			moved := p.hasMoved(p.running, l)
			p.update(func() { l.resolving, l.moved = false, moved })
		})
	}
}

func (p *Pool) recordLeader(t *target, l *Link, r *coordv1.AwaitLeaderResponse, err error) {
	if err == nil {
		l.leader = newLeadership(r.GetLeading(), r.GetTerm(), r.GetLeaderAddress())
	} else {
		t.rejected = p.now
	}
	if l.awaiting = err == nil && l.leader.known && !l.leader.self; !l.awaiting {
		p.noteFailure(t, l.checked)
	}
}

// identify uses the latest status from t's link to update what the pool knows about t and the cluster's members.
func (p *Pool) identify(t *target) {
	st := t.link.status
	if st == nil {
		return
	}
	var self string
	var others []string
	for _, m := range st.GetMembers() {
		if m.GetId() == st.GetNodeId() {
			self = m.GetClientAddress()
		} else {
			others = append(others, m.GetClientAddress())
		}
	}
	t.unsure, t.advertised, t.last = false, "", st
	switch cluster := endpoint.ClusterOf(st); {
	case p.isOwn(t):
		if !slices.Contains(others, self) {
			t.advertised = self
		}
		// Do not reduce the spread soon after a route change. The fleet might look small only because its sessions
		// expired during an outage, and those clients are about to reconnect.
		spread := retry.Spread(fleetSize(st))
		if spread > p.spread || p.route.uses(t) && p.now.Sub(p.route.created) >= membersInterval {
			p.spread = spread
		}
		t.link.exclusive.Store(t.advertised == t.addr || t.advertised != "" && len(p.cfg.Endpoints) >= 3)
		if t.link.leader.self { // a follower's list might be incomplete
			p.setMembers(append(others, self))
		}
	case t.endpoint && p.route != nil:
		p.warnOnce("endpoint ignored: it belongs to another cluster", "endpoint", t.addr, "cluster", cluster.String(), "own", p.own.String())
	}
}

func (p *Pool) setMembers(addrs []string) {
	p.members = nil
	for _, addr := range addrs {
		if addr != "" && len(p.members) < MaxEndpoints && !slices.Contains(p.members, addr) {
			p.members = append(p.members, addr)
		}
	}
}
