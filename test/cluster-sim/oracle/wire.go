package oracle

import (
	"context"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	spb "google.golang.org/genproto/googleapis/rpc/status"
	"google.golang.org/grpc"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/rpc/rpcerror"
)

// What docs/sizing.md charges for serving clients, in bytes.
const (
	connectionCost = 20 << 10
	streamCost     = 12 << 10 // also of a waiting unary call
	substreamCost  = 4 << 10
	watchCost      = 16 << 10 // rounded up, because a handler cannot tell whether a follower forwards the watch

	peerCost = 8 * 4 << 10 // the connections on which other nodes forward calls
)

// A request is a call that might be rejected.
type request struct {
	text, object string
	class        class
	arrived      time.Time
	pending      int64 // bytes that it adds to usage.pending; guarded by Oracle.mu
}

// A requestKey identifies a request in the log, by its session and ID or by its stream and seq.
type requestKey struct {
	session              core.SessionID
	id                   string
	instance, epoch, seq uint64
}

// classify returns the class that a unary request or an op asks for, and an upper bound on the space that it needs.
func classify(m proto.Message) (c class, bytes int64) {
	var arms []*coordv1.Arm
	records := 1
	c = coordination
	switch m := m.(type) {
	case *coordv1.Wait:
		arms = m.GetArms()
	case *coordv1.SelectRequest:
		arms = m.GetArms()
	case *coordv1.LockRequest:
		records = len(m.GetNames())
	case interface{ GetElements() [][]byte }:
		c, records = payloads, len(m.GetElements())
	case *coordv1.SendRequest, *coordv1.UpdateRequest, *coordv1.MapOp, *coordv1.BeginRequest, *coordv1.CompleteRequest, *coordv1.Complete,
		*coordv1.CloseChannelRequest, *coordv1.CloseChannel, *coordv1.ResizeChannelRequest, *coordv1.ResizeChannel,
		*coordv1.SetRetryPolicyRequest, *coordv1.SetRetryPolicy:
		c = payloads
	}
	for _, a := range arms {
		if a.GetSide() == coordv1.Side_SIDE_SEND || a.GetKind() == coordv1.Kind_KIND_ONCE {
			c = payloads
		}
	}
	return c, int64(proto.Size(m) + recordSize*max(records, len(arms)))
}

// objectOf returns the name of the first object in a unary request or an op, or "".
func objectOf(m proto.Message) string {
	switch m := m.(type) {
	case *coordv1.UpdateRequest:
		return m.GetOp().GetName()
	case interface{ GetName() string }:
		return m.GetName()
	case interface{ GetNames() []string }:
		return strings.Join(m.GetNames(), ", ")
	case interface{ GetArms() []*coordv1.Arm }:
		if arms := m.GetArms(); len(arms) > 0 {
			return arms[0].GetName()
		}
	}
	return ""
}

// arrive records a request. Call settle once it is in the log, or will not get there.
func (o *Oracle) arrive(key requestKey, m proto.Message) *request {
	r := &request{arrived: time.Now(), object: objectOf(m), text: string(m.ProtoReflect().Descriptor().Name())}
	r.class, r.pending = classify(m)
	o.update(func() {
		if earlier := o.requests[key]; earlier != nil && earlier.pending > 0 {
			r.arrived = earlier.arrived // the log cannot tell them apart
		}
		o.requests[key] = r
		o.now.pending[r.class] += r.pending
	})
	return r
}

// settle requires mu.
func (o *Oracle) settle(r *request) {
	o.now.pending[r.class] -= r.pending
	r.pending = 0
}

// open counts a cost until release is called.
func (o *Oracle) open(c class, cost int64) (release func()) {
	o.update(func() { o.now.open[c] += cost })
	return func() { o.update(func() { o.now.open[c] -= cost }) }
}

// Unread counts watches that their clients do not read, and the responses that they might buffer, until release is
// called. A follower can retain them without a handler on the leader.
func (o *Oracle) Unread(watches, bytes int64) (release func()) {
	return o.open(serving, watches*watchCost+bytes)
}

