package clientport

import (
	"crypto/tls"
	"net"
	"net/http"
	"sync"

	"coordd.dev/internal/rpc/certs"
)

// A conn is a connection whose first bytes were read ahead. Read replays those bytes first. Later reads go
// through the port's gate.
type conn struct {
	net.Conn                      // a *tls.Conn if the port has TLS
	state    *tls.ConnectionState // nil without TLS
	ahead    []byte
	gate     gate
}

// Read implements net.Conn.
func (c *conn) Read(p []byte) (int, error) {
	if len(c.ahead) == 0 {
		defer c.gate.pass()
		return c.Conn.Read(p)
	}
	n := copy(p, c.ahead)
	if c.ahead = c.ahead[n:]; len(c.ahead) == 0 {
		c.ahead = nil // frees the buffer
	}
	return n, nil
}

// CloseWrite half-closes the connection. The HTTP server needs this to deliver an error response to a
// request that it has not fully read.
func (c *conn) CloseWrite() error { return certs.CloseWrite(c.Conn) }

// A securedConn tells a server that the TLS handshake is complete.
type securedConn struct{ *conn }

// ConnectionState returns the result of the handshake.
func (c securedConn) ConnectionState() tls.ConnectionState { return *c.state }

// Configure prepares s to serve the listener returned by Port.HTTP. It enables HTTP/1 and HTTP/2, and keeps
// Shutdown from waiting for connections that have not sent a request.
func Configure(s *http.Server) {
	s.Protocols = new(http.Protocols)
	s.Protocols.SetHTTP1(true)
	s.Protocols.SetHTTP2(true)
	s.Protocols.SetUnencryptedHTTP2(true)
	closeUnusedAtShutdown(s)
}

// closeUnusedAtShutdown changes the shutdown of s so that it also closes connections that have never sent a request.
// By default, a shutdown closes only connections that are idle after a request.
func closeUnusedAtShutdown(s *http.Server) {
	var unused sync.Map // keys are net.Conn values
	s.ConnState = func(c net.Conn, state http.ConnState) {
		if state == http.StateNew {
			unused.Store(c, nil)
		} else {
			unused.Delete(c)
		}
	}
	s.RegisterOnShutdown(func() {
		for c := range unused.Range {
			_ = c.(net.Conn).Close()
		}
	})
}
