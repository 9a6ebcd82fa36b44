package server

import (
	"context"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/protocol"
)

// locks implements coordv1.LockServiceServer. It runs on the leader only.
type locks struct {
	coordv1.UnimplementedLockServiceServer
	*Server
}

// Lock implements coordv1.LockServiceServer.
func (l *locks) Lock(ctx context.Context, req *coordv1.LockRequest) (*coordv1.LockResponse, error) {
	action := "lock"
	if names := req.GetNames(); len(names) > 0 {
		action = protocol.CallNameOfSeveral(action, names[0], len(names)-1)
	}
	c, err := protocol.ParseCall(action, req.GetLease(), req.GetRequestId())
	if err != nil {
		return nil, err
	}
	arms, err := protocol.ParseLocks(action, req.GetNames(), req.GetShared())
	if err != nil {
		return nil, err
	}
	if c.Op, err = protocol.ParseWait(ctx, action, req, req.GetLockDelay(), arms...); err != nil {
		return nil, err
	}
	o, err := l.expect(ctx, action, c, core.Granted)
	if err != nil {
		return nil, err
	}
	return &coordv1.LockResponse{Token: uint64(o.Token), Seq: o.HoldSeq(), WaitedFor: o.Traceparent()}, nil
}

// Unlock implements coordv1.LockServiceServer.
func (l *locks) Unlock(ctx context.Context, req *coordv1.UnlockRequest) (*coordv1.UnlockResponse, error) {
	if err := l.endCall(ctx, "unlock", req.GetLease(), "request_id", req.GetRequestId()); err != nil {
		return nil, err
	}
	return &coordv1.UnlockResponse{}, nil
}

// endCall cancels the call with the given request id, or releases its hold if it has been granted. The
// field argument is the name of the request field to mention in error messages.
func (s *Server) endCall(ctx context.Context, action string, lease *coordv1.Lease, field, request string) error {
	return s.endCallAs(ctx, action, lease, field, request, false)
}

// endCallAs is like endCall, but also lets the client report that it never used the hold.
func (s *Server) endCallAs(ctx context.Context, action string, lease *coordv1.Lease, field, request string, unused bool) error {
	c, err := protocol.ParseLease(action, lease)
	if err != nil {
		return err
	}
	if err := protocol.CheckRequestID(action, field, request); err != nil {
		return err
	}
	c.Request, c.Op.Type, c.Op.Unused = request, machine.OpEnd, unused
	return s.change(ctx, action, c)
}
