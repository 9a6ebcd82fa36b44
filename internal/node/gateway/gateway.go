package gateway

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"net/http"
	"net/textproto"
	"net/url"

	"github.com/grpc-ecosystem/grpc-gateway/v2/runtime"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	v1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/certs"
	"coordd.dev/internal/node/gateway/coordv1"
)

// bufferSize is the buffer of a connection in memory, in bytes for each direction.
const bufferSize = 256 << 10

// A Gateway is an http.Handler for the API, whose paths begin with /v1/. The gRPC server of the node must serve its
// Listener. Stop this server before you call Close.
type Gateway struct {
	listener *bufconn.Listener // bufconn is in a test package of grpc, but fit for production
	conns    conns
	handler  http.Handler
}

// A Node is what the node of a gateway knows about its cluster at one moment.
type Node struct {
	Cluster   string // as the header Coord-Cluster names it; empty if it is unknown
	HasLeader bool
	Leader    string // client address of the leader; empty if it is unknown
}

// New returns a new Gateway. It calls node for each answer, so node must not block.
func New(node func() Node, hosts Hosts) (*Gateway, error) {
	g := &Gateway{listener: bufconn.Listen(bufferSize), conns: conns{node: node}}
	for _, conn := range []**grpc.ClientConn{&g.conns.short, &g.conns.long} {
		var err error
		if *conn, err = g.connect(); err != nil {
			return nil, errors.Join(fmt.Errorf("create gateway: %w", err), g.conns.close())
		}
	}
	ctx, mux := context.Background(), newMux(node)
	if err := errors.Join(
		coordv1.RegisterSessionServiceHandlerClient(ctx, mux, v1.NewSessionServiceClient(g.conns)),
		coordv1.RegisterLockServiceHandlerClient(ctx, mux, v1.NewLockServiceClient(g.conns)),
		coordv1.RegisterSemaphoreServiceHandlerClient(ctx, mux, v1.NewSemaphoreServiceClient(g.conns)),
		coordv1.RegisterElectionServiceHandlerClient(ctx, mux, v1.NewElectionServiceClient(g.conns)),
		coordv1.RegisterChannelServiceHandlerClient(ctx, mux, v1.NewChannelServiceClient(g.conns)),
		coordv1.RegisterWaitGroupServiceHandlerClient(ctx, mux, v1.NewWaitGroupServiceClient(g.conns)),
		coordv1.RegisterOnceServiceHandlerClient(ctx, mux, v1.NewOnceServiceClient(g.conns)),
		coordv1.RegisterCondServiceHandlerClient(ctx, mux, v1.NewCondServiceClient(g.conns)),
		coordv1.RegisterMapServiceHandlerClient(ctx, mux, v1.NewMapServiceClient(g.conns)),
		coordv1.RegisterLimiterServiceHandlerClient(ctx, mux, v1.NewLimiterServiceClient(g.conns)),
		coordv1.RegisterSelectServiceHandlerClient(ctx, mux, v1.NewSelectServiceClient(g.conns)),
		coordv1.RegisterObjectServiceHandlerClient(ctx, mux, v1.NewObjectServiceClient(g.conns)),
		coordv1.RegisterInspectServiceHandlerClient(ctx, mux, v1.NewInspectServiceClient(g.conns)),
		coordv1.RegisterOverviewServiceHandlerClient(ctx, mux, v1.NewOverviewServiceClient(g.conns)),
		coordv1.RegisterUsageServiceHandlerClient(ctx, mux, v1.NewUsageServiceClient(g.conns)),
		coordv1.RegisterClusterServiceHandlerClient(ctx, mux, v1.NewClusterServiceClient(g.conns)),
	); err != nil {
		return nil, errors.Join(fmt.Errorf("create gateway: %w", err), g.conns.close())
	}
	g.handler = guard(hosts, mux)
	return g, nil
}

func (g *Gateway) connect() (*grpc.ClientConn, error) {
	return grpc.NewClient("passthrough:///gateway",
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return g.listener.DialContext(ctx) }),
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)), // the server limits its own responses
		grpc.WithDisableServiceConfig(),
		grpc.WithDisableRetry(),
	)
}

// Listener returns the listener that the gRPC server of the node must serve. All its calls come
// from HTTP clients.
func (g *Gateway) Listener() net.Listener { return g.listener }

// Conn returns the gateway's connection to the gRPC server, for other handlers of HTTP requests. Each call
// needs a context from OnBehalfOf.
func (g *Gateway) Conn() grpc.ClientConnInterface { return g.conns }

// OnBehalfOf returns the context of a request with the identity of its sender: the address, the verified
// certificate, and a token unless that is empty.
func OnBehalfOf(r *http.Request, token string) context.Context {
	md := metadata.Join(certificateMetadata(r.Context(), r))
	if host, _, err := net.SplitHostPort(r.RemoteAddr); err == nil {
		md.Set("x-forwarded-for", host)
	}
	if token != "" {
		md.Set("authorization", "Bearer "+token)
	}
	return metadata.NewOutgoingContext(r.Context(), md)
}

