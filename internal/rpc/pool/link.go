package pool

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/stats"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/endpoint"
)

const (
	// windowBytes is large enough that gRPC's flow control does not slow down a busy stream.
	windowBytes = 1 << 20

	// readBufferBytes is allocated for each link; gRPC's default is 32 KiB. Larger reads bypass the buffer.
	readBufferBytes = 4 << 10

	frameHeaderBytes = 9 // in HTTP/2

	// connectTimeout limits a dial, or a Status call on an established connection.
	connectTimeout = 20 * time.Second

	// A Status call that needs a handshake gets a random timeout between connectTimeout and maxHandshakeTimeout. A busy node
	// queues handshakes, and if the clients in its queue all started over at once, it would never catch up.
	maxHandshakeTimeout = time.Minute

	// A TCP write or ping fails if it is not acknowledged within keepaliveTimeout. The pool's links rely on probes
	// and almost never ping, because a failed ping makes gRPC close the connection even if the node is merely slow.
	keepaliveTimeout = 3 * time.Second
	pooledKeepalive  = time.Minute
)

// A Link is a gRPC connection to one address. If the peer closes the connection, gRPC reconnects for
// the next call. If that fails, the pool closes the link. A link is a [grpc.ClientConnInterface].
type Link struct {
	linkState
	addr          string
	cfg           Config
	cc            *grpc.ClientConn // nil until open
	unused        chan net.Conn    // holds the connection from dialAhead until gRPC takes it
	streams       streamPool
	activity      activity
	accepted      atomic.Pointer[acceptance] // nil while dialling
	exclusive     atomic.Bool                // see IsExclusive
	lastDialError atomic.Pointer[error]

	// The pool sets these fields before it uses the link.
	cluster   *atomic.Pointer[string] // sent with every call except Status
	connected func()                  // called after accepted is set
}

// An acceptance describes a TCP connection, whose handshakes might still be pending.
type acceptance struct {
	at     time.Time
	remote string
}

// Invoke implements [grpc.ClientConnInterface].
func (l *Link) Invoke(ctx context.Context, method string, req, reply any, opts ...grpc.CallOption) error {
	return l.cc.Invoke(l.withCluster(ctx, method), method, req, reply, opts...)
}

// Addr returns the address that l dials.
func (l *Link) Addr() string { return l.addr }

// IsExclusive reports whether all calls on l reach the same node, so that repeating a slow one cannot help.
func (l *Link) IsExclusive() bool { return l.exclusive.Load() }

// IsProxied reports whether l's stream limit is typical of a proxy rather than a node.
func (l *Link) IsProxied() bool { return l.streams.limit.get() <= 1024 }

// LastActivity returns when l last received a message, in any call.
func (l *Link) LastActivity() time.Time { return l.activity.last() }

// PartialBytes returns a counter that barely changes unless a large message is in transit on l.
func (l *Link) PartialBytes() int64 { return l.activity.partial.Load() }

// openLink returns an open link that connects on first use.
func openLink(cfg Config, addr string) (*Link, error) {
	l := newLink(cfg, addr)
	return l, l.open(probeInterval)
}

func newLink(cfg Config, addr string) *Link {
	l := &Link{addr: addr, cfg: cfg, unused: make(chan net.Conn, 1), connected: func() {}}
	l.streams.overflow = make(map[*Link]int64)
	l.activity.created, l.activity.partial = time.Now(), new(atomic.Int64)
	return l
}

func (l *Link) dial(ctx context.Context, _ string) (conn net.Conn, err error) {
	select {
	case conn = <-l.unused:
		return conn, nil
	default:
	}
	l.accepted.Store(nil)
	conn, err = l.cfg.Dial(ctx, l.addr)
	if l.lastDialError.Store(&err); err == nil {
		l.accepted.Store(&acceptance{time.Now(), fmt.Sprint(conn.RemoteAddr())})
		l.connected()
	}
	return conn, err
}

