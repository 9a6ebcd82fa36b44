package gateway

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// Hosts lists the host names that clients may use to reach a node. Ports are ignored.
//
// In a DNS rebinding attack, a web page points its own domain at the node, so that the browser treats the
// two as the same origin. The page's requests then have that domain in their Host header. They cannot have
// an IP address or localhost there, so those are always allowed.
type Hosts []string

// Allow reports whether a request may have this Host header.
func (h Hosts) Allow(header string) bool {
	name := HostName(header)
	if _, err := netip.ParseAddr(name); err == nil || name == "localhost" {
		return true
	}
	return name != "" && slices.ContainsFunc(h, func(allowed string) bool { return HostName(allowed) == name })
}

// HostName returns the host of an address in lower case, without its port, brackets or trailing dot.
func HostName(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(address, "[]"), "."))
}

// isRebound reports whether the request reached a loopback address through an unknown host name. It always returns
// false for a TLS connection. TLS defeats DNS rebinding, because the node has no certificate for the page's domain.
func (h Hosts) isRebound(r *http.Request) bool {
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return ok && r.TLS == nil && local.IP.IsLoopback() && !h.Allow(r.Host)
}