// ServeHTTP implements http.Handler.
func (g *Gateway) ServeHTTP(w http.ResponseWriter, r *http.Request) { g.handler.ServeHTTP(w, r) }

// Close cancels all RPCs that are under way.
func (g *Gateway) Close() error {
	if err := errors.Join(g.conns.close(), g.listener.Close()); err != nil {
		return fmt.Errorf("close gateway: %w", err)
	}
	return nil
}

// conns has two connections to the gRPC server. A connection carries a limited number of calls at a
// time, and further ones wait until one of them ends. Watches and calls that may wait therefore use
// the connection long, and can never delay a renewal or a release.
type conns struct {
	short, long *grpc.ClientConn
	node        func() Node
}

// Invoke implements grpc.ClientConnInterface.
func (c conns) Invoke(ctx context.Context, method string, args, reply any, opts ...grpc.CallOption) error {
	if err := checkQuery(ctx, method); err != nil {
		return err
	}
	if _, mayWait := args.(interface{ GetWaitLimit() *durationpb.Duration }); !mayWait {
		return c.short.Invoke(ctx, method, args, reply, opts...)
	}
	invoke := func(ctx context.Context) error { return c.long.Invoke(ctx, method, args, reply, opts...) }
	if r, ok := args.(interface{ GetTry() bool }); ok && r.GetTry() {
		return invoke(ctx)
	}
	return c.limitWait(ctx, invoke)
}

// NewStream implements grpc.ClientConnInterface.
func (c conns) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	if err := checkQuery(ctx, method); err != nil {
		return nil, err
	}
	return c.long.NewStream(ctx, desc, method, opts...)
}

func (c conns) close() error {
	var errs []error
	for _, conn := range []*grpc.ClientConn{c.short, c.long} {
		if conn != nil {
			errs = append(errs, conn.Close())
		}
	}
	return errors.Join(errs...)
}

func newMux(node func() Node) *runtime.ServeMux {
	return runtime.NewServeMux(
		runtime.WithMarshalerOption(runtime.MIMEWildcard, marshaler{&runtime.JSONPb{
			// Fields have the names of the .proto files, which error texts use too. Fields with the
			// value 0 are written, because a token of 0 has a meaning.
			MarshalOptions: protojson.MarshalOptions{UseProtoNames: true, EmitDefaultValues: true},
			// An unknown field is an error: it is a mistake, or this version does not support it yet.
			UnmarshalOptions: protojson.UnmarshalOptions{DiscardUnknown: false},
		}}),
		runtime.WithIncomingHeaderMatcher(forwardedHeader),
		runtime.WithMetadata(certificateMetadata),
		runtime.WithOutgoingHeaderMatcher(func(string) (string, bool) { return "", false }),
		runtime.WithForwardResponseOption(func(_ context.Context, w http.ResponseWriter, m proto.Message) error {
			if m == nil { // a stream begins, which nginx would hold back
				w.Header().Set("X-Accel-Buffering", "no")
			}
			node().setHeaders(w.Header())
			return nil
		}),
		runtime.WithDisablePathLengthFallback(), // the fallback would treat some POST requests as GET
		runtime.WithMiddlewares(refuseWrongMethod, parseQuery),
		runtime.WithErrorHandler(writeRPCError),
		runtime.WithRoutingErrorHandler(writeRoutingError),
	)
}

// setHeaders tells a client which cluster has answered, and where it can reach the leader directly.
func (n Node) setHeaders(h http.Header) {
	if n.Cluster != "" {
		h.Set("Coord-Cluster", n.Cluster)
	}
	if n.Leader != "" {
		h.Set("Coord-Leader", n.Leader)
	}
}

// certificateKey is the key of the metadata for certificateMetadata. Package server has the same
// constant.
const certificateKey = "coordd-certificate"

// certificateMetadata tells the gRPC server the principal in the client's verified certificate. A
// client cannot set this metadata itself, because forwardedHeader does not let it through.
// grpc-gateway forwards the Authorization header by itself.
func certificateMetadata(_ context.Context, r *http.Request) metadata.MD {
	if r.TLS == nil || len(r.TLS.VerifiedChains) == 0 {
		return nil
	}
	name, err := certs.Principal(r.TLS)
	if err != nil {
		name = "" // the server must know that there is a certificate, although it belongs to nobody
	}
	return metadata.Pairs(certificateKey, url.PathEscape(name))
}

// forwardedHeader reports whether a header of the request becomes metadata of the RPC.
func forwardedHeader(header string) (key string, ok bool) {
	switch textproto.CanonicalMIMEHeaderKey(header) {
	case "Traceparent", "Tracestate", "Coord-Cluster":
		return header, true
	default:
		return "", false
	}
}
