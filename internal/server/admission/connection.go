package admission

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"sync/atomic"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/internal/server/protocol"
)

// Limits on blocked calls, each of which needs a goroutine.
const (
	maxWaitingCalls = 200    // per connection, including calls that are forwarded to the leader
	maxGatewayCalls = 10_000 // total for the gateway's direct calls; raised if Quota.Calls requires more
)

// A connection holds this node's state for a connection from a client or another node.
type connection struct {
	fromNode     bool
	maxWaiting   int64
	waitingCalls atomic.Int64
	turn         chan struct{} // semaphore that lets the connection's streams into PaceStream's queue one at a time
}

func newConnection(fromNode bool, maxWaiting int64) *connection {
	return &connection{fromNode: fromNode, maxWaiting: maxWaiting, turn: make(chan struct{}, 1)}
}

func (c *Controller) connectionOf(ctx context.Context) *connection {
	if l, ok := ctx.Value(connectionKey{}).(*connection); ok {
		return l
	}
	return c.gateway
}

type connectionKey struct{}

// FromNodes marks the connections that l accepts as coming from other nodes. Nodes forward calls, and are trusted to
// identify the original caller.
func FromNodes(l net.Listener) net.Listener { return markedListener{l} }

// A markedListener marks its connections as coming from other nodes. The mark is the Go type of the remote address,
// because gRPC exposes nothing else about a connection.
type markedListener struct{ net.Listener }

// Accept implements net.Listener.
func (l markedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return markedConn{c}, nil
}

type markedConn struct{ net.Conn }

// RemoteAddr implements net.Conn.
func (c markedConn) RemoteAddr() net.Addr { return nodeAddr{c.Conn.RemoteAddr()} }

type nodeAddr struct{ net.Addr }

// ConnectionTagger is a stats.Handler that attaches state to each connection, because gRPC has no other hook for new
// connections. It also counts messages that are rejected as too large.
type ConnectionTagger struct {
	Refusals *telemetry.Refusals
	Capacity *capacity.Guard
}

// TagConn implements stats.Handler.
func (ConnectionTagger) TagConn(ctx context.Context, info *stats.ConnTagInfo) context.Context {
	_, fromNode := info.RemoteAddr.(nodeAddr)
	return context.WithValue(ctx, connectionKey{}, newConnection(fromNode, maxWaitingCalls))
}

// TagRPC implements stats.Handler.
func (ConnectionTagger) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context { return ctx }

// HandleRPC implements stats.Handler.
func (t ConnectionTagger) HandleRPC(ctx context.Context, s stats.RPCStats) {
	end, ok := s.(*stats.End)
	if ok && status.Code(end.Error) == codes.ResourceExhausted && !apierror.HasReason(end.Error) && !IsForwarded(ctx) {
		t.Refusals.Add(telemetry.LimitSize, 1)
	}
}

// HandleConn implements stats.Handler.
func (t ConnectionTagger) HandleConn(_ context.Context, s stats.ConnStats) {
	switch s.(type) {
	case *stats.ConnBegin:
		t.Capacity.ChargeNode(capacity.TransportCost)
	case *stats.ConnEnd:
		t.Capacity.ChargeNode(-capacity.TransportCost)
	}
}

// LimitWaitingCall counts a potentially blocking call until leave is called. It rejects the call if the connection
// has too many. Forwarded calls have already been counted by the forwarding node.
func (c *Controller) LimitWaitingCall(ctx context.Context, req any) (leave func(), err error) {
	_, waits := req.(protocol.WaitRequest)
	if q, ok := req.(protocol.QueuedRequest); !waits || ok && q.GetTry() {
		return func() {}, nil
	}
	if IsForwarded(ctx) {
		return c.charge(ctx, capacity.Coordination, capacity.StreamCost), nil
	}
	l := c.connectionOf(ctx)
	if l.waitingCalls.Add(1) > l.maxWaiting {
		l.waitingCalls.Add(-1)
		c.cfg.Refusals.Add(telemetry.LimitCalls, 1)
		return nil, apierror.Limit("call", apierror.LimitConnection,
			fmt.Sprintf("the connection has reached its limit of %d waiting calls", l.maxWaiting), "use another connection")
	}
	refund := c.charge(ctx, capacity.Coordination, capacity.StreamCost)
	return func() {
		l.waitingCalls.Add(-1)
		refund()
	}, nil
}

// charge counts the cost of serving the caller against the node's memory limit, until refund is called.
func (c *Controller) charge(ctx context.Context, class capacity.Class, cost int64) (refund func()) {
	client := c.clientOf(CallerOf(ctx))
	c.cfg.Capacity.Charge(client, class, cost)
	return func() { c.cfg.Capacity.Charge(client, class, -cost) }
}

// IsForwarded reports whether another node forwarded the call.
func IsForwarded(ctx context.Context) bool {
	l, ok := ctx.Value(connectionKey{}).(*connection)
	return ok && l.fromNode
}

// A connectionInfo is the AuthInfo of calls from another node. The code that provides the listener is responsible
// for authenticating that node.
type connectionInfo struct{ credentials.CommonAuthInfo }

// AuthType implements credentials.AuthInfo.
func (connectionInfo) AuthType() string { return "passed" }

// serverCredentials performs the handshake on new connections. A gRPC server uses the same credentials for all its
// listeners, so connections from other nodes are recognized by their Go type. Recognizing them by address would be
// unreliable, because a client could have any address. All other connections are from clients, which must use TLS if
// it is configured.
type serverCredentials struct {
	credentials.TransportCredentials
}

// NewCredentials returns credentials that require clients to use TLS, or plaintext if conf is nil.
func NewCredentials(conf *tls.Config) credentials.TransportCredentials {
	if conf == nil {
		return serverCredentials{insecure.NewCredentials()}
	}
	return serverCredentials{credentials.NewTLS(conf)}
}

// ServerHandshake implements credentials.TransportCredentials.
func (d serverCredentials) ServerHandshake(conn net.Conn) (net.Conn, credentials.AuthInfo, error) {
	if secured, ok := conn.(interface{ ConnectionState() tls.ConnectionState }); ok { // the listener did the handshake
		return conn, credentials.TLSInfo{
			State: secured.ConnectionState(), CommonAuthInfo: credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity},
		}, nil
	}
	if _, ok := conn.(markedConn); !ok {
		return d.TransportCredentials.ServerHandshake(conn)
	}
	return conn, connectionInfo{credentials.CommonAuthInfo{SecurityLevel: credentials.PrivacyAndIntegrity}}, nil
}

// Clone implements credentials.TransportCredentials.
func (d serverCredentials) Clone() credentials.TransportCredentials {
	return serverCredentials{d.TransportCredentials.Clone()}
}
