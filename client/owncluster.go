package client

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/endpoint"
)

// This file makes sure that a client talks to one cluster only (rule B9, see package endpoint).

// An ownCluster identifies the cluster that a conn belongs to. If the user does not specify a cluster,
// the conn uses the cluster ID of the first leader it finds.
type ownCluster struct {
	endpoint.Cluster
	pinned bool // specified by the user, so never switch to a restored cluster
	found  bool // a leader was found
}

// A clusterError reports that the endpoints belong to the wrong cluster. It is a configuration error,
// so retrying does not help.
type clusterError struct{ err error }

func (e *clusterError) Error() string   { return ErrWrongCluster.Error() + ": " + e.err.Error() }
func (e *clusterError) Unwrap() []error { return []error{ErrWrongCluster, e.err} }

// classify stores the status of a node, and reports whether the node belongs to the client's
// cluster.
func (f *finder) classify(p probe) bool {
	isEndpoint := f.isEndpoint(p.addr)
	node := endpoint.NodeStatus{Endpoint: p.addr, Status: p.status}
	cluster := endpoint.ClusterOf(p.status)
	if p.want.Matches(cluster) {
		if isEndpoint {
			f.answers = withAnswer(f.answers, node)
		}
		return true
	}
	f.faults[p.addr] = fmt.Errorf("it belongs to cluster %s, not %s", cluster, p.want)
	if isEndpoint || f.mayReplaceOwn(node) {
		f.foreign = withAnswer(f.foreign, node)
	}
	if isEndpoint && f.own.found {
		f.conn.warnOnce("endpoint ignored: it belongs to another cluster",
			"endpoint", p.addr, "cluster", cluster.String(), "own", f.own.String())
	}
	return false
}

// mayReplaceOwn reports whether the node's cluster might have been restored from a backup of the
// client's cluster.
//
// A restored node normally reports which cluster its backup came from. Nodes that run an old release
// report neither that cluster nor a process ID. The client assumes that such a node was restored if it
// has the same address as a member of the original cluster. Matching a configured endpoint is not
// enough, because the user might have listed an unrelated cluster by mistake.
func (f *finder) mayReplaceOwn(node endpoint.NodeStatus) bool {
	return endpoint.RestoredFrom(node.Status, f.own.Cluster) ||
		node.Status.GetProcessId() == "" && slices.Contains(f.members, node.Endpoint)
}

// withAnswer adds a node's response to the list, replacing any earlier response from the same
// endpoint.
func withAnswer(answers []endpoint.NodeStatus, node endpoint.NodeStatus) []endpoint.NodeStatus {
	same := func(other endpoint.NodeStatus) bool { return other.Endpoint == node.Endpoint }
	return append(slices.DeleteFunc(answers, same), node)
}

// askAllAddresses finds the endpoints that resolve to multiple IP addresses, and probes each address.
// Because a new client might connect to any of these addresses, it must verify that they all belong to
// the same cluster. Responses that arrive after the timeout are ignored.
func (f *finder) askAllAddresses(ctx context.Context, timeout time.Duration) {
	lookup := f.conn.network.lookup
	if lookup == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, name := range f.conn.endpoints {
		host, port, err := net.SplitHostPort(name)
		if _, notIP := netip.ParseAddr(host); err != nil || notIP == nil {
			continue
		}
		asking.Go(func() {
			ips, err := lookup(ctx, host)
			if err != nil || len(ips) < 2 {
				return // already probed by host name
			}
			for _, ip := range ips[:min(len(ips), maxEndpoints)] {
				addr := net.JoinHostPort(ip, port)
				asking.Go(func() {
					node, err := f.conn.network.statusAt(ctx, name, addr)
					mu.Lock()
					defer mu.Unlock()
					if err == nil && f.own.Matches(endpoint.ClusterOf(node)) {
						f.answers = withAnswer(f.answers, endpoint.NodeStatus{Endpoint: addr, Status: node})
						f.names[addr] = name
					}
				})
			}
		})
	}
	asking.Wait()
}

