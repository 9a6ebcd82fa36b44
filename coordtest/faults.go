package coordtest

import (
	"context"
	"net"
	"slices"
	"strconv"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
)

// faults records the active network faults.
type faults struct {
	sides    map[string]int  // maps each node passed to Partition to its group; nil without a partition
	isolated map[string]bool // by node name
	paused   map[string]bool // by node or client name
}

func newFaults() faults {
	return faults{isolated: make(map[string]bool), paused: make(map[string]bool)}
}

// isUnreachable reports whether host is disconnected from both nodes and clients.
func (f *faults) isUnreachable(host string) bool { return f.isolated[host] || f.paused[host] }

// partition returns the groups of nodes that can still reach each other, given the active faults.
func (f *faults) partition(nodes []string) (sides [][]string) {
	named := make(map[int][]string)
	for _, n := range nodes {
		side, ok := f.sides[n]
		switch {
		case f.isUnreachable(n), !ok && f.sides != nil:
			sides = append(sides, []string{n})
		case ok:
			named[side] = append(named[side], n)
		}
	}
	for _, side := range named {
		sides = append(sides, side)
	}
	return sides
}

// updateFaults changes the faults and applies them to both networks and to the engine.
func (c *Cluster) updateFaults(update func(*faults)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	update(&c.faults)
	var nodes []string
	for _, n := range c.nodes {
		nodes = append(nodes, n.name)
	}
	sides := c.faults.partition(nodes)
	c.peers.Partition(sides...)
	c.engine.CutOff(minorities(nodes, sides))

	hosts := slices.Clone(nodes)
	for _, host := range c.hosts {
		hosts = append(hosts, host)
	}
	var unreachable [][]string
	for _, host := range hosts {
		if c.faults.isUnreachable(host) {
			unreachable = append(unreachable, []string{host})
		}
	}
	c.clients.Partition(unreachable...)
}

// minorities returns the nodes that cannot reach a quorum during the partition. Nodes that do not
// appear in any group are treated as one additional group.
func minorities(nodes []string, sides [][]string) map[string]bool {
	minority := make(map[string]bool)
	rest := slices.Clone(nodes)
	for _, side := range sides {
		rest = slices.DeleteFunc(rest, func(n string) bool { return slices.Contains(side, n) })
	}
	for _, side := range append(slices.Clone(sides), rest) {
		for _, n := range side {
			minority[n] = 2*len(side) <= len(nodes)
		}
	}
	return minority
}

func (c *Cluster) isUnreachable(host string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.faults.isUnreachable(host)
}

// Expire simulates the expiry of a client's session. Other clients can acquire its locks immediately,
// without waiting for the lease or any lock delay. The client is not notified of the loss, because
// Expire also pauses its connections. Call [Cluster.Resume] to restore them.
func (c *Cluster) Expire(cl *client.Client) {
	c.t.Helper()
	id, err := strconv.ParseUint(string(cl.Session().ID), 16, 64)
	if err != nil {
		c.t.Fatalf("coordtest: expire: %v", err)
	}
	c.Pause(cl)
	ctx, cancel := context.WithTimeout(context.Background(), waitTimeout)
	defer cancel()
	conn, err := grpc.NewClient("passthrough:///"+c.Leader().name+clientPort,
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			return c.clients.Dial(ctx, "operator", addr)
		}))
	if err != nil {
		c.t.Fatalf("coordtest: expire: %v", err)
	}
	defer conn.Close()
	_, err = coordv1.NewSessionServiceClient(conn).RevokeSession(ctx, &coordv1.RevokeSessionRequest{SessionId: id, Now: true})
	if err != nil {
		c.t.Fatalf("coordtest: expire: %v", err)
	}
}

// Pause interrupts all of cl's connections, as if its network cable were unplugged. Data sent in
// either direction is delivered after [Cluster.Resume].
func (c *Cluster) Pause(cl *client.Client) {
	c.t.Helper()
	host := c.host(cl)
	c.updateFaults(func(f *faults) { f.paused[host] = true })
}

// Resume restores cl's connections after [Cluster.Pause] or [Cluster.Expire].
func (c *Cluster) Resume(cl *client.Client) {
	c.t.Helper()
	host := c.host(cl)
	c.updateFaults(func(f *faults) { delete(f.paused, host) })
}

// Partition splits the nodes into groups that cannot reach each other. Unlisted nodes cannot reach any
// other node. Clients can still reach every node. The partition remains in effect until [Cluster.Heal]
// or the next call to Partition.
func (c *Cluster) Partition(sides ...[]*Node) {
	c.updateFaults(func(f *faults) {
		f.sides = make(map[string]int)
		for i, side := range sides {
			for _, n := range side {
				f.sides[n.name] = i
			}
		}
	})
}

// Heal restores all connections that Partition, Isolate, Pause and Expire interrupted.
func (c *Cluster) Heal() { c.updateFaults(func(f *faults) { *f = newFaults() }) }

// Pause interrupts the node's peer and client connections until [Node.Resume]. Data sent in the
// meantime is delayed, and new connections to the node hang.
//
// Unlike a process stopped with SIGSTOP, the node keeps running. A paused leader therefore soon
// notices that it has lost leadership.
func (n *Node) Pause() { n.cluster.updateFaults(func(f *faults) { f.paused[n.name] = true }) }

// Resume restores the node's connections after [Node.Pause].
func (n *Node) Resume() { n.cluster.updateFaults(func(f *faults) { delete(f.paused, n.name) }) }

// Isolate interrupts the node's peer and client connections until [Cluster.Heal].
func (n *Node) Isolate() { n.cluster.updateFaults(func(f *faults) { f.isolated[n.name] = true }) }
