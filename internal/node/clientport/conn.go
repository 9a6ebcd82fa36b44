package clientport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/http"
	"sync"
)

// A conn is a connection whose first bytes were read ahead. Read returns them again. Later reads pass the port's gate.
type conn struct {
	net.Conn                      // a *tls.Conn if the port has TLS
	state    *tls.ConnectionState // nil in plain text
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

// CloseWrite lets the HTTP server deliver its refusal of a request that it has not read to the end.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// A securedConn shows the gRPC server that the TLS handshake is done. The HTTP server gets a conn
// instead, because it serves HTTP/2 only on a *tls.Conn or on what it takes for plain text.
type securedConn struct{ *conn }

// ConnectionState returns the result of the handshake.
func (c securedConn) ConnectionState() tls.ConnectionState { return *c.state }

type stateKey struct{}

// Configure prepares a server for the listener from Port.HTTP: it serves HTTP/1 and HTTP/2, and its
// requests have the TLS state of their connection. Its Shutdown does not wait for connections that have
// not sent a request. Set the server's Handler first.
func Configure(s *http.Server) {
	s.Protocols = new(http.Protocols)
	s.Protocols.SetHTTP1(true)
	s.Protocols.SetUnencryptedHTTP2(true)
	s.ConnContext = func(ctx context.Context, accepted net.Conn) context.Context {
		if c, ok := accepted.(*conn); ok {
			return context.WithValue(ctx, stateKey{}, c.state)
		}
		return ctx
	}
	closeUnusedAtShutdown(s)
	next := s.Handler
	s.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		withState := *r
		withState.TLS, _ = r.Context().Value(stateKey{}).(*tls.ConnectionState)
		next.ServeHTTP(w, &withState)
	})
}

// closeUnusedAtShutdown closes connections without a first request when s shuts down. By itself, s
// closes only those that are idle after a request.
func closeUnusedAtShutdown(s *http.Server) {
	var unused sync.Map // of net.Conn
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
