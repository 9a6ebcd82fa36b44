package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/endpoint"
)

const (
	// searchTimeout is long enough to probe an endpoint and then probe the leader that the endpoint
	// reports.
	searchTimeout = 2*probeTimeout + probeTimeout/2

	// proxyAllowance extends the timeouts of a search if endpoints have accepted connections, but none
	// has responded in time. A proxy connects to its node only when the first call arrives, and abandons
	// the attempt if that call is cancelled, so retrying with the same timeout might never succeed.
	proxyAllowance = 3 * time.Second

	// After a new client finds the leader, it gives the remaining endpoints at least minCompareTime to
	// respond. It uses their responses to verify that all endpoints belong to the same cluster.
	minCompareTime = 100 * time.Millisecond

	// electionWait is how long the client long-polls the nodes for a new leader after the old leader
	// fails. Without long polling, the client would repeatedly reconnect to every node until the
	// election finished.
	electionWait = 300 * time.Millisecond
)

// A searchHint passes information from a failed link to the next search. Either field may be zero.
type searchHint struct {
	leader   string // leader address reported by a node
	lostTerm uint64 // Raft term of the failed link
}

// A probe asks one node for its status.
type probe struct {
	addr   string
	want   endpoint.Cluster // expected cluster; zero matches any
	link   *link            // nil if there is no connection
	again  int              // number of earlier probes of this node
	took   time.Duration
	status *coordv1.StatusResponse
	err    error
}

// compareTime returns how much longer a new client waits for other nodes after this one has responded.
func (p *probe) compareTime() time.Duration {
	if p.link.slow {
		return probeTimeout
	}
	return min(max(minCompareTime, p.took), probeTimeout)
}

// A finder locates the leader by probing all nodes concurrently. Nodes that report no leader, as
// during an election, are polled until the search ends.
type finder struct {
	conn    *conn
	own     ownCluster
	hint    searchHint
	members []string // known member addresses
	results chan probe
	asked   map[string]bool
	extra   time.Duration // 0 or proxyAllowance

	pending          int // initial probes in flight
	pendingEndpoints int // initial probes in flight to configured endpoints
	pendingRepeats   int // repeat probes in flight

	relay    *probe           // best node for forwarding calls to the leader, or nil
	founding string           // address of a leader that is still bootstrapping its cluster, or ""
	answered bool             // a node in the client's cluster has responded
	refused  error            // set if a node rejected or could not verify the client's credentials
	faults   map[string]error // by address

	answers []endpoint.NodeStatus // responses from endpoints in the client's cluster
	foreign []endpoint.NodeStatus // responses from nodes in other clusters
	names   map[string]string     // maps resolved addresses back to their endpoints
}

// find returns a link to the leader. If the leader's advertised address is unreachable from the
// client, it returns a link to a node that forwards calls. If the client's cluster no longer responds
// and has been restored from a backup, find connects to the restored cluster.
func (c *conn) find(ctx context.Context, hint searchHint) (*link, error) {
	own, members := c.knownCluster()
	l, next, err := c.findIn(ctx, own, hint, members)
	if next.ID == "" {
		if errors.Is(err, ErrWrongCluster) && own.found {
			c.warnOnce("the endpoints no longer belong to this client's cluster", "err", err)
		}
		return l, err
	}
	c.warnOnce("the cluster was restored from a backup: switching to the restored cluster", "old", own.String(), "new", next.String())
	l, _, err = c.findIn(ctx, ownCluster{Cluster: next, found: true}, searchHint{}, nil)
	return l, err
}

