package pool

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/internal/rpc/rpcerror"
)

const (
	// StallTimeout is how long a caller waits for a response before it calls [Pool.Suspect].
	StallTimeout = 500 * time.Millisecond

	// While a Status call is outstanding, a link is considered slow if it has received nothing for slowAfter, and
	// unresponsive if it has received nothing for unresponsiveAfter. Renewals avoid a slow link, and sessions leave
	// an unresponsive one. The link is closed only when the Status call times out.
	slowAfter         = time.Second
	unresponsiveAfter = 3 * time.Second

	// stableAfter is how long something must work before its next failure resets the backoff.
	stableAfter = 2 * time.Second

	maxWarnings = 4 * MaxEndpoints // distinct warnings in the life of a pool
)

// A Pool maintains the links to a cluster's nodes, and chooses the route to the leader. It is safe for
// concurrent use.
type Pool struct {
	cfg    Config
	header atomic.Pointer[string] // the text of own.Cluster, which links send with their calls

	lastAwake   atomic.Int64 // a clock reading; see DetectFreeze
	wasFrozen   atomic.Bool  // the links have not been checked since the last freeze
	recoveredBy atomic.Int64 // a clock reading; see ThawDelay

	running context.Context //nolint:containedctx // cancelled, with mu held, when the pool closes
	stop    context.CancelFunc
	wg      sync.WaitGroup // all goroutines of the pool

	mu      sync.Mutex
	warned  map[string]bool // see warnOnce
	own     ownCluster
	members []string  // the nodes' client addresses, as reported by the leader
	targets []*target // the endpoints in their configured order, then the discovered addresses
	leader  leadership
	route   *Route        // the latest route, which might have ended; nil before the first
	search  *search       // the result for callers that need a route
	found   chan struct{} // closed and replaced when there is a new route

	spread, maxPatience time.Duration // see fleet.go
	strained            time.Time     // when a renewal was last overdue
	congested           time.Time     // until this time, no link is considered silent

	healthySince time.Time // zero during an outage, that is, while the route is missing or slow
	outageSince  time.Time // start of the latest outage, ignoring recoveries that were not stable

	now, next time.Time   // when reconcile last ran, and when it must run again
	timer     *time.Timer // fires at next
}

// New returns a pool that has begun to connect. The caller must close it.
func New(cfg Config) *Pool {
	p := &Pool{cfg: cfg, warned: make(map[string]bool), search: newSearch(), found: make(chan struct{}), outageSince: time.Now()}
	p.running, p.stop = context.WithCancel(context.Background())
	p.own.pinned, p.maxPatience = cfg.Cluster.ID != "", maxPatience
	p.setCluster(cfg.Cluster)
	p.update(func() { p.timer = time.AfterFunc(time.Hour, func() { p.update(func() {}) }) })
	return p
}

// Close closes all links, and waits for the pool's goroutines.
func (p *Pool) Close() {
	p.mu.Lock()
	p.stop()
	p.timer.Stop()
	for _, t := range p.targets {
		p.discard(t.link, t.spare)
	}
	p.conclude(nil, rpcerror.ErrClientClosed)
	p.mu.Unlock()
	p.wg.Wait()
}

// update calls record with mu held, and then acts on the new state. It does nothing after Close.
func (p *Pool) update(record func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running.Err() != nil {
		return
	}
	p.now = time.Now()
	p.next = p.now.Add(time.Hour)
	record()
	p.reconcile()
	p.timer.Reset(p.next.Sub(p.now))
}

// reconcile makes all decisions that are due. Neither it nor the methods that it calls may block.
func (p *Pool) reconcile() {
	for _, t := range p.targets {
		p.resolveSpare(t)
	}
	p.trackLeader()
	p.checkRoute()
	p.updateTargets()
	p.chooseRoute()
	longestWaiting := func(a, b *target) int { return a.redialled.Compare(b.redialled) }
	for _, t := range slices.SortedStableFunc(slices.Values(p.targets), longestWaiting) {
		p.maintain(t)
	}
}

// elapsed reports whether d has passed since start. If not, it schedules reconcile to run at start+d.
func (p *Pool) elapsed(start time.Time, d time.Duration) bool {
	at := start.Add(d)
	if at.After(p.now) && at.Before(p.next) {
		p.next = at
	}
	return !at.After(p.now)
}

func (p *Pool) inOutage() bool { return p.healthySince.IsZero() }

// updateTargets adds a target for each address that needs a link, and removes the others.
func (p *Pool) updateTargets() {
	discovered := map[string]bool{p.leader.addr: true}
	if p.route != nil && (p.inOutage() || p.elapsed(p.own.found, time.Second)) { // short-lived programs need no followers
		for _, addr := range p.members {
			discovered[addr] = true
		}
	}
	for _, t := range p.targets { // an endpoint might be another address of a member
		if t.endpoint && (p.route.isDirect() || p.isOwn(t) && !p.silentFor(t.link, unresponsiveAfter)) {
			delete(discovered, t.advertised)
		}
	}
	delete(discovered, "")
	p.targets = slices.DeleteFunc(p.targets, func(t *target) bool {
		unneeded := !t.endpoint && !discovered[t.addr] && !p.route.uses(t)
		if unneeded {
			p.discard(t.link, t.spare)
		}
		return unneeded
	})
	for i, addr := range slices.Concat(p.cfg.Endpoints, slices.Sorted(maps.Keys(discovered))) {
		if !slices.ContainsFunc(p.targets, func(t *target) bool { return t.addr == addr }) {
			p.addTarget(addr, i < len(p.cfg.Endpoints))
		}
	}
}

// discard closes links in the background. It ignores those that are nil or already closed.
func (p *Pool) discard(links ...*Link) {
	for _, l := range links {
		if l != nil && !l.closed {
			l.closed = true
			l.stopProbe()
			p.wg.Go(l.close)
		}
	}
}

// warnOnce logs a warning about the cluster, once per pool. It uses a new goroutine because the logger
// might call back into the client.
func (p *Pool) warnOnce(message string, args ...any) {
	if line := message + fmt.Sprint(args...); !p.warned[line] && len(p.warned) < maxWarnings {
		p.warned[line] = true
		p.wg.Go(func() { p.cfg.Logger.Warn(message, args...) })
	}
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
