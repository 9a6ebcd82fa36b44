package node

import (
	"net"
	"net/http"

	"coordd.dev/internal/node/clientport"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/capacity"
)

// openClientPort serves the JSON API on the client port, and returns a listener for the port's gRPC
// connections. Closing that listener closes the port.
func (n *Node) openClientPort(api http.Handler, refusals *telemetry.Refusals) (net.Listener, *httpServer) {
	limited := admission.LimitConnections(n.ports.Client, n.connectionLimits(capacity.ConnectionCost+capacity.TransportCost, refusals))
	port := clientport.Split(certs.CloseOnExpiry(limited), n.tls.client, n.tls.handshaker)
	s := n.newHTTPServer(whenServing(n.health, api))
	clientport.Configure(s.http)
	s.start(port.HTTP())
	return port, s
}
