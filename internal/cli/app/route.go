package app

import (
	"context"
	"slices"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/client"
	"coordd.dev/internal/rpc/endpoint"
)

// maxRouteTargets limits how many targets [Nodes.Discover] collects. A call's timeout is divided among
// all targets, so a long list would leave too little time for each one.
const maxRouteTargets = 9

// A Route holds the node addresses of one cluster. Unlike [Nodes], it is safe for concurrent use.
type Route struct {
	app     *App
	cluster endpoint.Cluster
	targets []string // starts with the node that responded most recently

	connectTime time.Duration // copied from Nodes.connectTime
}

// Discover adds the cluster's members to n's targets and returns a Route that contains all targets. It
// reads the members from the status response s. A member is skipped if the connection flags do not
// allow connecting to it (for example, a remote node when TLS is off). After Discover returns, n
// accepts only nodes of that cluster.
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
	return &Route{n.app, n.cluster, slices.Concat(n.targets[n.current:], n.targets[:n.current]), n.connectTime}
}

// OpenNodes returns a Nodes for the route. The caller must close it.
func (r *Route) OpenNodes() *Nodes {
	return &Nodes{app: r.app, targets: r.targets, cluster: r.cluster, clusterSelected: true, connectTime: r.connectTime}
}

// Dial opens a session in the route's cluster.
func (r *Route) Dial(ctx context.Context, action string) (*client.Client, error) {
	return r.app.dialSession(ctx, action, r.targets, client.WithCluster(r.cluster.String()))
}
