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

	// probeTimeout is for calls that a node answers at once, such as Status.
	probeTimeout = time.Second

	// If a machine has vanished, TCP notices this lostAfter something was sent to it. An idle
	// connection sends a ping every pingAfter, which is the shortest interval that gRPC allows.
	pingAfter = 10 * time.Second
	lostAfter = 3 * time.Second
)

// A link is a gRPC connection to one node. The client does not repair a link that fails, but
// searches for the leader again, which may be another node by then.
type link struct {
	addr              string
	cc                *grpc.ClientConn
	activity          activityCounter
	lastDialError     atomic.Pointer[error]
	leads             bool              // the node was the leader when the link was chosen
	term              uint64            // in which it led, if other nodes can succeed it; else 0
	stopAwaiting      func()            // ends dropWhenReplaced, or is nil
	unreachableLeader string            // if it did not lead, the address of the leader, which could not be reached
	shared            *multistream.Link // carries the streams of many sessions, or nil; guarded by conn.mu
	notShared         bool              // the node does not know AttachMany; guarded by conn.mu
	cluster           endpoint.Cluster  // named in each call but Status; set before the first of them
}

// stale reports whether another link may be better, going by the present status of the node.
func (l *link) stale(st *coordv1.StatusResponse) bool {
	if !l.cluster.Matches(endpoint.ClusterOf(st)) { // gRPC has connected again, to another node at the same address
		return true
	}
	if l.leads {
		return !isElected(st)
	}
	return st.GetLeaderAddress() != l.unreachableLeader
}

// isElected reports whether a node is the leader. It may still have to commit its first entry, and lets calls wait
// until then.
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
	l := &link{addr: addr}
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(creds),
		grpc.WithContextDialer(func(ctx context.Context, addr string) (net.Conn, error) {
			conn, err := n.dial(ctx, addr)
			if err != nil {
				l.lastDialError.Store(&err)
			}
			return conn, err
		}),
		grpc.WithInitialWindowSize(windowBytes),
		grpc.WithInitialConnWindowSize(windowBytes),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingAfter, Timeout: lostAfter}),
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

// unaryInterceptor adds the cluster to a call, so that a node of another cluster behind the same
// address refuses it.
func (l *link) unaryInterceptor(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, call grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return call(l.withCluster(ctx, method), method, req, reply, cc, opts...)
}

// streamInterceptor does the same for a stream.
func (l *link) streamInterceptor(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, open grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return open(l.withCluster(ctx, method), desc, cc, method, opts...)
}

func (l *link) withCluster(ctx context.Context, method string) context.Context {
	if method == coordv1.ClusterService_Status_FullMethodName || l.cluster.ID == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, endpoint.MetadataKey, l.cluster.String())
}

// status asks the node for its status.
func (l *link) status(ctx context.Context) (*coordv1.StatusResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	return coordv1.NewClusterServiceClient(l.cc).Status(ctx, &coordv1.StatusRequest{})
}

// awaitLeader waits until the node leads, or knows the leader of a later term.
func (l *link) awaitLeader(ctx context.Context, after uint64, timeout time.Duration) (*coordv1.AwaitLeaderResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return coordv1.NewClusterServiceClient(l.cc).AwaitLeader(ctx, &coordv1.AwaitLeaderRequest{AfterTerm: after})
}

// askUntilAnswered asks for the status again after each timeout, until ctx ends.
func (l *link) askUntilAnswered(ctx context.Context) (*coordv1.StatusResponse, error) {
	for {
		st, err := l.status(ctx)
		if status.Code(err) != codes.DeadlineExceeded || ctx.Err() != nil {
			return st, err
		}
	}
}

// fault describes why a call on l has failed with err.
func (l *link) fault(err error) error {
	var dialled error
	if p := l.lastDialError.Load(); p != nil {
		dialled = *p
	}
	return connectionFault(err, dialled)
}

// close may be called several times. An error only says that l was closed before.
func (l *link) close() {
	if l.stopAwaiting != nil {
		l.stopAwaiting()
	}
	_ = l.cc.Close()
}
