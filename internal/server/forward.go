package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"strings"
	"sync"
	"time"

	"go.opentelemetry.io/contrib/instrumentation/google.golang.org/grpc/otelgrpc"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/platform/failpoint"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/protocol"
	"coordd.dev/internal/server/watchbuffer"
)

// A forwarder forwards calls to the leader. It works for every method, because it looks up the
// message types in the method's descriptor. It returns the leader's errors unchanged.
type forwarder struct {
	cfg           Config
	watchBuffers  *watchbuffer.Pool
	newWatchQueue func(context.Context) *watchbuffer.Queue
	senders       sync.WaitGroup // goroutines that run sendRequests

	mu     sync.Mutex
	closed bool
	conns  map[route]*nodeConn // connections to the current and former leaders, one per route
	calls  map[*forwardedCall]struct{}
}

// A route identifies a connection by its destination node and by the kind of call that it carries.
// Streams and waiting calls can exhaust a connection's HTTP/2 streams, so they get separate connections
// and never delay renewals.
type route struct {
	node string
	use  use
}

type use uint8

const (
	useBrief  use = iota + 1 // unary calls that return immediately
	useWait                  // unary calls that may wait in the cluster
	useStream                // streams other than watches
	useWatch                 // watches, which have small flow-control windows
)

func useOf(req any) use {
	if _, ok := req.(protocol.WaitRequest); ok {
		return useWait
	}
	return useBrief
}

func useOfStream(method string) use {
	if method == coordv1.InspectService_Watch_FullMethodName {
		return useWatch
	}
	return useStream
}

// A forwardedCall is one call in progress.
type forwardedCall struct {
	f      *forwarder
	to     route
	conn   *nodeConn
	cancel context.CancelCauseFunc

	// handsOver is set if the call transfers leadership. The resulting leader change must not cancel
	// the call. Otherwise, the client would retry it, and the next leader would transfer leadership
	// too.
	handsOver bool

	awaitsGrants bool // set for session streams and for unary calls that may wait
}

func newForwarder(cfg Config, watchBuffers *watchbuffer.Pool, newWatchQueue func(context.Context) *watchbuffer.Queue) *forwarder {
	return &forwarder{
		cfg:           cfg,
		watchBuffers:  watchBuffers,
		newWatchQueue: newWatchQueue,
		conns:         make(map[route]*nodeConn),
		calls:         make(map[*forwardedCall]struct{}),
	}
}

// unary forwards a unary call.
func (f *forwarder) unary(ctx context.Context, leader, method string, req any) (any, error) {
	ctx, c, err := f.begin(ctx, route{leader, useOf(req)}, method)
	if err != nil {
		return nil, err
	}
	defer c.end(nil)
	m, err := methodOf(method)
	if err != nil {
		return nil, err
	}
	response := m.out.New().Interface()
	failpoint.Here(failpoint.ForwardUnsent)
	if err := c.conn.Invoke(ctx, method, req, response); err != nil {
		reason := coordv1.Reason_REASON_UNKNOWN_OUTCOME
		if m.idempotent {
			reason = coordv1.Reason_REASON_NO_LEADER
		}
		return nil, c.callError(ctx, err, reason)
	}
	failpoint.Here(failpoint.ForwardAnswered)
	return response, nil
}

// stream forwards a stream. It returns when the leader ends the stream or the client disconnects.
func (f *forwarder) stream(ss grpc.ServerStream, leader string, info *grpc.StreamServerInfo) error {
	ctx, c, err := f.begin(ss.Context(), route{leader, useOfStream(info.FullMethod)}, info.FullMethod)
	if err != nil {
		return err
	}
	defer c.end(nil)
	if c.to.use == useWatch {
		return c.watch(ctx, ss)
	}
	m, err := methodOf(info.FullMethod)
	if err != nil {
		return err
	}
	desc := &grpc.StreamDesc{ServerStreams: info.IsServerStream, ClientStreams: info.IsClientStream}
	up, err := c.conn.NewStream(ctx, desc, info.FullMethod)
	if err != nil {
		return c.callError(ctx, err, coordv1.Reason_REASON_NO_LEADER)
	}
	reason := coordv1.Reason_REASON_NO_LEADER
	if !info.IsServerStream && !m.idempotent { // only the single final response confirms that the call took effect
		reason = coordv1.Reason_REASON_UNKNOWN_OUTCOME
	}
	f.senders.Go(func() { c.sendRequests(ss, up, m.in) })
	for {
		message := m.out.New().Interface()
		switch err := up.RecvMsg(message); {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return c.callError(ctx, err, reason)
		}
		if err := ss.SendMsg(message); err != nil {
			return err
		}
	}
}