// statusAt requests the status of the node at addr. The node's TLS certificate must be valid for the
// given server name.
func (n network) statusAt(ctx context.Context, name, addr string) (*coordv1.StatusResponse, error) {
	dial := n.dial
	n.dial = func(ctx context.Context, _ string) (net.Conn, error) { return dial(ctx, addr) }
	l, err := n.link(name)
	if err != nil {
		return nil, err
	}
	defer l.close()
	return coordv1.NewClusterServiceClient(l.cc).Status(ctx, &coordv1.StatusRequest{})
}

// checkSameCluster returns an error if the responding endpoints belong to different clusters. It might
// have to reconnect to them, and allows more time for that if connections are slow.
func (f *finder) checkSameCluster(ctx context.Context, slow bool) error {
	timeout := 2 * probeTimeout
	if slow {
		timeout = connectTimeout
	}
	err := endpoint.CheckSameCluster(endpoint.WithoutLeftovers(f.inOrder(f.answers)), func(addr string) (*coordv1.StatusResponse, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return f.conn.network.statusAt(ctx, cmp.Or(f.names[addr], addr), addr)
	})
	if err != nil {
		return &clusterError{err}
	}
	return nil
}

// inOrder sorts responses for an error message. Resolved IP addresses come first, followed by the
// endpoints in their configured order.
func (f *finder) inOrder(answers []endpoint.NodeStatus) []endpoint.NodeStatus {
	place := func(a endpoint.NodeStatus) int { return slices.Index(f.conn.endpoints, a.Endpoint) }
	slices.SortFunc(answers, func(a, b endpoint.NodeStatus) int {
		return cmp.Or(cmp.Compare(place(a), place(b)), cmp.Compare(a.Endpoint, b.Endpoint))
	})
	return answers
}

// successor is called when the client's cluster stops responding. It looks for a replacement cluster
// that was restored from a backup, and returns the zero Cluster if there is none. It returns an error
// if switching automatically would be unsafe.
func (f *finder) successor() (endpoint.Cluster, error) {
	switch {
	case f.answered || len(f.foreign) == 0:
		return endpoint.Cluster{}, nil
	case !f.own.pinned:
		others := slices.DeleteFunc(slices.Clone(f.foreign), func(a endpoint.NodeStatus) bool { return !f.mayReplaceOwn(a) })
		next, err := endpoint.Successor(f.own.Cluster, f.inOrder(others))
		if err != nil {
			return next, &clusterError{err}
		}
		return next, nil
	case len(f.foreign) == len(f.conn.endpoints):
		return endpoint.Cluster{}, &clusterError{endpoint.MismatchError(f.own.Cluster, f.inOrder(f.foreign))}
	}
	return endpoint.Cluster{}, nil // an unresponsive endpoint may still belong to the client's cluster
}

// loggedLines deduplicates log messages.
type loggedLines struct {
	mu    sync.Mutex
	lines map[string]struct{}
}

// maxLoggedLines limits how many distinct messages are remembered for deduplication. Once the limit is
// reached, new messages are dropped.
const maxLoggedLines = 4 * maxEndpoints

// isNew records a message and reports whether it should be logged.
func (n *loggedLines) isNew(message string, args []any) bool {
	line := message + fmt.Sprint(args...)
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, done := n.lines[line]; done || len(n.lines) >= maxLoggedLines {
		return false
	}
	if n.lines == nil {
		n.lines = make(map[string]struct{})
	}
	n.lines[line] = struct{}{}
	return true
}

// warnOnce logs a warning about the cluster, once per connection. It uses a new goroutine because the
// logger might call back into the client.
func (c *conn) warnOnce(message string, args ...any) {
	if c.findings.isNew(message, args) {
		c.wg.Go(func() { c.network.logger.Warn(message, args...) })
	}
}
