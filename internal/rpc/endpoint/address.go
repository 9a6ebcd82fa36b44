package endpoint

import (
	"net"
	"net/netip"
)

// IsLoopback reports whether host is a loopback address, which no other machine can reach. It does not
// resolve names: the only name that it accepts is localhost.
func IsLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

// Hints for endpoints at which no node responds.
const (
	StartClusterHint = "start one: coordd dev"
	CheckNodesHint   = "check the address, and that the node is running and reachable"
	WrongPortHint    = "use a node's client port (7600 by default), not its peer, admin or Redis port, and make sure that any proxy supports HTTP/2"
)

// NoResponseHint returns the hint to show when none of the addresses responds. It suggests starting a
// development cluster only if all of them are loopback addresses.
func NoResponseHint(addresses []string) string {
	for _, address := range addresses {
		if host, _, _ := net.SplitHostPort(address); !IsLoopback(host) {
			return CheckNodesHint
		}
	}
	return StartClusterHint
}
