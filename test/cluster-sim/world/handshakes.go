package world

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"time"
)

// handshakes is the list of a client's connections, newest first. Dials may run concurrently with the driver.
type handshakes struct{ newest atomic.Pointer[handshakeConn] }

// A handshakeConn records how far its handshake has progressed.
type handshakeConn struct {
	net.Conn
	host     string
	previous *handshakeConn
	greeted  atomic.Pointer[time.Time] // when the node's first bytes arrived
	closed   atomic.Bool
	orphaned bool // the node lost power during the handshake; only the driver uses it
}

// Read implements net.Conn.
func (c *handshakeConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if now := time.Now(); n > 0 {
		c.greeted.CompareAndSwap(nil, &now)
	}
	return n, err
}

// Close implements net.Conn.
func (c *handshakeConn) Close() error {
	c.closed.Store(true)
	return c.Conn.Close()
}

// track returns a function that dials and records the connection.
func (h *handshakes) track(dial dialFunc) dialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		for {
			c := &handshakeConn{Conn: conn, host: hostOf(address), previous: h.newest.Load()}
			if h.newest.CompareAndSwap(c.previous, c) {
				return c, nil
			}
		}
	}
}

// latest returns the latest connection to a host, or nil.
func (h *handshakes) latest(host string) *handshakeConn {
	c := h.newest.Load()
	for c != nil && c.host != host {
		c = c.previous
	}
	return c
}

// powerOff records that the node on a host has lost power. A handshake ends with the first response to Status, which
// a connection cannot identify. It is therefore assumed to last for the given duration after the node's first bytes.
func (h *handshakes) powerOff(host string, duration time.Duration) {
	if c := h.latest(host); c != nil && (c.greeted.Load() == nil || time.Since(*c.greeted.Load()) < duration) {
		c.orphaned = true
	}
}

// areOrphaned reports whether, on each of the servers, the client is waiting for a handshake that a power loss has
// interrupted.
func (h *handshakes) areOrphaned(servers []*server) bool {
	return !slices.ContainsFunc(servers, func(s *server) bool {
		c := h.latest(s.host)
		return c == nil || !c.orphaned || c.closed.Load()
	})
}
