package peer

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
)

// etcdAcceptTimeout is how long a connection waits for this node's etcd member to start. It is short because
// members query each other during startup, so a long wait would delay all members that start at the same time.
// They retry if a query fails.
const etcdAcceptTimeout = 100 * time.Millisecond

// A connListener is a net.Listener for the inbound connections of one purpose.
type connListener struct {
	mux           *Mux
	acceptTimeout time.Duration // how long a connection waits for Accept
	conns         chan net.Conn
	open          context.Context //nolint:containedctx // cancelled when the listener or the Mux is closed
	stop          context.CancelFunc
}

func newConnListener(m *Mux, acceptTimeout time.Duration) *connListener {
	open, stop := context.WithCancel(m.open)
	return &connListener{mux: m, acceptTimeout: acceptTimeout, conns: make(chan net.Conn), open: open, stop: stop}
}

// Accept returns the next inbound connection.
func (l *connListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.conns:
		return inboundConn{conn, l.mux}, nil
	case <-l.open.Done():
	}
	return nil, fmt.Errorf("accept peer connection: %w", net.ErrClosed)
}

// deliver passes a connection to Accept, and returns false if it is not accepted in time. Waiting lets other
// nodes connect while the listener's server is still starting.
func (l *connListener) deliver(conn net.Conn, timeout time.Duration) bool {
	select {
	case l.conns <- conn:
		return true
	case <-l.open.Done():
	case <-time.After(timeout):
	}
	return false
}

// Close unblocks Accept. Accepted connections stay open until their users or the Mux close them.
func (l *connListener) Close() error {
	l.stop()
	return nil
}

// Addr returns the address at which other nodes reach this one.
func (l *connListener) Addr() net.Addr { return netAddr(l.mux.cfg.Address) }

// A netAddr is a host:port as configured. The host need not resolve on this machine.
type netAddr string

func (netAddr) Network() string  { return "tcp" }
func (a netAddr) String() string { return string(a) }

// An inboundConn counts against MuxConfig.MaxConns until it is closed.
type inboundConn struct {
	net.Conn
	mux *Mux
}

// Close closes the connection, so that it no longer counts against the limit.
func (c inboundConn) Close() error { return c.mux.closeConn(c.Conn) }

// Calls returns the listener for connections on which other nodes forward client calls.
func (m *Mux) Calls() net.Listener { return m.calls }

// Etcd returns a listener for connections from other etcd members. It requires MuxConfig.Etcd. Each call returns a
// new listener that replaces the previous one, because a member that fails to start closes its listener.
func (m *Mux) Etcd() net.Listener {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.etcd = newConnListener(m, etcdAcceptTimeout)
	return m.etcd
}

// A prefixedConn is a connection that replays some bytes that were already read from it.
type prefixedConn struct {
	net.Conn
	reader io.Reader
}

// Read implements net.Conn.
func (c prefixedConn) Read(b []byte) (int, error) { return c.reader.Read(b) }

// peekEtcd reports whether a connection comes from an etcd member, which always starts with an HTTP GET or POST
// request. It reads only len(magic) bytes.
func peekEtcd(conn net.Conn) (peeked prefixedConn, isEtcd bool, err error) {
	var head [len(magic)]byte
	if _, err := io.ReadFull(conn, head[:]); err != nil {
		return prefixedConn{conn, conn}, false, err
	}
	start := string(head[:])
	peeked = prefixedConn{conn, io.MultiReader(bytes.NewReader(head[:]), conn)}
	return peeked, strings.HasPrefix(start, "GET /") || start == "POST /", nil
}

// A RaftLayer carries raft's connections over the peer port. It is the raft.StreamLayer of a
// NetworkTransport.
type RaftLayer struct{ *connListener }

var _ raft.StreamLayer = (*RaftLayer)(nil)

// Raft returns the layer for raft's connections.
func (m *Mux) Raft() *RaftLayer { return m.raft }

// ServerAddr implements raft.ServerAddressProvider. It makes raft dial members and pool their connections by node id.
// If two members swapped addresses, raft would otherwise count the response of one as that of the other.
func (*RaftLayer) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	return raft.ServerAddress(id), nil
}

// Dial connects to the member with the given node id or listed address. It fails if a different node responds
// (invariant 3).
func (l *RaftLayer) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	members := l.mux.cfg.Members()
	i := slices.IndexFunc(members, func(m raftstore.Member) bool { return m.ID == string(to) || m.Address == string(to) })
	if i < 0 {
		return nil, fmt.Errorf("dial peer %s: %w", to, ErrNotMember)
	}
	nodeID, address := members[i].ID, members[i].Address
	if l.open.Err() != nil {
		return nil, fmt.Errorf("dial peer %s: %w", address, net.ErrClosed)
	}
	if timeout <= 0 {
		timeout = handshakeTimeout
	}
	// Raft waits for pending dials when it shuts down, so Close must cancel them.
	ctx, cancel := context.WithTimeout(l.open, timeout+l.mux.SetupAllowance())
	defer cancel()
	return l.mux.dial(ctx, purposeRaft, address, nodeID)
}
