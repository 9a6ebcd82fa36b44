package endpoint

import "net/netip"

// IsLoopback reports whether host is an address of this machine that no other machine can reach. It looks up
// no names: the only one for which it returns true is localhost.
func IsLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}
