package client

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
)

// A client cannot tell a leader that has vanished from a slow one, or from one that has nothing to say to a waiting
// call. The followers decide that by an election, so the client keeps a call of AwaitLeader at one of them. If it
// reaches none that knows this call, it has only the timeouts of stall.go.

const (
	// The client waits minFollowerPause before it connects to a follower, so that short programs never do, and
	// a fail-over is not slowed down by it. The pause doubles while no follower serves the client.
	minFollowerPause = time.Second
	maxFollowerPause = 30 * time.Second

	// awaitLeaderTimeout is a little more than a node lets AwaitLeader wait.
	awaitLeaderTimeout = 33 * time.Second
)

// dropWhenReplaced drops l, the link to a leader, as soon as another node knows a later leader.
func (c *conn) dropWhenReplaced(ctx context.Context, l *link) {
	for pause := minFollowerPause; ; {
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
		pause = min(2*pause, maxFollowerPause)
		for _, addr := range c.otherNodes(l.addr) {
			next, served := c.awaitNextLeader(ctx, addr, l)
			switch {
			case ctx.Err() != nil:
				return
			case next != nil:
				c.dropLink(l, next.GetLeaderAddress())
				return
			case served:
				pause = minFollowerPause
			}
		}
	}
}

// otherNodes returns all known addresses but one. The endpoints come first, because the client may be unable to
// reach the others. Their order is random, so that clients spread over the followers.
func (c *conn) otherNodes(except string) []string {
	addrs := slices.Clone(c.endpoints)
	rand.Shuffle(len(addrs), func(i, j int) { addrs[i], addrs[j] = addrs[j], addrs[i] })
	_, members := c.knownCluster()
	for _, a := range members {
		if !slices.Contains(addrs, a) {
			addrs = append(addrs, a)
		}
	}
	return slices.DeleteFunc(addrs, func(a string) bool { return a == except })
}

// awaitNextLeader waits until the node at addr knows a later leader than that of l. next is nil if the node fails, or
// does not follow the leader of l. served reports whether it has followed that leader for a while.
func (c *conn) awaitNextLeader(ctx context.Context, addr string, l *link) (next *coordv1.AwaitLeaderResponse, served bool) {
	follower, err := c.network.link(addr)
	if err != nil {
		return nil, false
	}
	defer follower.close()
	follower.cluster = l.cluster
	for ; ; served = true {
		switch r, err := follower.awaitLeader(ctx, l.term, awaitLeaderTimeout); {
		case r.GetTerm() > l.term:
			return r, served
		case err != nil, r.GetLeading(), r.GetTerm() < l.term:
			return nil, served
		}
	}
}
