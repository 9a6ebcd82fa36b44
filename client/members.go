package client

import (
	"context"
	"slices"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
)

// membersInterval is how often a connection asks the leader for the addresses of the members. Nodes
// are replaced one at a time, and each replacement takes longer than that.
const membersInterval = 30 * time.Second

// pollMembers learns the addresses of new members while there is no other reason to ask. Without
// it, all endpoints that Dial was given could have been replaced by the time the leader fails.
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

// learnMembers stores the addresses of the members if the status is from the leader, because no
// other node knows all of them.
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

// linkRefused gives up a link whose node has refused a call. The refusal may name the leader and
// other members.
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
