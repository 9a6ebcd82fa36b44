package gateway

import (
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
)

// Hosts are the names by which clients may ask for a node. Ports are ignored.
//
// A web page can make its own domain point at the node, and so get the node's origin (DNS rebinding).
// Its requests then name that domain. They cannot name an IP address or localhost, so these are always allowed.
type Hosts []string

// Allow reports whether a request may have this Host header.
func (h Hosts) Allow(header string) bool {
	name := HostName(header)
	if _, err := netip.ParseAddr(name); err == nil || name == "localhost" {
		return true
	}
	return name != "" && slices.ContainsFunc(h, func(allowed string) bool { return HostName(allowed) == name })
}

// HostName returns a host in small letters, without port, brackets and final dot.
func HostName(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(address, "[]"), "."))
}

// isRebound reports whether an unknown name led the request to a loopback address. With TLS, DNS
// rebinding fails, because the node has no certificate for the domain.
func (h Hosts) isRebound(r *http.Request) bool {
	local, ok := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
	return ok && r.TLS == nil && local.IP.IsLoopback() && !h.Allow(r.Host)
}