// findIn searches for the leader of the given cluster. If it returns a nonzero Cluster, the caller
// should repeat the search in that cluster.
func (c *conn) findIn(ctx context.Context, own ownCluster, hint searchHint, members []string) (_ *link, next endpoint.Cluster, _ error) {
	f := &finder{
		conn:    c,
		own:     own,
		hint:    hint,
		members: members,
		results: make(chan probe),
		asked:   make(map[string]bool),
		faults:  make(map[string]error),
		names:   make(map[string]string),
	}
	if c.slowStatus.Load() {
		f.extra = proxyAllowance
	}
	probing, cancel := context.WithTimeout(ctx, searchTimeout+f.extra)
	for _, addr := range slices.Concat([]string{hint.leader}, c.endpoints, members) {
		f.ask(probing, addr, own.Cluster)
	}
	leader := f.awaitLeader(probing)
	cancel()
	f.drain(leader != nil)
	if leader != nil || f.answered {
		c.slowStatus.Store(false)
	}
	chosen := f.relay
	switch {
	case leader != nil:
		chosen = leader
		leader.link.leads = true
		if len(leader.status.GetMembers()) > 1 {
			leader.link.term = leader.status.GetTerm()
		}
		if f.relay != nil {
			f.relay.link.close()
		}
	case chosen != nil && chosen.status.GetClusterId() == "" && own.ID == "":
		chosen.link.close() // a new follower can forward calls, but the client must first learn the cluster ID
		chosen = nil
	}
	if chosen != nil && !own.found {
		f.askAllAddresses(ctx, chosen.compareTime())
	}
	switch err := f.checkSameCluster(ctx, chosen != nil && chosen.link.slow); {
	case err != nil:
		if chosen != nil {
			chosen.link.close()
		}
		return nil, next, err
	case chosen == nil:
		next, err = f.successor()
		if err == nil {
			err = f.err()
		}
		return nil, next, err
	}
	chosen.link.cluster = endpoint.ClusterOf(chosen.status).Or(own.Cluster) // the node might not know its cluster ID yet
	if leader == nil {
		chosen.link.unreachableLeader = chosen.status.GetLeaderAddress()
	}
	return chosen.link, next, nil
}

// ask starts probing addr, unless addr is empty or has already been probed. The probe verifies that
// the node belongs to the expected cluster, because an advertised address might lead to an unrelated
// machine on the client's network.
func (f *finder) ask(ctx context.Context, addr string, want endpoint.Cluster) {
	if addr == "" || f.asked[addr] || len(f.asked) > 2*maxEndpoints {
		return
	}
	f.asked[addr] = true
	f.pending++
	if f.isEndpoint(addr) {
		f.pendingEndpoints++
	}
	go func() { // exits once awaitLeader, awaitEndpoints or drain receives the result
		p := probe{addr: addr, want: want}
		start := f.conn.clock.now()
		timeout := probeTimeout
		if f.hint.lostTerm != 0 {
			timeout += electionWait
		}
		if p.link, p.err = f.conn.connector.connect(ctx, addr, timeout); p.err == nil {
			if f.hint.lostTerm != 0 {
				_, _ = p.link.awaitLeader(ctx, f.hint.lostTerm, electionWait) // the status call reveals the result or error
			}
			p.status, p.err = p.link.statusWithin(ctx, probeTimeout+f.extra)
		}
		p.took = f.conn.clock.now() - start
		f.results <- p
	}()
}

// askAgain repeats a probe with exponential backoff.
func (f *finder) askAgain(ctx context.Context, p probe) {
	f.pendingRepeats++
	go func() { // exits once the result is received, as in ask
		t := time.NewTimer(min(minRetryDelay<<p.again, maxElectionDelay))
		defer t.Stop()
		select {
		case <-t.C:
		case <-ctx.Done():
		}
		again := probe{addr: p.addr, want: p.want, link: p.link, again: p.again + 1}
		again.status, again.err = p.link.status(ctx)
		f.results <- again
	}()
}

// awaitLeader returns the probe that reached the leader, or nil if none did.
func (f *finder) awaitLeader(ctx context.Context) *probe {
	for f.pending > 0 || f.founding != "" {
		p := f.nextResult()
		switch {
		case p.err != nil:
			f.failed(p)
		case !f.classify(p):
			f.conn.connector.release(p.link, 0) // the next search might be for this node's cluster
		case isElected(p.status) && p.status.GetClusterId() != "":
			f.conn.learnMembers(p.status)
			if !f.own.found {
				f.awaitEndpoints(p.compareTime())
			}
			return &p
		default:
			f.followHint(ctx, p)
		}
		f.conn.progress.Store(f.unreachable())
	}
	return nil
}

// awaitEndpoints waits for the remaining endpoints to respond, so that a new client can check that
// they belong to the leader's cluster. The timeout keeps dead nodes from delaying the client.
func (f *finder) awaitEndpoints(timeout time.Duration) {
	t := time.NewTimer(timeout)
	defer t.Stop()
	for f.pendingEndpoints > 0 {
		select {
		case p := <-f.results:
			f.countResult(p)
			if p.err == nil {
				f.classify(p)
			}
			if p.link != nil {
				p.link.close()
			}
		case <-t.C:
			return
		}
	}
}

