package admission

import (
	"context"
	"sync"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/server/capacity"
)

// AdmitStream counts a stream against its client's quota until Leave is called. It rejects the stream
// if the quota is exhausted.
//
// A client that is resuming existing sessions may use up to twice its stream quota. After a connection
// failure, the dead streams still count against the quota until the node detects the failure, so the
// client needs this headroom to reconnect and release its holds. If a stream opens a new session
// instead, checkFirstMessage applies the normal quota.
func (c *Controller) AdmitStream(ctx context.Context, ss grpc.ServerStream, method string) (*Stream, error) {
	if method == coordv1.InspectService_Watch_FullMethodName {
		return c.admitStream(ctx, ss, method, capacity.WatchCost)
	}
	return c.admitStream(ctx, ss, method, capacity.StreamCost)
}

func (c *Controller) admitStream(ctx context.Context, ss grpc.ServerStream, method string, cost int64) (*Stream, error) {
	s := &Stream{ServerStream: ss, ctx: ctx, controller: c, method: method, client: c.countedClient(ctx), counts: usageWatches}
	limit, unit, class := c.quotas.quota.Watches, "watches", capacity.Serving
	switch method {
	case coordv1.SessionService_Attach_FullMethodName:
		s.counts, limit, unit, class = usageStreams, 2*c.quotas.quota.Streams, "streams", capacity.Coordination
	case coordv1.SessionService_AttachMany_FullMethodName:
		s.client, class = quota.Nobody, capacity.Coordination // its substreams are counted instead
	}
	if s.counted() && !c.quotas.acquire(s.client, s.counts, limit) {
		return nil, errQuota(method, s.client, limit, unit)
	}
	s.charge(class, cost)
	return s, nil
}

// charge counts a cost against the node's memory until Leave is called.
func (s *Stream) charge(class capacity.Class, cost int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.left {
		s.refunds = append(s.refunds, s.controller.charge(s.ctx, class, cost))
	}
}

func (s *Stream) counted() bool { return s.client != quota.Nobody }

// Leave releases the quota and the memory that the stream was using.
func (s *Stream) Leave() {
	if s.counted() {
		s.controller.quotas.release(s.client, s.counts)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.left = true
	for _, refund := range s.refunds {
		refund()
	}
}

// checkFirstMessage enforces the quotas on new sessions. They cannot be enforced earlier, because only the first
// message shows whether the stream opens a new session.
func (s *Stream) checkFirstMessage(m any) error {
	if s.checked || !s.counted() {
		return nil
	}
	s.checked = true
	request, _ := m.(*coordv1.AttachRequest)
	attach, q := request.GetAttach(), s.controller.quotas
	if attach == nil || attach.GetSessionId() != 0 {
		return nil
	}
	// If the client is replacing a lost session, skip the stream quota check, because the new
	// stream takes the place of the old one.
	if attach.GetReplacesId() == 0 && !s.withinShare() {
		return errQuota(s.method, s.client, q.quota.Streams, "streams")
	}
	if !q.openSession(s.client) {
		return s.controller.errOpensTooFast(s.method, s.client)
	}
	return nil
}

// withinShare reports whether the client is within its stream quota, counting this stream.
func (s *Stream) withinShare() bool {
	q := s.controller.quotas
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.of(s.client).open[usageStreams] > q.quota.Streams {
		q.refuse(s.client, telemetry.LimitStreams)
		return false
	}
	return true
}

// A Stream is a server stream that revalidates the caller on every message. This catches tokens that
// expire and permissions that are revoked mid-stream.
type Stream struct {
	grpc.ServerStream
	ctx            context.Context //nolint:containedctx // the type exists to replace the context
	controller     *Controller
	method         string
	permissionsFor func(req any) []Permission // applied to the first message; nil if the method needs none
	permissions    []Permission
	forwarding     bool // this node forwards the stream to the leader, which serves and audits it

	client  quota.Client // whose quota the stream counts against, or Nobody
	counts  usageKind
	checked bool // checkFirstMessage has run; used only by the goroutine that calls RecvMsg

	mu      sync.Mutex // needed because a forwarded stream's receiving goroutine can outlive the handler
	refunds []func()
	left    bool
}

// Context implements grpc.ServerStream.
func (s *Stream) Context() context.Context { return s.ctx }

// RecvMsg implements grpc.ServerStream.
func (s *Stream) RecvMsg(m any) error {
	if err := s.ServerStream.RecvMsg(m); err != nil {
		return err
	}
	if err := s.checkFirstMessage(m); err != nil {
		return err
	}
	if s.permissionsFor != nil && s.permissions == nil {
		permissions, err := s.controller.permit(s.ctx, s.method, MethodRule{permissionsFor: s.permissionsFor}, m)
		if err != nil {
			return err
		}
		s.permissions = permissions
		if !s.forwarding {
			s.controller.RecordAllowed(CallerOf(s.ctx), s.method, s.controller.audited(permissions), "", 0)
		}
	}
	if req, ok := m.(*coordv1.WatchRequest); ok {
		if err := s.admitWatch(req); err != nil {
			return err
		}
	}
	return s.revalidate()
}

// SendMsg implements grpc.ServerStream.
func (s *Stream) SendMsg(m any) error {
	if err := s.revalidate(); err != nil {
		return err
	}
	if n, why := s.controller.missingPermission(CallerOf(s.ctx), s.permissions); why != "" {
		return s.controller.forbidden(CallerOf(s.ctx), s.method, *n, why)
	}
	return s.ServerStream.SendMsg(m)
}

// revalidate rejects a caller whose credentials are no longer valid.
func (s *Stream) revalidate() error {
	if s.controller.cfg.Rights == nil {
		return nil
	}
	caller := CallerOf(s.ctx)
	if err := s.controller.cfg.Rights.Revalidate(caller.identity); err != nil {
		return s.controller.unauthenticated(caller, s.method, err)
	}
	return nil
}

// ServeSubstream admits and serves one substream of a multiplexed stream, as if the caller had invoked
// method directly.
func (c *Controller) ServeSubstream(ctx context.Context, ss grpc.ServerStream, method string, serve func(grpc.ServerStream) error) error {
	s, err := c.admitStream(ctx, ss, method, capacity.SubstreamCost)
	if err != nil {
		return err
	}
	defer s.Leave()
	return c.ServeStream(s, c.methods[method], serve)
}

// ServeStream calls serve if the caller has the required permissions. Permissions that depend on the
// request are checked when the first message arrives.
func (c *Controller) ServeStream(s *Stream, rule MethodRule, serve func(grpc.ServerStream) error) error {
	if rule.public {
		return serve(s)
	}
	if err := c.permitStream(s, rule); err != nil {
		return err
	}
	err := serve(s)
	c.served(s.ctx, s.method, rule, rule.permissions, nil, err)
	return err
}

// PermitForwardingStream is like PermitForwarding, but for a stream.
func (c *Controller) PermitForwardingStream(s *Stream, rule MethodRule) error {
	s.forwarding = true
	return c.permitStream(s, rule)
}

func (c *Controller) permitStream(s *Stream, rule MethodRule) (err error) {
	if s.permissionsFor = rule.permissionsFor; s.permissionsFor == nil {
		_, err = c.permit(s.ctx, s.method, rule, nil)
	}
	return err
}
