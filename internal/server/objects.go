package server

import (
	"context"
	"fmt"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/protocol"
)

// objects implements coordv1.ObjectServiceServer. It runs on the leader only.
type objects struct {
	coordv1.UnimplementedObjectServiceServer
	*Server
}

// DeleteObject implements coordv1.ObjectServiceServer.
func (s *objects) DeleteObject(ctx context.Context, req *coordv1.DeleteObjectRequest) (*coordv1.DeleteObjectResponse, error) {
	action := protocol.CallName("delete", req.GetName())
	c, err := protocol.ParseCall(action, req.GetLease(), req.GetRequestId())
	if err != nil {
		return nil, err
	}
	c.Op.Type = machine.OpDelete
	if c.Op.On, err = protocol.ParseObject(action, req.GetKind(), req.GetName()); err != nil {
		return nil, err
	}
	if err := s.change(ctx, action, c); err != nil {
		return nil, err
	}
	return &coordv1.DeleteObjectResponse{}, nil
}

// RevokeHold implements coordv1.ObjectServiceServer.
func (s *objects) RevokeHold(ctx context.Context, req *coordv1.RevokeHoldRequest) (*coordv1.RevokeHoldResponse, error) {
	action := protocol.CallName("revoke a hold of", req.GetName())
	on, err := protocol.ParseObject(action, req.GetKind(), req.GetName())
	if err != nil {
		return nil, err
	}
	id := core.ID{Session: core.SessionID(req.GetSessionId()), Seq: core.Seq(req.GetSeq())}
	if id.Session == 0 || id.Seq == 0 {
		return nil, apierror.Invalid(action, "session_id or seq is 0", "copy both from a holder in the object's description")
	}
	admission.SetDetail(ctx, fmt.Sprintf("session=%v seq=%d now=%t", id.Session, id.Seq, req.GetNow()))
	result, err := s.proposeIdempotent(ctx, action, &machine.RevokeHold{Hold: id, On: on, Now: req.GetNow()})
	if err != nil {
		return nil, err
	}
	switch r, _ := result.(machine.RevokeHoldResult); r.Code {
	case core.Done:
		return &coordv1.RevokeHoldResponse{
			EndsWithin: protocol.Duration(r.EndsWithin), SessionRevoked: r.SessionRevoked, OtherObjects: int64(r.OtherObjects),
		}, nil
	case core.NotFound:
		return nil, apierror.NotFound(action, "the hold has ended or never existed", "describe the object to see who holds it now")
	case core.Busy:
		return nil, apierror.Unfit(action, "the hold is a Redis key without a TTL, and its client cannot be asked to release it", "end it at once with now")
	default:
		return nil, apierror.Unexpected(action, result)
	}
}
