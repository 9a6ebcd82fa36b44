package pool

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
	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/rpc/endpoint"
	"coordd.dev/internal/rpc/retry"
	"coordd.dev/internal/rpc/rpcerror"
)

// This file makes sure that a client talks to one cluster only (rule B9, see package endpoint).

// After a new client finds the leader, it gives the remaining endpoints at least minCompareTime to
// respond. It uses their responses to verify that all endpoints belong to the same cluster.
const minCompareTime = 100 * time.Millisecond

// An ownCluster identifies the cluster that a pool belongs to. If the user does not specify a cluster,
// the pool uses the cluster ID of the first leader it finds.
type ownCluster struct {
	endpoint.Cluster
	pinned bool      // specified by the user, so never switch to a restored cluster
	found  time.Time // when the first route was opened

	candidate           time.Time        // when a node was first able to serve
	comparing, compared bool             // see compareEndpoints
	successor           endpoint.Cluster // see followRestore
	replaced            time.Time        // see checkReplaced
}

// A clusterError reports that the endpoints belong to the wrong cluster. It is a configuration error,
// so retrying does not help.
type clusterError struct{ err error }

func (e *clusterError) Error() string   { return rpcerror.ErrWrongCluster.Error() + ": " + e.err.Error() }
func (e *clusterError) Unwrap() []error { return []error{rpcerror.ErrWrongCluster, e.err} }

func (p *Pool) setCluster(c endpoint.Cluster) {
	p.own.Cluster = c
	p.header.Store(new(c.String()))
}

// ClusterID returns the ID of the cluster, or "" if it is not known yet.
func (p *Pool) ClusterID() string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.own.ID
}

// isOwn reports whether t's link leads to the client's cluster. A discovered address might lead to an unrelated
// machine on the client's network. Until the cluster is known, such an address is therefore trusted only if a
// configured endpoint in the same cluster names it as the leader.
func (p *Pool) isOwn(t *target) bool {
	cluster := endpoint.ClusterOf(t.link.status)
	vouches := func(e *target) bool {
		return e.endpoint && e.link.leader.addr == t.addr && cluster.Matches(endpoint.ClusterOf(e.link.status))
	}
	return !t.link.closed && t.link.status != nil && p.own.Matches(cluster) &&
		(t.endpoint || p.route != nil || slices.ContainsFunc(p.targets, vouches))
}

