package server

import (
	"fmt"
	"sync"
	"time"

	"coordd.dev/internal/rpc/retry"
)

// A reconnection is the period after a node's start in which the clients of a large fleet connect to it again.
type reconnection struct {
	mu    sync.Mutex
	began time.Time // when Settled first found the node ready
	over  bool      // never reset, so that new clients cannot make a running node unready
}

// Settled is like Ready, but after a start it also returns an error until the fleet has reconnected to this node. The
// node serves clients in the meantime. Call it periodically, because the wait begins with a call.
//
// A rolling restart must not continue any sooner. It would close the clients' remaining connections, and the nodes
// cannot perform thousands of handshakes before the leases expire.
//
// Each Go client keeps an AwaitLeader call open on every follower, so the node compares those calls with the sessions.
// The wait is limited, because a client might have many sessions, or might never connect to this node. A leader does not
// wait, so a load balancer always has a node to use.
func (s *Server) Settled() error {
	if err := s.Ready(); err != nil {
		return err
	}
	leadership, _ := s.cfg.Log.Leadership()
	sessions, connected := s.cfg.Replica.State().Counts.Sessions, s.news.size.Load()
	r := &s.reconnection
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.began.IsZero() {
		r.began = time.Now()
	}
	left := 2*retry.Spread(sessions) - time.Since(r.began)
	fewMissing := retry.Spread(sessions-connected) == 0
	if r.over = r.over || leadership.Leading || fewMissing || left <= 0; r.over {
		return nil
	}
	return fmt.Errorf("waiting up to %.0f s for clients to reconnect: %d connected, %d sessions", left.Seconds(), connected, sessions)
}
