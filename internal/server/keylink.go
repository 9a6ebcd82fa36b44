package server

import (
	"context"

	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/keys"
	"coordd.dev/internal/server/protocol"
)

// Keys returns the service for the Redis port of this node. Close the port before you call Stop.
func (s *Server) Keys() *keys.Service { return s.keys }

// CheckKeys implements coordv1.SessionServiceServer.
func (s *sessions) CheckKeys(ctx context.Context, req *coordv1.CheckKeysRequest) (*coordv1.CheckKeysResponse, error) {
	response, err := s.keyChecker.Serve(ctx, req)
	if err != nil || !s.admission.HasRights() {
		return response, err
	}
	for i, data := range req.GetOps() {
		op, _ := protocol.ParseKeyOp(data) // Serve has rejected invalid ops
		if _, why := s.admission.PermitKeyOp(admission.CallerOf(ctx), op); why != "" {
			// Reveal nothing about a forbidden op. The follower then submits the op, and the leader
			// rejects and audits it.
			response.Checks[i].Reset()
		}
	}
	return response, nil
}

// A leaderLink implements keys.Leader. It routes this node's own calls like client calls, either
// serving them locally or forwarding them.
type leaderLink struct{ *Server }

// IsLocal implements keys.Leader.
func (l leaderLink) IsLocal() bool { return l.leadership.ServingTerm() != 0 && l.closed() == nil }

// CheckKeys implements keys.Leader.
func (l leaderLink) CheckKeys(ctx context.Context, req *coordv1.CheckKeysRequest) (*coordv1.CheckKeysResponse, error) {
	return callLeader(ctx, l.Server, coordv1.SessionService_CheckKeys_FullMethodName, req, l.keyChecker.Serve)
}

// Renew implements keys.Leader.
func (l leaderLink) Renew(ctx context.Context, req *coordv1.RenewRequest) (*coordv1.RenewResponse, error) {
	return callLeader(ctx, l.Server, coordv1.SessionService_Renew_FullMethodName, req, (&sessions{Server: l.Server}).Renew)
}

// callLeader makes a unary call. It calls serve if this node is the leader, and forwards the call
// otherwise.
func callLeader[Request, Response any](ctx context.Context, s *Server, method string, req *Request,
	serve func(context.Context, *Request) (*Response, error)) (*Response, error) {
	leader, err := s.target(ctx, method)
	if err != nil {
		return nil, err
	}
	if leader == "" {
		return serve(ctx, req)
	}
	answer, err := s.forward.unary(ctx, leader, method, req)
	response, _ := answer.(*Response)
	return response, err
}

// Attach implements keys.Leader.
func (l leaderLink) Attach(stream keys.Stream) error {
	const method = coordv1.SessionService_Attach_FullMethodName
	leader, err := l.target(stream.Context(), method)
	if err != nil {
		return err
	}
	ss := nodeStream{Stream: stream}
	if leader == "" {
		return l.streams.Attach(ss, nil)
	}
	return l.forward.stream(ss, leader, &grpc.StreamServerInfo{FullMethod: method, IsClientStream: true, IsServerStream: true})
}

// A nodeStream adapts a stream that this node opened to look like a client's stream.
type nodeStream struct {
	keys.Stream
	withoutHeaders
}

// SendMsg implements grpc.ServerStream.
func (n nodeStream) SendMsg(response any) error { return n.Send(response.(*coordv1.AttachResponse)) }

// RecvMsg implements grpc.ServerStream.
func (n nodeStream) RecvMsg(request any) error {
	next, err := n.Recv()
	if err == nil {
		request.(*coordv1.AttachRequest).Frame = next.GetFrame()
	}
	return err
}
