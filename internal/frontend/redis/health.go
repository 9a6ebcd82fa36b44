package redis

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"coordd.dev/internal/platform/sleep"
)

// The intervals for rule R19.
const (
	monitorInterval = 250 * time.Millisecond

	// failAfter is how long a node must be unready to count as unavailable. It is longer than a typical election.
	failAfter = time.Second

	// dismissAfter is how long a node must be unready before it closes its connections. It equals the time that a
	// command waits for a leader.
	dismissAfter = 2 * time.Second

	// loginInterval is the interval between credential checks. It is also how long a client has to reauthenticate.
	loginInterval = time.Second
)

// unavailable returns the reason why the node is not ready, if it has been unready for at least failAfter. Otherwise,
// it returns nil.
func (p *Port) unavailable() error {
	if !p.failing.Load() {
		return nil
	}
	return p.cfg.Keys.Ready()
}

// monitor closes connections on which no command can succeed, so that their clients reconnect to another node
// or with another token. It returns when ctx is cancelled.
func (p *Port) monitor(ctx context.Context) {
	var elapsed, unready time.Duration // counted in ticks, so that pausing the process does not close connections
	var lapsed map[*conn]bool
	for sleep.For(ctx, monitorInterval) {
		if elapsed += monitorInterval; p.cfg.Credentials && elapsed%loginInterval == 0 {
			lapsed = p.dismissLapsed(lapsed)
		}
		err := p.cfg.Keys.Ready()
		if unready += monitorInterval; err == nil {
			unready = 0
		}
		p.failing.Store(unready >= failAfter)
		if err == nil || unready%dismissAfter != 0 {
			continue
		}
		if unready == dismissAfter {
			p.cfg.Logger.Info("closing Redis client connections until this node can serve requests", "reason", err)
		}
		for _, c := range p.conns.all() {
			c.dismiss()
		}
	}
}

// dismissLapsed returns the set of connections whose credentials are no longer valid. The caller passes in the set that
// the previous call returned. A connection that is in both sets has had time to reauthenticate, so dismissLapsed closes
// it.
func (p *Port) dismissLapsed(before map[*conn]bool) map[*conn]bool {
	lapsed := make(map[*conn]bool)
	for _, c := range p.conns.all() {
		if !c.client.LoginLapsed() {
			continue
		}
		lapsed[c] = true
		if before[c] {
			c.dismiss()
		}
	}
	return lapsed
}

// A connSet holds a port's open connections. The zero value is an empty set.
type connSet struct {
	mu    sync.Mutex
	conns map[*conn]struct{}
}

func (s *connSet) add(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.conns == nil {
		s.conns = make(map[*conn]struct{})
	}
	s.conns[c] = struct{}{}
}

func (s *connSet) remove(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
}

func (s *connSet) len() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.conns)
}

func (s *connSet) all() []*conn {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.conns))
}
