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
	// searchTimeout allows for two probes, one after the other: of an endpoint, and of the leader
	// that it names.
	searchTimeout = 2*probeTimeout + probeTimeout/2

	// minCompareTime is for how long a new client at least waits for all endpoints after it has
	// found a leader, so that it can check that they belong to one cluster.
	minCompareTime = 100 * time.Millisecond

	// electionWait is how long a search lets the nodes wait for the successor of a leader that the client has lost.
	// Until the election they name the lost leader or none, and the client would connect to all of them again and again.
	electionWait = 300 * time.Millisecond
)

// A searchHint is what the end of a link says about the next leader. Each field may be zero.
type searchHint struct {
	leader   string // its address, as a node has said
	lostTerm uint64 // the term of the link
}

// A probe asks one node for its status.
type probe struct {
	addr   string
	want   endpoint.Cluster // that the node must belong to; zero for any cluster
	link   *link            // nil if there is no connection
	again  int              // how often the node was asked before
	took   time.Duration
	status *coordv1.StatusResponse
	err    error
}

// A finder looks for the leader. It asks all nodes at the same time. Nodes that know no leader,
// because of an election, are asked again until the search ends.
type finder struct {
	conn    *conn
	own     ownCluster
	hint    searchHint
	members []string // addresses of the nodes of own
	results chan probe
	asked   map[string]bool

	pending          int // first probes of a node that have no result yet
	pendingEndpoints int // those among them that ask an endpoint
	pendingRepeats   int // further probes that have no result yet

	relay    *probe           // the best node that would pass calls on to the leader, or nil
	founding string           // address of a leader that has not founded its cluster yet, or ""
	answered bool             // a node of the client's cluster has answered
	refused  error            // a node does not accept the client's credentials
	faults   map[string]error // by address

	answers []endpoint.NodeStatus // of endpoints that belong to the client's cluster
	foreign []endpoint.NodeStatus // of nodes that belong to another one
	names   map[string]string     // for an address in answers, the endpoint that has this address
}

// find returns a link to the leader. If the client cannot reach the leader, because nodes use other
// addresses among each other, the link is to a node that passes calls on. If a backup of the
// client's cluster was restored into another one, and the old one does not answer any more, the
// link is to the new cluster.
func (c *conn) find(ctx context.Context, hint searchHint) (*link, error) {
	own, members := c.knownCluster()
	l, next, err := c.findIn(ctx, own, hint, members)
	if next.ID == "" {
		if errors.Is(err, ErrWrongCluster) && own.found {
			c.warnOnce("no endpoint belongs to the cluster of this client any more", "err", err)
		}
		return l, err
	}
	c.warnOnce("the cluster was restored from a backup: the client continues in the new one", "old", own.String(), "new", next.String())
	l, _, err = c.findIn(ctx, ownCluster{Cluster: next, found: true}, searchHint{}, nil)
	return l, err
}

// findIn looks for the leader of one cluster. If next is not zero, the client has to look in that
// cluster instead.
func (c *conn) findIn(ctx context.Context, own ownCluster, hint searchHint, members []string) (_ *link, next endpoint.Cluster, _ error) {
	probing, cancel := context.WithCancel(ctx)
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
	for _, addr := range slices.Concat([]string{hint.leader}, c.endpoints, members) {
		f.ask(probing, addr, own.Cluster)
	}
	leader := f.awaitLeader(probing)
	cancel()
	f.drain()
	chosen := f.relay
	if leader != nil {
		chosen = leader
		leader.link.leads = true
		if len(leader.status.GetMembers()) > 1 {
			leader.link.term = leader.status.GetTerm()
		}
		if f.relay != nil {
			f.relay.link.close()
		}
	}
	if chosen != nil && !own.found {
		f.askAllAddresses(ctx, max(minCompareTime, chosen.took))
	}
	switch err := f.checkSameCluster(ctx); {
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
	chosen.link.cluster = endpoint.ClusterOf(chosen.status).Or(own.Cluster) // the node may know less than the client
	if leader == nil {
		chosen.link.unreachableLeader = chosen.status.GetLeaderAddress()
	}
	return chosen.link, next, nil
}

// ask starts a probe, unless addr is empty or was asked before. want is the cluster that the node
// must belong to: an address that a node has named may lead to an unrelated machine from here.
func (f *finder) ask(ctx context.Context, addr string, want endpoint.Cluster) {
	if addr == "" || f.asked[addr] || len(f.asked) > 2*maxEndpoints {
		return
	}
	f.asked[addr] = true
	f.pending++
	if f.isEndpoint(addr) {
		f.pendingEndpoints++
	}
	go func() { // ends when awaitLeader, awaitEndpoints or drain receives
		p := probe{addr: addr, want: want}
		start := f.conn.clock.now()
		if p.link, p.err = f.conn.network.link(addr); p.err == nil {
			if f.hint.lostTerm != 0 {
				_, _ = p.link.awaitLeader(ctx, f.hint.lostTerm, electionWait) // the status has the result, or the fault
			}
			p.status, p.err = p.link.status(ctx)
		}
		p.took = f.conn.clock.now() - start
		f.results <- p
	}()
}

// askAgain asks a node for its status again after a short time, which doubles each time.
func (f *finder) askAgain(ctx context.Context, p probe) {
	f.pendingRepeats++
	go func() { // ends like that of ask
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

// awaitLeader returns the answer of the leader, or nil if no node leads.
func (f *finder) awaitLeader(ctx context.Context) *probe {
	for f.pending > 0 || f.founding != "" {
		p := f.nextResult()
		switch {
		case p.err != nil:
			f.failed(p)
		case !f.classify(p):
			p.link.close()
		case isElected(p.status) && p.status.GetClusterId() != "":
			f.conn.learnMembers(p.status)
			if !f.own.found {
				f.awaitEndpoints(max(minCompareTime, p.took))
			}
			return &p
		default:
			f.followHint(ctx, p)
		}
		f.conn.progress.Store(f.unreachable())
	}
	return nil
}

// awaitEndpoints waits for the answers of the other endpoints, so that a new client can compare
// them with that of the leader. Nodes that are down must not delay the client, so it waits no
// longer than the timeout.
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

// failed stores why a node has not answered.
func (f *finder) failed(p probe) {
	if p.link == nil {
		f.faults[p.addr] = p.err
		return
	}
	f.faults[p.addr] = p.link.fault(p.err)
	if r := newCallError(p.err); errors.Is(r, ErrForbidden) {
		f.refused = fmt.Errorf("%s: %w: %w", p.addr, ErrForbidden, r)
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

// followHint handles the answer of a node that cannot serve the client itself: it does not lead, or
// it leads a new cluster that has no id yet. The finder waits for such a leader, because all other
// nodes would only pass calls on to it.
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

// isEndpoint reports whether the user has listed the address.
func (f *finder) isEndpoint(addr string) bool { return slices.Contains(f.conn.endpoints, addr) }

// drain waits for the probes that are still running, and closes their links.
func (f *finder) drain() {
	for f.pending+f.pendingRepeats > 0 {
		if p := f.nextResult(); p.link != nil {
			p.link.close()
		}
	}
}

// err returns why there is no link. Refused credentials come first: all nodes will refuse them,
// until somebody corrects them.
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

// anyNode calls f with one node after another, beginning with the current one, until a node
// answers. A refusal counts as an answer if all nodes would give it.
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
		l, err := c.network.link(addr)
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
