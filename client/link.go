package client

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/endpoint"
	"coordd.dev/internal/multistream"
)

const (
	// windowBytes is large enough that gRPC's flow control does not slow down a busy stream.
	windowBytes = 1 << 20

	// probeTimeout applies to calls that should return immediately, such as Status. It is also how long
	// a search waits for a connection; see connector.
	probeTimeout = time.Second

	// Keepalives detect a dead peer: an unacknowledged write fails after keepaliveTimeout. An idle
	// connection sends a ping every keepaliveInterval, which is the minimum that gRPC allows.
	keepaliveInterval = 10 * time.Second
	keepaliveTimeout  = 3 * time.Second
)

// A link is a gRPC connection to one node. When a link fails, the client does not simply reconnect,
// because the leader might have changed. Instead, it searches for the leader again.
type link struct {
	addr              string
	cc                *grpc.ClientConn
	created           time.Time
	slow              bool // a caller timed out while the link was connecting
	streams           streamPool
	activity          activityCounter
	lastDialError     atomic.Pointer[error]
	leads             bool              // the node was the leader when the link was chosen
	term              uint64            // the leader's Raft term; 0 for a follower or a single-node cluster
	stopAwaiting      func()            // stops dropWhenReplaced; may be nil
	unreachableLeader string            // for a link to a follower, the leader address that was unreachable
	shared            *multistream.Link // multiplexes session streams; may be nil; guarded by conn.mu
	notShared         bool              // the node does not support AttachMany; guarded by conn.mu
	cluster           endpoint.Cluster  // sent with every call except Status; set before first use
}

// stale reports whether the client should replace this link because the node's status has changed.
func (l *link) stale(st *coordv1.StatusResponse) bool {
	if !l.cluster.Matches(endpoint.ClusterOf(st)) { // gRPC reconnected to a different node at the same address
		return true
	}
	if l.leads {
		return !isElected(st)
	}
	return st.GetLeaderAddress() != l.unreachableLeader
}

// isElected reports whether the node is the leader. The node might not be able to serve calls yet,
// because a new leader must commit a log entry first.
func isElected(st *coordv1.StatusResponse) bool {
	return st.GetLeading() || st.GetLeaderId() != "" && st.GetLeaderId() == st.GetNodeId()
}

func (n network) link(addr string) (*link, error) {
	if err := n.checkTransport(addr); err != nil {
		return nil, err
	}
	creds := insecure.NewCredentials()
	if n.tls != nil {
		creds = credentials.NewTLS(n.tlsConfig())
	}
	l := &link{addr: addr, created: time.Now(), streams: streamPool{network: n, overflow: make(map[*link]int64)}}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(limitCredentials{creds, &l.streams.limit}),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := n.dial(ctx, addr)
			if err != nil {
				l.lastDialError.Store(&err)
			}
			return conn, err
		}),
		grpc.WithInitialWindowSize(windowBytes),
		grpc.WithInitialConnWindowSize(windowBytes),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: keepaliveInterval, Timeout: keepaliveTimeout}),
		grpc.WithDisableServiceConfig(),
		grpc.WithDisableRetry(),
		grpc.WithIdleTimeout(0),
		grpc.WithNoProxy(),
		grpc.WithUnaryInterceptor(l.unaryInterceptor),
		grpc.WithStreamInterceptor(l.streamInterceptor),
		// This uses the global OpenTelemetry providers, which belong to the program.
		grpc.WithStatsHandler(otelgrpc.NewClientHandler(otelgrpc.WithFilter(func(i *stats.RPCTagInfo) bool {
			return i.FullMethodName != coordv1.ClusterService_AwaitLeader_FullMethodName // it would look like a slow call
		}))),
		grpc.WithStatsHandler(&l.activity),
	}
	if n.token != nil {
		options = append(options, grpc.WithPerRPCCredentials(n.token))
	}
	cc, err := grpc.NewClient("passthrough:///"+addr, options...)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", addr, err)
	}
	l.cc = cc
	return l, nil
}

// unaryInterceptor attaches the cluster ID to each call. If the address now belongs to a different
// cluster, the server rejects the call.
func (l *link) unaryInterceptor(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return call(l.withCluster(ctx, method), method, req, reply, cc, opts...)
}

func (l *link) withCluster(ctx context.Context, method string) context.Context {
	if method == coordv1.ClusterService_Status_FullMethodName || l.cluster.ID == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, endpoint.MetadataKey, l.cluster.String())
}

// status asks the node for its status.
func (l *link) status(ctx context.Context) (*coordv1.StatusResponse, error) {
	return l.statusWithin(ctx, probeTimeout)
}

func (l *link) statusWithin(ctx context.Context, timeout time.Duration) (*coordv1.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return coordv1.NewClusterServiceClient(l.cc).Status(ctx, &coordv1.StatusRequest{})
}

// awaitLeader blocks until the node is the leader or learns of a leader in a later term.
func (l *link) awaitLeader(ctx context.Context, after uint64, timeout time.Duration) (*coordv1.AwaitLeaderResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return coordv1.NewClusterServiceClient(l.cc).AwaitLeader(ctx, &coordv1.AwaitLeaderRequest{AfterTerm: after})
}

// askUntilAnswered requests the node's status, retrying on timeout until ctx is done.
func (l *link) askUntilAnswered(ctx context.Context) (*coordv1.StatusResponse, error) {
	for {
		st, err := l.status(ctx)
		if status.Code(err) != codes.DeadlineExceeded || ctx.Err() != nil {
			return st, err
		}
	}
}

// fault returns a short description of an error from a call on l.
func (l *link) fault(err error) error {
	var dialled error
	if p := l.lastDialError.Load(); p != nil {
		dialled = *p
	}
	return connectionFault(err, dialled)
}

// close closes the link. It is idempotent, and ignores gRPC's error for an already closed connection.
func (l *link) close() {
	if l.stopAwaiting != nil {
		l.stopAwaiting()
	}
	_ = l.cc.Close()
	l.streams.close()
}