// A FailedWatch is a watch that returned an error instead of its first response.
type FailedWatch struct {
	Opened time.Time
	Err    error
}

// WatchesRejected checks the failures among watches that a client opened concurrently, and reports whether any of them is
// a rejection for capacity. Call it once all of the watches have a response or an error: a follower charges for a watch
// before the leader's handler sees it.
func (o *Oracle) WatchesRejected(failed []FailedWatch) bool {
	rejected := slices.DeleteFunc(slices.Clone(failed), func(f FailedWatch) bool { return !isRejection(f.Err) })
	if len(rejected) == 0 {
		return false
	}
	admitted := int64(len(failed) - len(rejected)) // they might never have reached the leader
	defer o.open(serving, (admitted+1)*watchCost)()
	for _, f := range rejected {
		o.judge(&request{text: "Watch", class: serving, arrived: f.Opened}, nil)
	}
	return true
}

func isRejection(err error) bool {
	return err != nil && rpcerror.Info(err).GetMetadata()["limit"] == "capacity"
}

func (o *Oracle) checkError(r *request, err error) {
	if isRejection(err) {
		o.judge(r, nil)
	}
}

// Wrap makes the handlers of a service report to the oracle.
func (o *Oracle) Wrap(service *grpc.ServiceDesc) {
	for i, m := range service.Methods {
		service.Methods[i].Handler = func(srv any, ctx context.Context, decode func(any) error, in grpc.UnaryServerInterceptor) (response any, err error) {
			var finish func(error)
			begin := func(req any) {
				if message, ok := req.(proto.Message); ok && finish == nil {
					finish = o.beginCall(message)
				}
			}
			defer func() {
				if finish != nil {
					finish(err)
				}
			}()
			return m.Handler(srv, ctx, decode, func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
				if proto.Size(req.(proto.Message)) > 0 {
					begin(req)
				}
				return in(ctx, req, info, func(ctx context.Context, req any) (any, error) {
					begin(req) // the JSON gateway supplies its request in the interceptor
					return handler(ctx, req)
				})
			})
		}
	}
	for i, s := range service.Streams {
		service.Streams[i].Handler = func(srv any, ss grpc.ServerStream) error {
			r, cost := &request{text: s.StreamName, class: serving, arrived: time.Now()}, int64(watchCost)
			if strings.HasPrefix(s.StreamName, "Attach") {
				r.class, cost = coordination, streamCost
			}
			defer o.open(r.class, cost)()
			stream := &stream{ServerStream: ss, oracle: o, sessions: map[uint32]*session{}}
			defer stream.close()
			err := s.Handler(srv, stream)
			o.checkError(r, err)
			return err
		}
	}
}

// beginCall records a unary call. If it has a session, the log shows whether it is rejected.
func (o *Oracle) beginCall(m proto.Message) (finish func(error)) {
	switch req := m.(type) {
	case *coordv1.OpenSessionRequest:
		r := o.arrive(requestKey{}, m)
		return func(err error) {
			o.checkError(r, err)
			o.update(func() { o.settle(r) })
		}
	case interface {
		GetLease() *coordv1.Lease
		GetRequestId() string
	}:
		r, release := o.arrive(requestKey{session: core.SessionID(req.GetLease().GetSessionId()), id: req.GetRequestId()}, m), func() {}
		if _, waits := m.(interface{ GetWaitLimit() *durationpb.Duration }); waits {
			if try, ok := m.(interface{ GetTry() bool }); !ok || !try.GetTry() {
				release = o.open(coordination, streamCost)
			}
		}
		return func(error) {
			release()
			o.update(func() { o.settle(r) })
		}
	default:
		return func(error) {}
	}
}

// A stream reports the sessions and ops on a gRPC stream.
type stream struct {
	grpc.ServerStream
	oracle   *Oracle
	sessions map[uint32]*session // by substream; guarded by Oracle.mu
	closed   bool                // the handler has returned; guarded by Oracle.mu
}

