package hraft

import (
	"fmt"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// rpcTimeout limits an RPC to a node that does not answer. It must be longer than a write of a slow
	// disk. It is also how long a node keeps using a connection whose other end is gone.
	rpcTimeout = 3 * time.Second

	// poolSize is the number of connections kept to each node: for heartbeats, entries, and votes or Confirm.
	poolSize = 3
)

// NewTransport returns a Raft transport that uses the given stream layer. Closing the transport closes
// the stream layer and all its connections. The logger may be nil.
func NewTransport(stream raft.StreamLayer, logger *slog.Logger) *raft.NetworkTransport {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	return newTransport(&trackedStream{StreamLayer: stream}, rpcTimeout, logger)
}

func newTransport(stream *trackedStream, timeout time.Duration, logger *slog.Logger) *raft.NetworkTransport {
	stream.conns = make(map[net.Conn]struct{})
	return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:                  stream,
		Logger:                  newHCLog(logger),
		MaxPool:                 poolSize,
		Timeout:                 timeout,
		MsgpackUseNewTimeFormat: true,
	})
}

// A trackedStream closes all its connections when it is closed. raft closes only those in its pool, and
// waits until the others time out. It also limits how long a node waits for the rest of a request, see
// acceptedConn.
type trackedStream struct {
	raft.StreamLayer
	onClosed func() // called when another node has closed a connection; may be nil

	mu     sync.Mutex
	conns  map[net.Conn]struct{}
	closed bool
}

// Accept implements [net.Listener].
func (s *trackedStream) Accept() (net.Conn, error) {
	c, err := s.track(s.StreamLayer.Accept())
	if err != nil {
		return nil, err
	}
	return &acceptedConn{Conn: c, onClosed: s.onClosed}, nil
}

// Dial implements [raft.StreamLayer].
func (s *trackedStream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return s.track(s.StreamLayer.Dial(to, timeout))
}

// Close implements [net.Listener].
func (s *trackedStream) Close() error {
	err := s.StreamLayer.Close()
	s.mu.Lock()
	s.closed = true
	conns := s.conns
	s.conns = nil
	s.mu.Unlock()
	for c := range conns {
		_ = c.Close()
	}
	return err
}

func (s *trackedStream) track(c net.Conn, err error) (net.Conn, error) {
	if err != nil {
		return nil, err // raft logs it
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		_ = c.Close()
		return nil, fmt.Errorf("transport: %w", net.ErrClosed)
	}
	s.conns[c] = struct{}{}
	return &trackedConn{Conn: c, stream: s}, nil
}

type trackedConn struct {
	net.Conn
	stream *trackedStream
}

// Close implements [net.Conn].
func (c *trackedConn) Close() error {
	c.stream.mu.Lock()
	delete(c.stream.conns, c.Conn)
	c.stream.mu.Unlock()
	return c.Conn.Close()
}

// An acceptedConn fails, and closes the connection, if the rest of a request does not arrive within
// rpcTimeout. Without this limit, a follower whose leader is cut off while it sends a snapshot waits until TCP
// gives up the connection, which takes minutes. Meanwhile the follower does not vote, so that there may be no
// new leader.
//
// raft answers each request before it reads the next one. A second read since the last response is therefore
// for the rest of a request. Only one goroutine at a time uses the connection.
type acceptedConn struct {
	net.Conn
	onClosed  func() // may be nil
	inRequest bool
}

// Read implements [net.Conn].
func (c *acceptedConn) Read(b []byte) (int, error) {
	if !c.inRequest { // the next request may come at any time
		n, err := c.Conn.Read(b)
		c.inRequest = true
		if err != nil && c.onClosed != nil {
			c.onClosed()
		}
		return n, err
	}
	if err := c.SetReadDeadline(time.Now().Add(rpcTimeout)); err != nil {
		return 0, err
	}
	n, err := c.Conn.Read(b)
	if err != nil {
		_ = c.Close() // err is the more important error
		return n, err
	}
	return n, c.SetReadDeadline(time.Time{})
}

// Write implements [net.Conn].
func (c *acceptedConn) Write(b []byte) (int, error) {
	c.inRequest = false
	return c.Conn.Write(b)
}
