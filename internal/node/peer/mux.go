package peer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
)

const (
	// handshakeTimeout limits the time from opening a connection to completing its handshake. Like the other
	// connection timeouts, it is extended by Mux.SetupAllowance.
	handshakeTimeout = 5 * time.Second

	// defaultMaxConns limits the number of inbound connections. Each other member opens about five.
	defaultMaxConns = 512

	// rejectionLogInterval limits how often each kind of rejection is logged, because raft redials constantly.
	rejectionLogInterval = 10 * time.Second
)

// A MuxConfig configures a Mux. Fields with a documented default use it when they are zero.
type MuxConfig struct {
	// Listener is the peer port. Mux.Close closes it.
	Listener net.Listener
	// Dial opens a connection to the peer port of another node. The default is TCP.
	Dial func(ctx context.Context, address string) (net.Conn, error)
	// TLS secures inbound and outbound connections. If it is nil, connections use plaintext and nodes are not
	// authenticated.
	TLS *TLS

	Identity *Identity
	Address  string   // host:port at which others reach Listener
	Join     []string // sorted; a fresh node adopts a cluster id only from these addresses

	// SelfInfo returns the name, process id, addresses, leader and progress of this node. The Mux
	// adds the rest.
	SelfInfo func() NodeInfo
	// Members returns the engine's view of the configuration, or nil until the engine is running.
	Members func() []raftstore.Member

	// LastIndex returns this node's last log index: the last index on disk at startup, or the applied index if
	// that is higher. known is false until the node has read its log, which happens before raft dials.
	LastIndex func() (index uint64, known bool)

	// Etcd specifies whether this node runs an embedded etcd member, which accepts connections from Mux.Etcd.
	Etcd bool

	// OnRefused is called for each rejected connection with the remote address, the node id that the other node
	// claims (if any), and the reason. It may be nil.
	OnRefused func(address, nodeID, why string)

	MaxConns int // limit on inbound connections; default 512
	Logger   *slog.Logger
}

func (c MuxConfig) withDefaults() MuxConfig {
	if c.Dial == nil {
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "tcp", address)
		}
	}
	if c.OnRefused == nil {
		c.OnRefused = func(string, string, string) {}
	}
	if c.Members == nil {
		c.Members = func() []raftstore.Member { return nil }
	}
	if c.LastIndex == nil {
		c.LastIndex = func() (uint64, bool) { return 0, false }
	}
	c.MaxConns = cmp.Or(c.MaxConns, defaultMaxConns)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	return c
}

// A Mux is a node's peer port. It performs the handshake on every inbound and outbound connection, and routes
// each inbound connection to a listener according to the connection's purpose.
type Mux struct {
	cfg   MuxConfig
	raft  *RaftLayer
	calls *connListener
	wg    sync.WaitGroup  // the goroutines that accept connections, perform handshakes, or run measureSetup
	open  context.Context //nolint:containedctx // cancelled by Close
	stop  context.CancelFunc

	failed chan struct{} // closed when err is set

	unreachableTerm atomic.Uint64 // see NodeInfo.UnreachableTerm
	removed         atomic.Bool   // see Removed
	claims          chan Claim    // see Claims

	moveAdvice atomic.Pointer[string] // see MoveAdvice

	mu                sync.Mutex
	closed            bool
	etcd              *connListener
	err               error                      // why this node must exit
	conns             map[net.Conn]struct{}      // open inbound connections, which Close closes
	pending           int                        // number of conns that have not finished their handshake
	acceptedAt        time.Time                  // when the last connection was accepted, even if it was then dropped
	rejectionLogged   map[responseCode]time.Time // when each kind of rejection was last logged
	reportedAddresses map[string]string          // the address that each node last reported, by node id
	routes            map[string]route           // for members that are not at their listed address, by node id
	contacts          map[string]reportedContact // members that have responded, by node id
	setupTimes        map[string]setupTime       // by address
	measuring         map[string]bool            // addresses for which measureSetup is running
}

// NewMux returns a Mux that starts serving cfg.Listener immediately.
func NewMux(cfg MuxConfig) *Mux {
	m := &Mux{
		cfg:               cfg.withDefaults(),
		failed:            make(chan struct{}),
		claims:            make(chan Claim, 1),
		conns:             make(map[net.Conn]struct{}),
		rejectionLogged:   make(map[responseCode]time.Time),
		reportedAddresses: make(map[string]string),
		contacts:          make(map[string]reportedContact),
		setupTimes:        make(map[string]setupTime),
		measuring:         make(map[string]bool),
	}
	m.open, m.stop = context.WithCancel(context.Background())
	m.raft = &RaftLayer{newConnListener(m, handshakeTimeout)}
	m.calls = newConnListener(m, handshakeTimeout)
	m.etcd = newConnListener(m, etcdAcceptTimeout)
	m.wg.Go(m.accept)
	return m
}

// Close closes the inbound connections and waits for the Mux's goroutines to exit. Close raft's transport
// first, because it owns the outbound connections.
func (m *Mux) Close() error {
	m.mu.Lock()
	if m.closed {
		m.mu.Unlock()
		return nil
	}
	m.closed = true
	conns := slices.Collect(maps.Keys(m.conns))
	m.mu.Unlock()

	m.stop()
	err := m.cfg.Listener.Close()
	for _, c := range conns {
		_ = c.Close()
	}
	m.wg.Wait()
	if err != nil && !errors.Is(err, net.ErrClosed) {
		return fmt.Errorf("close peer port: %w", err)
	}
	return nil
}

