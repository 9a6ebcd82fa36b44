package etcdclient

import (
	"context"
	"net"
	"net/url"
	"path"
	"slices"
	"strings"
	"sync/atomic"
)

// An endpoint is one of the configured addresses. Several members may be reachable through one endpoint.
type endpoint struct {
	name      string // as configured
	address   string // host:port, or the path of a Unix socket
	unix      bool
	authority string // the name that the server's certificate must have, possibly with a port

	login login
	dials atomic.Uint64
}

func parseEndpoint(name string) *endpoint {
	e := &endpoint{name: name, address: name, authority: name}
	if scheme, socket, _ := strings.Cut(name, ":"); scheme == "unix" || scheme == "unixs" {
		e.unix, e.address, e.authority = true, strings.TrimPrefix(socket, "//"), path.Base(socket)
	} else if u, err := url.Parse(name); err == nil && (u.Scheme == "http" || u.Scheme == "https") {
		e.address, e.authority = u.Host, u.Host
	}
	return e
}

func (e *endpoint) dial(ctx context.Context) (net.Conn, error) {
	if e.unix {
		return new(net.Dialer).DialContext(ctx, "unix", e.address)
	}
	host, port, err := net.SplitHostPort(e.address)
	if err != nil {
		return nil, err
	}
	hosts := []string{host}
	if host != "" { // an empty host means the local system
		if hosts, err = net.DefaultResolver.LookupHost(ctx, host); err != nil {
			return nil, err
		}
	}
	var conn net.Conn
	for _, ip := range e.rotate(hosts) {
		if conn, err = new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(ip, port)); err == nil {
			break
		}
	}
	return conn, err
}

// rotate reorders the addresses of a host name so that a different one is first on each call. Otherwise, net.Dialer
// would keep connecting to the same address, even if the member there is unhealthy.
func (e *endpoint) rotate(addresses []string) []string {
	slices.Sort(addresses) // the DNS server may rotate them too
	first := (e.dials.Add(1) - 1) % uint64(len(addresses))
	return slices.Concat(addresses[first:], addresses[:first])
}