// dialAhead makes the link's first connection. Like gRPC, it does not wait for a custom dialer that ignores ctx.
func (l *Link) dialAhead(ctx context.Context) error {
	var conn net.Conn
	done := make(chan error)
	go func() {
		var err error
		conn, err = l.dial(ctx, l.addr)
		select {
		case done <- err:
		case <-ctx.Done():
			if err == nil {
				_ = conn.Close() // nothing was sent
			}
		}
	}()
	select {
	case err := <-done:
		if err == nil {
			l.unused <- conn
		}
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// open creates the gRPC client, which pings its peer after the given idle time.
func (l *Link) open(idle time.Duration) (err error) {
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(limitCredentials{transportCredentials(l.cfg.TLS), l}),
		grpc.WithContextDialer(l.dial),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: backoff.DefaultConfig, MinConnectTimeout: maxHandshakeTimeout}),
		grpc.WithReadBufferSize(readBufferBytes),
		grpc.WithInitialWindowSize(windowBytes),
		grpc.WithInitialConnWindowSize(windowBytes),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: idle, Timeout: keepaliveTimeout}),
		grpc.WithDisableServiceConfig(),
		grpc.WithDisableRetry(),
		grpc.WithIdleTimeout(0),
		grpc.WithNoProxy(),
		// This uses the global OpenTelemetry providers, which belong to the program.
		grpc.WithStatsHandler(otelgrpc.NewClientHandler(otelgrpc.WithFilter(func(i *stats.RPCTagInfo) bool {
			return i.FullMethodName != coordv1.ClusterService_AwaitLeader_FullMethodName // it would look like a slow call
		}))),
		grpc.WithStatsHandler(&l.activity),
	}
	if l.cfg.Token != nil {
		options = append(options, grpc.WithPerRPCCredentials(l.cfg.Token))
	}
	if l.cc, err = grpc.NewClient("passthrough:///"+l.addr, options...); err != nil {
		return fmt.Errorf("connect to %s: %w", l.addr, err)
	}
	return nil
}

// withCluster attaches the cluster ID to a call. If the address now belongs to a different cluster, the server
// rejects the call.
func (l *Link) withCluster(ctx context.Context, method string) context.Context {
	if method == coordv1.ClusterService_Status_FullMethodName || *l.cluster.Load() == "" {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, endpoint.MetadataKey, *l.cluster.Load())
}

func (l *Link) getStatus(ctx context.Context) (*coordv1.StatusResponse, error) {
	timeout := connectTimeout
	if l.cc.GetState() != connectivity.Ready {
		timeout += rand.N(maxHandshakeTimeout - connectTimeout)
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return coordv1.NewClusterServiceClient(l).Status(ctx, &coordv1.StatusRequest{})
}

// awaitLeader blocks until the node is the leader or learns of a leader in a later term.
func (l *Link) awaitLeader(ctx context.Context, after uint64) (*coordv1.AwaitLeaderResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, awaitLeaderTimeout)
	defer cancel()
	return coordv1.NewClusterServiceClient(l).AwaitLeader(ctx, &coordv1.AwaitLeaderRequest{AfterTerm: after})
}

func (l *Link) isConnected() bool {
	return !l.closed && l.cc != nil && l.cc.GetState() == connectivity.Ready
}

// fault returns a short description of an error from a call on l.
func (l *Link) fault(err error) error {
	var dialled error
	if p := l.lastDialError.Load(); p != nil {
		dialled = *p
	}
	return connectionError(err, dialled)
}

// close closes the link. It is idempotent, and ignores gRPC's error for an already closed connection.
func (l *Link) close() {
	if l.cc != nil {
		_ = l.cc.Close()
	}
	select {
	case conn := <-l.unused:
		_ = conn.Close() // nothing was sent
	default:
	}
	l.streams.close()
}

// An activity is a [stats.Handler] that records when a link last received a message, in any call. It
// distinguishes a slow node from a dead one.
type activity struct {
	created time.Time
	latest  atomic.Int64 // nanoseconds since created

	// partial is the number of bytes transferred, minus those of complete messages. It barely changes unless a large
	// message is in transit. Overflow connections share their owner's counter.
	partial *atomic.Int64
}

func (a *activity) touch()          { a.latest.Store(int64(time.Since(a.created))) }
func (a *activity) last() time.Time { return a.created.Add(time.Duration(a.latest.Load())) }

func (a *activity) HandleRPC(_ context.Context, s stats.RPCStats) {
	switch s := s.(type) {
	case *stats.InHeader, *stats.InTrailer:
		a.touch()
	case *stats.InPayload:
		a.touch()
		a.partial.Add(-int64(frameHeaderBytes + s.WireLength))
	case *stats.OutPayload:
		a.partial.Add(-int64(frameHeaderBytes + s.WireLength))
	}
}

func (*activity) TagRPC(ctx context.Context, _ *stats.RPCTagInfo) context.Context   { return ctx }
func (*activity) TagConn(ctx context.Context, _ *stats.ConnTagInfo) context.Context { return ctx }
func (*activity) HandleConn(context.Context, stats.ConnStats)                       {}
