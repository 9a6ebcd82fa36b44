package client

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
)

// A client cannot distinguish a dead leader from one that is slow or simply has nothing to send. If
// the leader is dead, however, the followers elect a new one. The client learns of that election by
// long-polling a follower with AwaitLeader. If no reachable follower supports AwaitLeader, the client
// falls back on the timeouts in stall.go.

const (
	// minFollowerPause is the initial delay before the client connects to a follower. The delay avoids
	// opening an extra connection in a short-lived program or in the middle of a failover. It doubles
	// each time the client fails to find a usable follower.
	minFollowerPause = time.Second
	maxFollowerPause = 30 * time.Second

	// awaitLeaderTimeout is slightly longer than the server's AwaitLeader timeout.
	awaitLeaderTimeout = 33 * time.Second
)

// dropWhenReplaced drops the leader link l as soon as another node reports a newer leader.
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

// otherNodes returns all known addresses except the given one. Configured endpoints come first,
// because discovered addresses might be unreachable. The endpoints are shuffled to spread clients
// across followers.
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

// awaitNextLeader long-polls the follower at addr until the follower reports a new leader. It returns
// a nil response if a poll fails, or if the node is not following the leader that l is connected to.
// The boolean result reports whether at least one poll succeeded.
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
