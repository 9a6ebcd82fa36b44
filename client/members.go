package client

import (
	"context"
	"slices"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
)

// membersInterval is how often a connection refreshes the member list. Nodes are replaced one at a
// time, and each replacement takes longer than this interval. The client therefore learns the new
// addresses before all of the old ones stop working.
const membersInterval = 30 * time.Second

// pollMembers periodically refreshes the member list. This lets the client fail over even after all of
// its original endpoints have been replaced.
func (c *conn) pollMembers(ctx context.Context) {
	t := time.NewTicker(membersInterval)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		c.mu.Lock()
		l := c.current
		c.mu.Unlock()
		if l == nil {
			continue
		}
		if st, err := l.status(ctx); err == nil {
			c.learnMembers(st)
		}
	}
}

// learnMembers stores the member addresses from a leader's status. It ignores followers, whose lists
// might be incomplete.
func (c *conn) learnMembers(st *coordv1.StatusResponse) {
	if !isElected(st) {
		return
	}
	var addrs []string
	for _, m := range st.GetMembers() {
		if a := m.GetClientAddress(); a != "" {
			addrs = append(addrs, a)
		}
	}
	c.setMembers(addrs)
}

func (c *conn) setMembers(addrs []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.members = addrs[:min(len(addrs), maxEndpoints)]
}

// linkRefused drops a link after its node rejects a call. If the error includes leader or member
// addresses, they are saved for the next leader search.
func (c *conn) linkRefused(l *link, e *callError) {
	if addrs := e.members(); len(addrs) > 0 {
		_, known := c.knownCluster()
		for _, a := range known { // the node may not know all members
			if !slices.Contains(addrs, a) {
				addrs = append(addrs, a)
			}
		}
		c.setMembers(addrs)
	}
	c.dropLink(l, e.leader())
}

// knownCluster returns the cluster that the client belongs to and the addresses of its members.
func (c *conn) knownCluster() (own ownCluster, members []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.own, c.members
}
