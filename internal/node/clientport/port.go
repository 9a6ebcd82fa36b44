package clientport

import (
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"

	"coordd.dev/internal/rpc/certs"
)

// A Port is the gRPC server's listener. Its HTTP method returns the HTTP server's listener.
type Port struct {
	listener   net.Listener
	tls        *tls.Config
	handshaker *certs.Handshaker
	gate       gate
	grpc, http *queue
	cancel     context.CancelFunc
	running    sync.WaitGroup
}

// Split starts accepting connections from l, and takes ownership of l. A nil conf disables TLS. Otherwise
// conf must offer the protocols h2 and http/1.1, in that order.
//
// With TLS, the connections passed to the servers have a ConnectionState method, like a tls.Conn. The HTTP
// server must be prepared with Configure.
func Split(l net.Listener, conf *tls.Config, h *certs.Handshaker) *Port {
	ctx, cancel := context.WithCancel(context.Background())
	p := &Port{listener: l, tls: conf, handshaker: h, gate: newGate(), grpc: newQueue(l.Addr()), http: newQueue(l.Addr()), cancel: cancel}
	p.running.Go(func() { p.accept(ctx) })
	return p
}

// Accept returns the next gRPC connection, or the next error from the underlying listener.
func (p *Port) Accept() (net.Conn, error) { return p.grpc.Accept() }

// Addr implements net.Listener.
func (p *Port) Addr() net.Addr { return p.listener.Addr() }

// HTTP returns the listener of the HTTP server. Closing it leaves the port open for gRPC.
func (p *Port) HTTP() net.Listener { return p.http }

// Close closes the port for both servers. Connections that they have accepted stay open.
func (p *Port) Close() error {
	p.cancel()
	err := errors.Join(p.grpc.Close(), p.http.Close(), p.listener.Close())
	p.running.Wait()
	return err
}

func (p *Port) accept(ctx context.Context) {
	for {
		conn, err := p.listener.Accept()
		if err == nil {
			p.running.Go(func() { p.dispatch(ctx, conn) })
			p.gate.pass()
			continue
		}
		// The gRPC server backs off after a temporary error, and closes the port after any other error.
		if !p.grpc.put(accepted{err: err}) {
			return
		}
	}
}

// dispatch hands a new connection to the appropriate server, or closes it on failure.
func (p *Port) dispatch(ctx context.Context, raw net.Conn) {
	keepOpen := context.AfterFunc(ctx, func() { _ = raw.Close() })
	c, isHTTP, err := p.classify(ctx, raw)
	if !keepOpen() || err != nil {
		_ = raw.Close()
		return
	}
	to, conn := p.grpc, net.Conn(c)
	if isHTTP {
		to = p.http
	}
	if c.state != nil {
		conn = securedConn{c}
	}
	if !to.put(accepted{conn: conn}) {
		_ = raw.Close()
	}
}

// A queue is a net.Listener whose connections come from put.
type queue struct {
	addr   net.Addr
	next   chan accepted
	closed chan struct{}
	once   sync.Once
}

type accepted struct {
	conn net.Conn
	err  error
}

func newQueue(addr net.Addr) *queue {
	return &queue{addr: addr, next: make(chan accepted), closed: make(chan struct{})}
}

// put blocks until Accept receives the given value. It returns false if the queue is closed first.
func (q *queue) put(a accepted) bool {
	select {
	case q.next <- a:
		return true
	case <-q.closed:
		return false
	}
}

// Accept implements net.Listener.
func (q *queue) Accept() (net.Conn, error) {
	select {
	case a := <-q.next:
		return a.conn, a.err
	case <-q.closed:
		return nil, net.ErrClosed
	}
}

// Addr implements net.Listener.
func (q *queue) Addr() net.Addr { return q.addr }

// Close implements net.Listener.
func (q *queue) Close() error {
	q.once.Do(func() { close(q.closed) })
	return nil
}
