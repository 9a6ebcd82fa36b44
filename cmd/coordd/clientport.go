package main

import (
	"net"
	"net/http"

	"coordd.dev/internal/node/clientport"
	"coordd.dev/internal/node/gateway"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/telemetry"
)

// openClientPort serves the API as JSON on the client port, and returns the listener for the port's
// gRPC connections. Closing that listener closes the port.
func (n *node) openClientPort(api http.Handler, refusals *telemetry.Refusals) (net.Listener, *httpServer) {
	limited := admission.LimitConnections(n.ports.client, admission.ConnectionLimits{Logger: n.logger, Refusals: refusals})
	port := clientport.Split(limited, n.tls.client)
	s := n.newHTTPServer(whenServing(n.health, api))
	clientport.Configure(s.http)
	s.start(port.HTTP())
	return port, s
}

// describe tells the gateway what this node knows about its cluster.
func (n *node) describe() gateway.Node {
	srv := n.server.Load()
	if srv == nil {
		return gateway.Node{}
	}
	var node gateway.Node
	node.Leader, node.HasLeader = srv.Leader()
	if cluster := srv.Cluster(); cluster.ID != "" {
		node.Cluster = cluster.String()
	}
	return node
}
