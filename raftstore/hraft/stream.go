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
	// rpcTimeout is the timeout for an RPC to an unresponsive node. It must be longer than a write to a slow
	// disk. It also determines how long a node keeps using a connection whose peer has disappeared.
	rpcTimeout = 3 * time.Second

	// poolSize is the number of pooled connections per node: one for heartbeats, one for entries, and one for
	// votes or Confirm.
	poolSize = 3
)

// NewTransport returns a Raft transport that uses the given stream layer. Closing the transport closes
// the stream layer and all its connections.
func NewTransport(stream raft.StreamLayer) *raft.NetworkTransport {
	return newTransport(&trackedStream{StreamLayer: stream}, rpcTimeout, slog.New(slog.DiscardHandler))
}

func newTransport(stream *trackedStream, timeout time.Duration, logger *slog.Logger) *raft.NetworkTransport {
	stream.conns = make(map[net.Conn]struct{})
	provider, _ := stream.StreamLayer.(raft.ServerAddressProvider)
	return raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		ServerAddressProvider:   provider,
		Stream:                  stream,
		Logger:                  newHCLog(logger),
		MaxPool:                 poolSize,
		Timeout:                 timeout,
		MsgpackUseNewTimeFormat: true,
	})
}

// EncodePeer implements [raft.Transport]. It bypasses the stream's raft.ServerAddressProvider, whose results are
// meaningful only to that stream. Other nodes expect an address in the messages that they receive.
func (*checkedTransport) EncodePeer(_ raft.ServerID, address raft.ServerAddress) []byte {
	return []byte(address)
}

// A trackedStream closes all its connections when it is closed. raft itself closes only the pooled
// connections, and lets the others time out. A trackedStream also limits how long a node waits for the rest
// of a request; see acceptedConn.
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

// An acceptedConn closes the connection if a request has begun and the rest of it does not arrive within rpcTimeout.
// This matters when a leader is partitioned while sending a snapshot. Without the limit, the follower would wait
// minutes for the TCP timeout. It would not vote during that time, which could prevent the election of a new leader.
//
// raft responds to each request before it reads the next one. The first read after a response therefore waits for a
// new request, and all further reads continue that request. Only one goroutine uses the connection at a time.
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