// accept accepts connections until the listener is closed. After any other error, such as running out of file
// descriptors, it waits and retries, because a node cannot work without its peer port.
func (m *Mux) accept() {
	const retryInterval = 50 * time.Millisecond
	for {
		conn, err := m.cfg.Listener.Accept()
		switch {
		case err == nil:
			m.startHandshake(conn)
		case errors.Is(err, net.ErrClosed):
			return
		default:
			m.cfg.Logger.Debug("peer port cannot accept a connection", "err", err) // the node's listener already logs this as an error
			if !sleep.For(m.open, retryInterval) {
				return
			}
		}
	}
}

// startHandshake handles an inbound connection in a new goroutine. It closes the connection instead if there are
// already MaxConns connections, or if half that many are still in their handshake. Hosts that connect and send nothing
// can fill the handshake slots and lock members out, but only until their handshakes time out.
func (m *Mux) startHandshake(conn net.Conn) {
	m.mu.Lock()
	m.acceptedAt = time.Now()
	if m.closed || len(m.conns) >= m.cfg.MaxConns || m.pending >= (m.cfg.MaxConns+1)/2 {
		m.mu.Unlock()
		m.cfg.Logger.Debug("peer port dropped a connection: too many connections", "from", conn.RemoteAddr())
		_ = conn.Close()
		return
	}
	m.conns[conn] = struct{}{}
	m.pending++
	m.wg.Go(func() { m.handleConn(conn) })
	m.mu.Unlock()
}

// closeConn closes an inbound connection, so that it no longer counts against MaxConns.
func (m *Mux) closeConn(conn net.Conn) error {
	m.mu.Lock()
	delete(m.conns, underlying(conn))
	m.mu.Unlock()
	return conn.Close()
}

// handleConn performs the handshake, and then either responds with a NodeInfo or passes the connection to a
// listener. It returns within handshakeTimeout, unless it dials back or a listener has taken the connection.
func (m *Mux) handleConn(conn net.Conn) {
	deadline := time.Now().Add(handshakeTimeout + m.SetupAllowance()) // findMember may have to connect to other nodes
	_ = conn.SetDeadline(deadline)                                    // if this fails, so does the first read
	var to *connListener
	var req handshakeRequest
	conn, cert, err := m.acceptTLS(conn)
	if err == nil {
		conn, to, req, err = m.route(conn, cert)
	}
	m.mu.Lock()
	m.pending--
	m.mu.Unlock()
	switch {
	case err != nil:
	case to == nil:
		if err = m.sendInfo(conn); err == nil && req.Cluster != "" && req.Target != "" {
			m.serveDialBack(conn, req.Node)
		}
	default:
		_ = conn.SetDeadline(time.Time{})
		if to.deliver(conn, min(to.acceptTimeout, time.Until(deadline))) {
			return
		}
		err = errors.New("no server is accepting this type of connection yet")
	}
	if err != nil {
		m.cfg.Logger.Debug("peer connection refused", "from", conn.RemoteAddr(), "err", err)
	}
	_ = m.closeConn(conn)
}

// route returns the listener that should receive the connection, or nil if the Mux itself should respond with
// its NodeInfo.
func (m *Mux) route(conn net.Conn, cert *peerCert) (_ net.Conn, _ *connListener, req handshakeRequest, err error) {
	if alone := m.cfg.Identity.IsOnlyMember(); m.cfg.Etcd || alone { // a wiped node may have lost its --engine too
		peeked, isEtcd, err := peekEtcd(conn)
		if err != nil {
			return peeked, nil, req, err
		}
		if isEtcd && alone && (cert == nil || cert.problem == "") {
			peeked.reader = m.recordEtcdClaim(peeked.reader)
		}
		if isEtcd && m.cfg.Etcd {
			m.mu.Lock()
			etcd := m.etcd
			m.mu.Unlock()
			return peeked, etcd, req, m.checkEtcdCert(peeked, cert)
		}
		conn = peeked
	}
	req, err = m.acceptHandshake(conn, cert)
	if err != nil {
		return conn, nil, req, err
	}
	m.storeReportedAddress(req, cert)
	switch req.Purpose {
	case purposeRaft:
		return conn, m.raft.connListener, req, nil
	case purposeCalls:
		return conn, m.calls, req, nil
	default:
		return conn, nil, req, nil
	}
}

// ReportedAddress returns the peer address that a member last reported for itself. It is empty if the two nodes have
// not connected since this node started. For a member that is presumed to have moved to an unknown address, it is the
// listed address followed by raftstore.MovedMark.
func (m *Mux) ReportedAddress(nodeID string) string {
	if nodeID == m.cfg.Identity.NodeID() {
		return m.cfg.Address
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.reportedAddresses[nodeID]
}

// storeReportedAddress records the address that a member reports. With TLS, the certificate must also be valid for
// the member's previous address. Otherwise, any node could impersonate another member and claim to have moved.
func (m *Mux) storeReportedAddress(req handshakeRequest, cert *peerCert) {
	member, ok := memberByID(m.cfg.Members(), req.Node)
	if !ok || req.Node == m.cfg.Identity.NodeID() || req.Cluster == "" || CheckAddress(req.Address) != nil ||
		cert != nil && cert.hostProblem(member.Address) != "" {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.reportedAddresses[req.Node] = req.Address
	if m.routes[req.Node].to != req.Address {
		delete(m.routes, req.Node) // it is out of date
	}
}