// sendRequests forwards the client's messages to the leader. It exits, at the latest, once the
// stream's handler has returned.
func (c *forwardedCall) sendRequests(ss grpc.ServerStream, up grpc.ClientStream, in protoreflect.MessageType) {
	for {
		m := in.New().Interface()
		err := ss.RecvMsg(m)
		if errors.Is(err, io.EOF) {
			_ = up.CloseSend() // never fails
			return
		}
		if err != nil {
			c.end(err)
			return
		}
		if up.SendMsg(m) != nil {
			return // up.RecvMsg reports the error
		}
	}
}

// begin prepares to forward a call to a node.
func (f *forwarder) begin(ctx context.Context, to route, method string) (context.Context, *forwardedCall, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return nil, nil, apierror.Stopping()
	}
	conn, err := f.connect(to)
	if err != nil {
		return nil, nil, fmt.Errorf("forward %s to node %s: %w", method, to.node, err)
	}
	ctx, cancel := context.WithCancelCause(f.outgoing(ctx))
	c := &forwardedCall{
		f: f, to: to, conn: conn, cancel: cancel,
		handsOver:    method == coordv1.ClusterService_TransferLeader_FullMethodName,
		awaitsGrants: to.use == useWait || method == coordv1.SessionService_Attach_FullMethodName,
	}
	f.calls[c] = struct{}{}
	return ctx, c, nil
}

// end cancels and unregisters the call. If end is called more than once, the first error remains the
// cause of the cancellation.
func (c *forwardedCall) end(err error) {
	c.cancel(err)
	c.f.mu.Lock()
	defer c.f.mu.Unlock()
	delete(c.f.calls, c)
}

// callError returns the error for a failed call. If the leader was unreachable, the error has the given reason. If
// this node cancelled the call, callError returns the cause of the cancellation. However, if the given reason is
// REASON_UNKNOWN_OUTCOME, the error keeps that reason, because the leader may already have executed the call.
func (c *forwardedCall) callError(ctx context.Context, err error, reason coordv1.Reason) error {
	if cause := context.Cause(ctx); apierror.HasReason(cause) {
		if reason == coordv1.Reason_REASON_UNKNOWN_OUTCOME {
			return apierror.New(reason, "", fmt.Sprintf("forward to leader %s: the call was interrupted and may have taken effect", c.to.node),
				"check the current state before retrying", nil)
		}
		return cause
	}
	if status.Code(err) != codes.Unavailable || apierror.HasReason(err) {
		return err
	}
	c.f.cfg.Logger.DebugContext(ctx, "forward", "leader", c.to.node, "err", err)
	return apierror.New(reason, "", fmt.Sprintf("forward to leader %s: %s", c.to.node, status.Convert(err).Message()), "try again", nil)
}

// outgoing returns a context with the metadata and deadline of the client's call. The propagator
// injects a new trace context, so that the forwarded call's span becomes the parent of the leader's
// span.
func (f *forwarder) outgoing(ctx context.Context) context.Context {
	out := metadata.MD{}
	in, _ := metadata.FromIncomingContext(ctx)
	for key, values := range in {
		if !reserved(key) {
			out[key] = values
		}
	}
	for _, key := range f.cfg.Propagator.Fields() {
		out.Delete(key)
	}
	protocol.ForwardTrace(ctx, out)
	admission.ForwardIdentity(ctx, out, f.cfg.NodeID)
	return metadata.NewOutgoingContext(ctx, out)
}

// reserved reports whether a metadata key is set by gRPC itself.
func reserved(key string) bool {
	return strings.HasPrefix(key, ":") || strings.HasPrefix(key, "grpc-") ||
		key == "content-type" || key == "user-agent" || key == "te"
}

// connect returns the connection for a route. The connection dials by node id, so it survives
// address changes. connect does not block. The caller must hold mu.
func (f *forwarder) connect(to route) (*nodeConn, error) {
	if conn, ok := f.conns[to]; ok {
		return conn, nil
	}
	conn := &nodeConn{probing: make(chan struct{}, 1)}
	dialer := grpc.WithContextDialer(func(ctx context.Context, node string) (net.Conn, error) {
		conn.hasRights.Store(nil) // the node might have restarted with other settings
		raw, err := f.dial(ctx, node)
		if err == nil && to.use == useWatch {
			raw = f.watchBuffers.Throttle(raw)
		}
		return raw, err
	})
	var err error
	conn.ClientConn, err = grpc.NewClient("passthrough:///"+to.node, append(f.dialOptions(to.use), dialer)...)
	if err != nil {
		return nil, err
	}
	f.conns[to] = conn
	return conn, nil
}