// foreignNodes returns the endpoints that belong to other clusters, and the members that have been restored from a
// backup.
func (p *Pool) foreignNodes() (nodes []endpoint.NodeStatus) {
	for _, t := range p.targets {
		node := endpoint.NodeStatus{Endpoint: t.addr, Status: t.link.status}
		if p.responds(t) && !p.own.Matches(endpoint.ClusterOf(node.Status)) && (t.endpoint || endpoint.RestoredFrom(node.Status, p.own.Cluster)) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}

// followRestore is called when only other clusters respond. It reports whether one of them was restored from a
// backup of the client's cluster. Because some probe results might be stale, the client switches to the restored
// cluster only after a second round of probes confirms it. followRestore returns an error if switching would be
// unsafe.
func (p *Pool) followRestore() (restored bool, err error) {
	var next endpoint.Cluster
	switch nodes := p.foreignNodes(); {
	case !p.own.pinned:
		next, err = endpoint.Successor(p.own.Cluster, nodes)
	case len(nodes) >= len(p.cfg.Endpoints): // otherwise an unresponsive endpoint may still belong to the client's cluster
		err = endpoint.MismatchError(p.own.Cluster, nodes)
	}
	if err != nil {
		err = &clusterError{err}
		if p.route != nil {
			p.warnOnce("the endpoints no longer belong to this client's cluster", "err", err)
		}
	}
	if next.ID != "" && next == p.own.successor {
		p.warnOnce("the cluster was restored from a backup: switching to the restored cluster", "old", p.own.String(), "new", next.String())
		p.setCluster(next)
	}
	if p.own.successor = next; next.ID != "" {
		p.probeAll()
	}
	return next.ID != "", err
}

// checkReplaced returns an error if all endpoints have belonged to another cluster for the outage limit, and no node of
// the client's own cluster responds. Only responses prove that time has passed, because the process might have been frozen.
func (p *Pool) checkReplaced() error {
	var nodes []endpoint.NodeStatus
	confirmed := p.now
	for _, t := range p.targets[:len(p.cfg.Endpoints)] {
		node := endpoint.NodeStatus{Endpoint: t.addr, Status: t.link.status}
		if !p.responds(t) || !node.Replaces(p.own.Cluster, p.own.pinned) || slices.ContainsFunc(p.targets, p.provesOwnAlive) {
			p.own.replaced = time.Time{}
			return nil
		}
		if nodes = append(nodes, node); t.link.checked.Before(confirmed) {
			confirmed = t.link.checked
		}
	}
	if p.own.replaced = cmp.Or(p.own.replaced, p.now); confirmed.Sub(p.own.replaced) < retry.OutageLimit {
		return nil
	}
	return fmt.Errorf("%w: %w", retry.ErrClusterReplaced, endpoint.ReplacedError(p.own.Cluster, nodes))
}

// compareEndpoints reports whether the endpoints of a new client are known to belong to one cluster. If that is not
// known yet, it starts comparing them in the background. Before comparing, it waits for unresponsive endpoints, but
// only for about as long as the best target took to respond.
func (p *Pool) compareEndpoints(best *target) bool {
	if p.own.compared || p.own.comparing {
		return p.own.compared
	}
	if p.own.candidate.IsZero() {
		p.own.candidate = p.now
		// Probe again any node that failed before the best target was dialled. If the nodes started together, it
		// might be reachable by now.
		for _, t := range p.targets {
			stale := t.link.checked.Before(best.link.activity.created) && t.link.closed
			t.due, t.unsure = stale, t.unsure || stale
		}
	}
	patience := min(max(minCompareTime, p.own.candidate.Sub(best.link.activity.created)), slowAfter)
	var nodes []endpoint.NodeStatus
	for _, t := range p.targets[:len(p.cfg.Endpoints)] {
		if (t.unsure || !t.link.asked.IsZero()) && !p.elapsed(p.own.candidate, patience) {
			return false
		}
		if p.isOwn(t) {
			nodes = append(nodes, endpoint.NodeStatus{Endpoint: t.addr, Status: t.link.status})
		}
	}
	p.own.comparing = true
	p.wg.Go(func() {
		err := p.checkSameCluster(p.running, nodes, patience)
		if err != nil {
			p.update(func() { p.conclude(nil, &clusterError{err}) })
			sleep.For(p.running, retry.MaxDelay)
		}
		p.update(func() {
			if p.own.comparing, p.own.compared = false, err == nil; err != nil {
				p.own.candidate = time.Time{}
				for _, t := range p.targets { // reconnect, because the user might fix the error in DNS or a load balancer
					p.discard(t.link)
					t.link.linkState = linkState{closed: true}
				}
				p.probeAll()
			}
		})
	})
	return false
}

// checkSameCluster returns an error if the nodes belong to different clusters. If an endpoint resolves to several
// IP addresses, the client might connect to any of them. checkSameCluster therefore also compares every such
// address that responds within the timeout.
func (p *Pool) checkSameCluster(ctx context.Context, nodes []endpoint.NodeStatus, timeout time.Duration) error {
	brief, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var mu sync.Mutex
	var resolved []endpoint.NodeStatus
	names := make(map[string]string) // maps resolved addresses back to their endpoints
	var asking sync.WaitGroup
	for _, name := range p.cfg.Endpoints {
		asking.Go(func() {
			addrs := p.resolve(brief, name)
			if len(addrs) < 2 {
				return // already probed by host name
			}
			for _, addr := range addrs[:min(len(addrs), MaxEndpoints)] {
				asking.Go(func() {
					st, err := p.statusAt(brief, name, addr)
					mu.Lock()
					defer mu.Unlock()
					if err == nil && p.cfg.Cluster.Matches(endpoint.ClusterOf(st)) {
						resolved, names[addr] = append(resolved, endpoint.NodeStatus{Endpoint: addr, Status: st}), name
					}
				})
			}
		})
	}
	asking.Wait()
	slices.SortFunc(resolved, func(a, b endpoint.NodeStatus) int { return cmp.Compare(a.Endpoint, b.Endpoint) })
	return endpoint.CheckSameCluster(endpoint.WithoutLeftovers(append(resolved, nodes...)), func(addr string) (*coordv1.StatusResponse, error) {
		return p.statusAt(ctx, cmp.Or(names[addr], addr), addr)
	})
}

// statusAt requests the status of the node at addr, over a temporary connection if the pool has none.
// The node's TLS certificate must be valid for the given name.
func (p *Pool) statusAt(ctx context.Context, name, addr string) (*coordv1.StatusResponse, error) {
	for _, l := range p.links() {
		if a := l.accepted.Load(); l.addr == addr || a != nil && a.remote == addr {
			return l.getStatus(ctx)
		}
	}
	cfg := p.cfg
	cfg.Dial = func(ctx context.Context, _ string) (net.Conn, error) { return p.cfg.Dial(ctx, addr) }
	l, err := openLink(cfg, name)
	if err != nil {
		return nil, err
	}
	defer l.close()
	return l.getStatus(ctx)
}

// resolve returns the addresses of a host name and port. It returns nil if they are unknown, or if the
// host is an IP address.
func (p *Pool) resolve(ctx context.Context, name string) (addrs []string) {
	host, port, err := net.SplitHostPort(name)
	if _, notIP := netip.ParseAddr(host); err != nil || notIP == nil || p.cfg.Lookup == nil {
		return nil
	}
	ips, _ := p.cfg.Lookup(ctx, host) // the dialer reports errors
	for _, ip := range ips {
		addrs = append(addrs, net.JoinHostPort(ip, port))
	}
	return addrs
}
