package app

import (
	"context"
	"slices"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/endpoint"
)

// maxRouteTargets limits the endpoints together with the members that [Nodes.Discover] adds. All of them
// share the time of one call.
const maxRouteTargets = 9

// A Route leads to the nodes of one cluster. Unlike [Nodes], it may be used by several goroutines.
type Route struct {
	app     *App
	cluster endpoint.Cluster
	targets []string // the one that answered last comes first
}

// Discover restricts n to the cluster of the node that has answered with s, and adds the other members to
// which the flags allow a connection. It returns the route to all of them.
func (n *Nodes) Discover(s *coordv1.StatusResponse) *Route {
	if n.cluster.ID == "" {
		n.cluster, n.clusterSelected = endpoint.ClusterOf(s), true
	}
	for _, m := range s.GetMembers() {
		address := m.GetClientAddress()
		allowed := n.app.CheckEndpoint(address) == nil
		if allowed && m.GetId() != s.GetNodeId() && !slices.Contains(n.targets, address) && len(n.targets) < maxRouteTargets {
			n.targets = append(n.targets, address)
		}
	}
	return &Route{n.app, n.cluster, slices.Concat(n.targets[n.current:], n.targets[:n.current])}
}

// OpenNodes returns the nodes of the route. The caller must close them.
func (r *Route) OpenNodes() *Nodes {
	return &Nodes{app: r.app, targets: r.targets, cluster: r.cluster, clusterSelected: true}
}

// Dial opens a session in the cluster of the route.
func (r *Route) Dial(ctx context.Context, action string) (*client.Client, error) {
	a := *r.app
	a.tls.cluster = r.cluster.String()
	return a.dialSession(ctx, action, r.targets)
}