// dial connects to a node, and sets a timeout for the gRPC handshake that follows. Both timeouts are
// short, because forwarded calls are blocked until the connection succeeds or fails.
func (f *forwarder) dial(ctx context.Context, node string) (net.Conn, error) {
	timeout := time.Second + f.cfg.SetupAllowance()
	dialing, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	conn, err := f.cfg.Dial(dialing, node)
	if err != nil {
		return nil, err
	}
	handshake := time.AfterFunc(2*timeout, func() { _ = conn.Close() })
	context.AfterFunc(ctx, func() { handshake.Stop() }) // gRPC cancels ctx after the handshake
	return conn, nil
}

func (f *forwarder) dialOptions(u use) []grpc.DialOption {
	window := int32(windowBytes)
	if u == useWatch {
		// Use gRPC's minimum window, because each watch can buffer this much before its goroutine reads
		// anything.
		window = 64 << 10
	}
	return []grpc.DialOption{
		grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithInitialWindowSize(window),
		grpc.WithInitialConnWindowSize(windowBytes),
		// Accept responses of any size: the leader is trusted, and the state machine limits their size.
		grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(math.MaxInt32)),
		grpc.WithConnectParams(grpc.ConnectParams{
			Backoff: backoff.Config{
				BaseDelay: 50 * time.Millisecond, Multiplier: 2, Jitter: 0.2, MaxDelay: time.Second,
			},
			MinConnectTimeout: time.Minute, // dial has its own timeouts
		}),
		grpc.WithKeepaliveParams(keepalive.ClientParameters{Time: pingInterval, Timeout: pingTimeout}),
		grpc.WithDisableServiceConfig(),
		grpc.WithStatsHandler(otelgrpc.NewClientHandler(f.cfg.rpcTelemetry()...)),
	}
}

// cutOthers cancels the calls to all nodes except the leader. It also discards failed connections to
// the leader, so that the next call redials without a backoff. It does not use gRPC's
// ResetConnectBackoff for this, because that method has a data race.
func (f *forwarder) cutOthers(leader string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for to, conn := range f.conns {
		if to.node == leader && conn.GetState() == connectivity.TransientFailure {
			_ = conn.Close() // fails only if it is closed already
			delete(f.conns, to)
		}
	}
	for c := range f.calls {
		if c.to.node != leader && !c.handsOver {
			c.cancel(c.moved())
		}
	}
}

// cutWaits cancels, with the given error, the forwarded calls that are waiting for grants. Their
// waiters stay queued in the cluster.
func (f *forwarder) cutWaits(why error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for c := range f.calls {
		if c.awaitsGrants {
			c.cancel(why)
		}
	}
}

// moved returns the error for a call that is cancelled by a leader change.
func (c *forwardedCall) moved() error {
	if c.to.use == useStream || c.to.use == useWatch {
		return apierror.NoLeader("forwarded stream", "")
	}
	return apierror.SafeToRetry("forwarded call", "the leader changed")
}

// close cancels all calls with the given error, and rejects new ones.
func (f *forwarder) close(why error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.closed = true
	for c := range f.calls {
		c.cancel(why)
	}
}

// closeConns closes the connections and waits for the goroutines of the forwarder. Call it after
// close, when the handlers have returned or are about to.
func (f *forwarder) closeConns() {
	f.mu.Lock()
	for _, conn := range f.conns {
		_ = conn.Close() // fails only if it is closed already
	}
	f.mu.Unlock()
	f.senders.Wait()
}

// A method holds the information that the forwarder needs from a method's descriptor.
type method struct {
	in, out protoreflect.MessageType
	// idempotent is set if the .proto marks the method as idempotent, so that the client can retry an
	// interrupted call.
	idempotent bool
	reads      bool // the .proto marks the method as free of side effects
}

func methodOf(full string) (method, error) {
	name := strings.ReplaceAll(strings.TrimPrefix(full, "/"), "/", ".")
	found, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(name))
	if err != nil {
		return method{}, status.Errorf(codes.Unimplemented, "forward %s: %v", full, err)
	}
	desc, ok := found.(protoreflect.MethodDescriptor)
	if !ok {
		return method{}, status.Errorf(codes.Unimplemented, "forward %s: not a method", full)
	}
	var m method
	m.in, err = protoregistry.GlobalTypes.FindMessageByName(desc.Input().FullName())
	if err == nil {
		m.out, err = protoregistry.GlobalTypes.FindMessageByName(desc.Output().FullName())
	}
	if err != nil {
		return method{}, status.Errorf(codes.Unimplemented, "forward %s: %v", full, err)
	}
	if options, ok := desc.Options().(*descriptorpb.MethodOptions); ok {
		m.idempotent = options.GetIdempotencyLevel() != descriptorpb.MethodOptions_IDEMPOTENCY_UNKNOWN
		m.reads = options.GetIdempotencyLevel() == descriptorpb.MethodOptions_NO_SIDE_EFFECTS
	}
	return m, nil
}
