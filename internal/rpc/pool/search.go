package pool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/rpc/rpcerror"
)

// This file gives callers a route or a link, or explains why there is none.

// A search holds the outcome of looking for a route. All callers of [Pool.AwaitRoute] share it.
type search struct {
	done  chan struct{} // closed when route or err is set
	route *Route
	err   error
}

func newSearch() *search { return &search{done: make(chan struct{})} }

// conclude publishes the result of the current search. If that search already has a result, the new one replaces
// it.
func (p *Pool) conclude(r *Route, err error) {
	if p.search.route != nil || p.search.err != nil {
		p.search = newSearch()
	}
	p.search.route, p.search.err = r, err
	close(p.search.done)
}

// AwaitRoute returns the route. During an outage, it returns the latest error without contacting any
// node, so retrying it costs the cluster nothing.
func (p *Pool) AwaitRoute(ctx context.Context) (*Route, error) {
	p.mu.Lock()
	s := p.search
	p.mu.Unlock()
	select {
	case <-s.done:
		return s.route, s.err
	case <-ctx.Done():
		return nil, fmt.Errorf("search for the leader: %w", context.Cause(ctx))
	}
}

// Refresh makes sure that AwaitRoute does not fail with an error that is out of date.
func (p *Pool) Refresh() {
	p.update(func() {
		if p.search.err != nil {
			p.search = newSearch()
			p.probeAll()
		}
	})
}

func (p *Pool) probeAll() {
	for _, t := range p.targets {
		t.due, t.unsure = true, true
	}
}

// HealthyRoute returns the route, or nil if it is missing or slow.
func (p *Pool) HealthyRoute() *Route {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.inOutage() {
		return nil
	}
	return p.route
}

// NextRoute returns a channel that is closed when there is a new route.
func (p *Pool) NextRoute() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.found
}

// links returns the usable links, best first.
func (p *Pool) links() (links []*Link) {
	p.update(func() {
		for _, t := range p.ranked() {
			links = append(links, t.link)
		}
	})
	return links
}

// BestLink returns the route and its link. If the route is missing or slow, it returns a nil route and a link to
// any connected node. That node forwards calls as soon as there is a leader.
func (p *Pool) BestLink(ctx context.Context) (_ *Link, r *Route, err error) {
	if r = p.HealthyRoute(); r == nil {
		if links := p.links(); len(links) > 0 {
			return links[0], nil, nil
		}
		if r, err = p.AwaitRoute(ctx); err != nil {
			return nil, nil, err
		}
	}
	return r.link, r, nil
}

// failSearch publishes an error that explains why no node can serve. Authentication errors take precedence over
// outages, because every node will reject the same credentials.
func (p *Pool) failSearch() {
	unreachable := p.unreachable()
	var err error
	if unreachable.otherCluster && !slices.ContainsFunc(p.targets, p.provesOwnAlive) {
		var restored bool
		if restored, err = p.followRestore(); restored {
			return
		}
	}
	var unverifiable error
	for _, t := range p.targets {
		switch r, ok := errors.AsType[*rpcerror.CallError](t.link.err); {
		case ok && errors.Is(r, rpcerror.ErrForbidden):
			err = cmp.Or(err, fmt.Errorf("%s: %w: %w", t.addr, rpcerror.ErrForbidden, r))
		case ok && r.IsKeyPending():
			unverifiable = fmt.Errorf("%s: %w", t.addr, r)
		}
	}
	p.conclude(nil, cmp.Or(p.checkReplaced(), err, unverifiable, error(unreachable)))
}

// unreachable returns what is known about each endpoint so far.
func (p *Pool) unreachable() *UnreachableError {
	e := &UnreachableError{otherCluster: len(p.foreignNodes()) > 0, wasConnected: p.route != nil}
	for _, t := range p.targets {
		fault := cmp.Or(t.link.err, errSilentEndpoint)
		switch st := t.link.status; {
		case !p.responds(t):
		case p.isOwn(t):
			e.answered, fault = true, errors.New(cmp.Or(st.GetNotReadyReason(), "no leader known"))
		default:
			fault = fmt.Errorf("it belongs to cluster %s, not %s", endpoint.ClusterOf(st), p.own.Cluster)
		}
		if t.endpoint {
			e.faults = append(e.faults, endpointFault{t.addr, fault})
		}
	}
	return e
}

// provesOwnAlive reports whether t's node responds as part of the client's cluster. A node that is waiting to be
// added, possibly to a restored cluster, has no cluster ID and proves nothing.
func (p *Pool) provesOwnAlive(t *target) bool {
	return p.responds(t) && p.isOwn(t) && t.link.status.GetClusterId() != ""
}

// responds reports whether the status of t's link is current.
func (p *Pool) responds(t *target) bool {
	return t.link.status != nil && t.link.err == nil && !p.silentFor(t.link, slowAfter)
}

// PartialResult returns the error of an unfinished search, or nil if no node has responded.
func (p *Pool) PartialResult() (err error) {
	p.update(func() {
		if e := p.unreachable(); e.answered && !p.route.IsOpen() {
			err = e
		}
	})
	return err
}

// AnyNode calls f on each node in turn, until a call succeeds or fails with a permanent error. If no
// connected node can serve, it lets the pool reconnect and tries once more.
func (p *Pool) AnyNode(ctx context.Context, f func(context.Context, grpc.ClientConnInterface) error) error {
	p.DetectFreeze(true)
	var searchErr error
	for retried := false; ; retried = true {
		e, found := &UnreachableError{}, p.NextRoute()
		for _, l := range p.links() {
			attempt, cancel := context.WithTimeout(ctx, slowAfter)
			overdue := time.AfterFunc(StallTimeout, func() { p.checkNetwork(l) })
			err := f(attempt, l)
			overdue.Stop()
			cancel()
			if err == nil {
				return nil
			}
			r := rpcerror.Decode(err)
			if r.IsPermanent() || ctx.Err() != nil {
				return r
			}
			if errors.Is(l.fault(err), errSilentEndpoint) {
				p.checkNetwork(l)
			}
			e.answered = e.answered || r.Reason != coordv1.Reason_REASON_UNSPECIFIED
			e.faults = append(e.faults, endpointFault{l.addr, l.fault(err)})
		}
		switch {
		case retried && len(e.faults) == 0 && searchErr != nil:
			return searchErr
		case retried:
			return e
		case slices.ContainsFunc(e.faults, func(f endpointFault) bool { return errors.Is(f.fault, errSilentEndpoint) }):
			sleep.Until(ctx, found, slowAfter)
		}
		p.Refresh()
		_, searchErr = p.AwaitRoute(ctx)
	}
}