// failed records why a probe failed.
func (f *finder) failed(p probe) {
	if p.link == nil {
		f.faults[p.addr] = p.err
		return
	}
	f.faults[p.addr] = p.link.fault(p.err)
	if errors.Is(f.faults[p.addr], errSilentEndpoint) {
		f.conn.slowStatus.Store(true)
	}
	switch r := newCallError(p.err); {
	case errors.Is(r, ErrForbidden):
		f.refused = fmt.Errorf("%s: %w: %w", p.addr, ErrForbidden, r)
	case r.isUnverifiable() && f.refused == nil:
		f.refused = fmt.Errorf("%s: %w", p.addr, r)
	}
	p.link.close()
}

func (f *finder) nextResult() probe {
	p := <-f.results
	f.countResult(p)
	return p
}

func (f *finder) countResult(p probe) {
	if p.again > 0 {
		f.pendingRepeats--
	} else {
		f.pending--
		if f.isEndpoint(p.addr) {
			f.pendingEndpoints--
		}
	}
	if p.addr == f.founding {
		f.founding = ""
	}
}

// followHint handles a response from a node that cannot serve calls itself. Usually that node is a
// follower, and followHint probes the leader that it reports.
//
// If the node is the leader of a new cluster that has no ID yet, followHint polls the node until it is
// ready, because no other node can serve calls either.
func (f *finder) followHint(ctx context.Context, p probe) {
	f.answered = true
	leader := p.status.GetLeaderAddress()
	f.faults[p.addr] = errors.New("no leader known")
	if reason := p.status.GetNotReadyReason(); reason != "" {
		f.faults[p.addr] = errors.New(reason)
	}
	if p.status.GetLeading() {
		leader, f.founding = "", p.addr
	}
	f.ask(ctx, leader, endpoint.ClusterOf(p.status).Or(p.want))
	if leader == "" {
		f.askAgain(ctx, p)
		return
	}
	if f.relay != nil && f.relay.status.GetTerm() >= p.status.GetTerm() {
		p.link.close()
		return
	}
	if f.relay != nil {
		f.relay.link.close()
	}
	f.relay = &p
}

// isEndpoint reports whether addr is one of the configured endpoints.
func (f *finder) isEndpoint(addr string) bool { return slices.Contains(f.conn.endpoints, addr) }

// drain waits for the probes that are still running, and releases their links.
func (f *finder) drain(found bool) {
	var maxAge time.Duration
	if !found && len(f.conn.endpoints) > 1 { // a single endpoint might be a load balancer with better nodes
		maxAge = reuseTime
	}
	for f.pending+f.pendingRepeats > 0 {
		if p := f.nextResult(); p.link != nil {
			f.conn.connector.release(p.link, maxAge)
		}
	}
}

// err returns the reason the search failed. Authentication errors take precedence, because every node
// will reject the same credentials.
func (f *finder) err() error {
	if f.refused != nil {
		return f.refused
	}
	return f.unreachable()
}

// unreachable returns what is known about each endpoint so far.
func (f *finder) unreachable() *unreachableError {
	e := &unreachableError{answered: f.answered, otherCluster: len(f.foreign) > 0}
	for _, addr := range f.conn.endpoints {
		e.faults = append(e.faults, endpointFault{addr, cmp.Or(f.faults[addr], errSilentEndpoint)})
	}
	return e
}

// anyNode calls f on each node in turn, starting with the current link, until a call succeeds or fails
// with a permanent error.
func (c *conn) anyNode(ctx context.Context, f func(context.Context, *link) error) error {
	c.mu.Lock()
	current, own := c.current, c.own
	c.mu.Unlock()
	e := &unreachableError{}
	ask := func(l *link) (answered bool, err error) {
		ctx, cancel := context.WithTimeout(ctx, probeTimeout)
		defer cancel()
		if err = f(ctx, l); err == nil {
			return true, nil
		}
		r := newCallError(err)
		e.answered = e.answered || r.reason != coordv1.Reason_REASON_UNSPECIFIED
		e.faults = append(e.faults, endpointFault{l.addr, l.fault(err)})
		return r.permanent(), r
	}
	if current != nil {
		if answered, err := ask(current); answered {
			return err
		}
	}
	for _, addr := range c.endpoints {
		if ctx.Err() != nil {
			break
		}
		l, err := c.connector.connect(ctx, addr, probeTimeout)
		if err != nil {
			e.faults = append(e.faults, endpointFault{addr, err})
			continue
		}
		l.cluster = own.Cluster
		answered, err := ask(l)
		l.close()
		if answered {
			return err
		}
	}
	return e
}