// A session stays on record after its end, because a node can still propose a frame that it was reading at that time.
type session struct {
	ended           bool
	opened          time.Time
	instance, epoch uint64
	cost            int64
	ops             []*request // that may still be pending
}

// RecvMsg implements grpc.ServerStream.
func (s *stream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	switch m := m.(type) {
	case *coordv1.AttachRequest:
		s.receive(0, 0, m)
	case *coordv1.AttachManyRequest:
		for _, part := range m.GetParts() {
			if frame := new(coordv1.AttachRequest); proto.Unmarshal(part.GetMessage(), frame) == nil {
				s.receive(part.GetStream(), substreamCost, frame)
			}
			if len(part.GetError()) > 0 {
				s.end(part.GetStream())
			}
		}
	}
	return nil
}

func (s *stream) receive(id uint32, cost int64, frame *coordv1.AttachRequest) {
	o := s.oracle
	var on *session
	o.update(func() {
		if a := frame.GetAttach(); a != nil && !s.closed && s.sessions[id] == nil {
			s.sessions[id] = &session{opened: time.Now(), instance: a.GetInstance(), epoch: a.GetEpoch(), cost: cost + recordSize}
			o.now.open[coordination] += cost + recordSize
		}
		on = s.sessions[id]
	})
	for _, op := range frame.GetOps().GetOps() {
		if on == nil {
			return
		}
		r := o.arrive(requestKey{instance: on.instance, epoch: on.epoch, seq: op.GetSeq()}, contentOf(op))
		o.update(func() {
			if on.ops = append(on.ops, r); on.ended {
				o.settle(r)
			}
		})
	}
}

// contentOf returns the message that an op consists of.
func contentOf(op *coordv1.Op) proto.Message {
	m := op.ProtoReflect()
	if field := m.WhichOneof(m.Descriptor().Oneofs().Get(0)); field != nil && field.Message() != nil {
		return m.Get(field).Message().Interface()
	}
	return op
}

// SendMsg implements grpc.ServerStream.
func (s *stream) SendMsg(m any) error {
	response, _ := m.(*coordv1.AttachManyResponse)
	for _, part := range response.GetParts() {
		if !part.GetEnd() {
			continue
		}
		var failure spb.Status
		if ended := s.end(part.GetStream()); ended != nil && proto.Unmarshal(part.GetError(), &failure) == nil {
			s.oracle.checkError(&request{text: "Attach", class: coordination, arrived: ended.opened}, status.ErrorProto(&failure))
		}
	}
	return s.ServerStream.SendMsg(m)
}

// end returns the session that it ends, or nil.
func (s *stream) end(id uint32) (ended *session) {
	s.oracle.update(func() {
		if on := s.sessions[id]; on != nil && !on.ended {
			s.release(on)
			ended = on
		}
	})
	return ended
}

func (s *stream) close() {
	s.oracle.update(func() {
		for _, on := range s.sessions {
			if !on.ended {
				s.release(on)
			}
		}
		s.closed = true
	})
}

// release requires Oracle.mu.
func (s *stream) release(on *session) {
	s.oracle.now.open[coordination] -= on.cost
	on.ended = true
	for _, r := range on.ops {
		s.oracle.settle(r)
	}
}

// Listener returns a listener that counts the connections of clients to the node on a host.
func (o *Oracle) Listener(host string, l net.Listener) net.Listener { return listener{l, o, host} }

type listener struct {
	net.Listener
	oracle *Oracle
	host   string
}

// Accept implements net.Listener.
func (l listener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.count(connectionCost)
	return &conn{Conn: c, listener: l}, nil
}

func (l listener) count(cost int64) {
	o := l.oracle
	o.update(func() {
		o.sockets[l.host] += cost
		o.now.sockets = 0
		for _, n := range o.sockets {
			o.now.sockets = max(o.now.sockets, n+peerCost)
		}
	})
}

type conn struct {
	net.Conn
	listener listener
	closed   atomic.Bool
}

// Close implements net.Conn.
func (c *conn) Close() error {
	if !c.closed.Swap(true) {
		c.listener.count(-connectionCost)
	}
	return c.Conn.Close()
}
