package signin

import (
	"net"
	"net/netip"
	"slices"
	"strings"
)

// AllowsHost reports whether the console may answer a request with this Host header.
//
// A web page can make its own domain point at the node, and so get the origin of the console (DNS
// rebinding). Its requests then name that domain. They cannot name an IP address or localhost, so these
// are always allowed.
func (g *Guard) AllowsHost(header string) bool {
	host := normalHost(header)
	if _, err := netip.ParseAddr(host); err == nil || host == "localhost" {
		return true
	}
	if host == "" {
		return false
	}
	return slices.ContainsFunc(g.cfg.Hosts, func(allowed string) bool { return normalHost(allowed) == host }) ||
		g.cfg.InCertificate != nil && g.cfg.InCertificate(host)
}

// normalHost returns a host in small letters, without port, brackets and final dot.
func normalHost(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(address, "[]"), "."))
}
