package node

import (
	"crypto/tls"
	"net/http"

	"coordd.dev/internal/frontend/console"
	"coordd.dev/internal/frontend/gateway"
)

// newConsole returns this node's console, or nil if the console is disabled.
func (n *Node) newConsole(api *gateway.Gateway, access *access) *console.Console {
	if n.cfg.NoConsole {
		return nil
	}
	cfg := console.Config{
		Conn: api.Conn(), Serving: n.health.serving, NodeID: n.identity.NodeID(), NodeName: n.cfg.Name, Rights: access.rights, Logger: n.logger,
		Hosts: append([]string{n.clientAddress, n.cfg.ListenAdmin}, n.cfg.ConsoleHosts...),
	}
	if n.tls.admin != nil {
		cfg.InCertificate = n.inCertificate
	}
	return console.New(cfg)
}

// inCertificate reports whether the admin port's current certificate is valid for host.
func (n *Node) inCertificate(host string) bool {
	current, err := n.tls.admin.GetConfigForClient(&tls.ClientHelloInfo{})
	return err == nil && current.Certificates[0].Leaf.VerifyHostname(host) == nil
}

// withConsole adds the console's routes to the admin port's handler. c may be nil.
func withConsole(c *console.Console, others http.Handler) http.Handler {
	if c == nil {
		return others
	}
	mux := http.NewServeMux()
	mux.Handle("/", others)
	mux.Handle(console.Path, c)
	mux.Handle("GET /{$}", http.RedirectHandler(console.Path, http.StatusFound))
	return mux
}
