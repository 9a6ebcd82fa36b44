package server

import (
	"context"
	"net"
	"time"

	"golang.org/x/sync/semaphore"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/encoding"
	"google.golang.org/grpc/peer"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/server/watchbuffer"
)

// newWatchBuffers returns the node's pool of watch buffers. Their memory is charged to capacity.Serving.
func newWatchBuffers(cfg *Config) *watchbuffer.Pool {
	return watchbuffer.New(watchbuffer.Config{
		MaxBytes: cfg.WatchBytes, Logger: cfg.Logger,
		// Like all other serving costs, the buffers are charged at half their size.
		Charge: func(before, after int64) { cfg.Capacity.ChargeNode(after/2 - before/2) },
		Exhausted: func() bool {
			return cfg.Capacity.Exhausted(&capacity.Request{Class: capacity.Serving, Resumes: true}) != ""
		},
	})
}

// newWatchQueue returns the queue for a watch that this node serves or forwards.
func (s *Server) newWatchQueue(ctx context.Context) *watchbuffer.Queue {
	client := s.admission.SessionClient(ctx)
	if cancel, ok := ctx.Value(cancelDirectKey{}).(context.CancelFunc); ok {
		return s.watchBuffers.NewQueue(client, watchbuffer.Link{Abort: cancel})
	}
	// Disable compression, because gRPC would queue a compressed copy of each response. This call fails
	// only if the stream has ended.
	_ = grpc.SetSendCompressor(ctx, encoding.Identity)
	p, _ := peer.FromContext(ctx)
	conn := p.LocalAddr.(connAddr).conn
	// To abort the watch, break the whole connection: a gRPC server cannot reset a single stream, and an
	// error in the trailers would be queued behind the unread response. Set a deadline in the past instead
	// of calling Close, because closing a TLS connection can block.
	link := watchbuffer.Link{Abort: func() { _ = conn.SetDeadline(time.Unix(1, 0)) }}
	if admission.IsForwarded(ctx) {
		link.Window = conn.window
	}
	return s.watchBuffers.NewQueue(client, link)
}

// watch forwards a watch.
func (c *forwardedCall) watch(ctx context.Context, ss grpc.ServerStream) error {
	req := new(coordv1.WatchRequest)
	if err := ss.RecvMsg(req); err != nil {
		return err
	}
	queue := c.f.newWatchQueue(ss.Context())
	defer queue.Close()
	if err := queue.Relay(ctx, ss, c.conn, req); err != nil {
		return c.callError(ctx, err, coordv1.Reason_REASON_NO_LEADER)
	}
	return nil
}

// exposingCredentials gives handlers access to their connection, which gRPC does not expose. It does so by
// wrapping the connection's local address in a connAddr, which handlers can get from peer.FromContext.
type exposingCredentials struct {
	credentials.TransportCredentials
}

// ServerHandshake implements credentials.TransportCredentials.
func (c exposingCredentials) ServerHandshake(raw net.Conn) (net.Conn, credentials.AuthInfo, error) {
	conn, info, err := c.TransportCredentials.ServerHandshake(raw)
	if err != nil {
		return nil, nil, err
	}
	return &exposedConn{conn, semaphore.NewWeighted(watchbuffer.WindowBytes)}, info, nil
}

// Clone implements credentials.TransportCredentials.
func (c exposingCredentials) Clone() credentials.TransportCredentials {
	return exposingCredentials{c.TransportCredentials.Clone()}
}

type exposedConn struct {
	net.Conn
	window *semaphore.Weighted
}

// LocalAddr implements net.Conn.
func (c *exposedConn) LocalAddr() net.Addr { return connAddr{c.Conn.LocalAddr(), c} }

type connAddr struct {
	net.Addr
	conn *exposedConn
}
