package stream

import (
	"google.golang.org/grpc"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/protocol"
)

// AuthorizeOps wraps a stream that this node forwards to the leader, and applies this node's rules to its ops, if any.
func (s *Server) AuthorizeOps(ss grpc.ServerStream) grpc.ServerStream {
	if !s.cfg.Admission.HasRights() {
		return ss
	}
	return &forwardedStream{ServerStream: ss, server: s}
}

// A forwardedStream replaces each forbidden op with one that the leader rejects. The follower cannot simply drop the
// op and send the rejection itself, because sequence numbers must have no gaps, and the op might be a retry that
// already has a result.
type forwardedStream struct {
	grpc.ServerStream
	server  *Server
	reasons reasons
}

// RecvMsg implements grpc.ServerStream.
func (f *forwardedStream) RecvMsg(m any) error {
	request, _ := m.(*coordv1.AttachRequest)
	if err := f.ServerStream.RecvMsg(m); err != nil || request.GetOps() == nil {
		return err
	}
	parser := f.server.parsers.Get().(*protocol.FrameParser)
	defer f.server.parsers.Put(parser)
	frame, err := parser.Parse(0, 0, request.GetOps())
	if err != nil {
		return err
	}
	forbidden := make(map[core.Seq]bool)
	f.server.cfg.Admission.PermitOps(admission.CallerOf(f.Context()), frame, func(seq core.Seq, why string) {
		forbidden[seq] = true
		f.reasons.add(seq, why)
	})
	for _, op := range request.GetOps().GetOps() {
		if seq := op.GetSeq(); forbidden[core.Seq(seq)] {
			// Replace the forbidden op with an op on Redis keys. The leader rejects such an op from a client,
			// regardless of the client's permissions.
			*op = coordv1.Op{Seq: seq, Op: &coordv1.Op_Key{Key: (&keyop.Op{Verb: keyop.Read}).Append(nil)}}
		}
	}
	return nil
}

// SendMsg implements grpc.ServerStream.
func (f *forwardedStream) SendMsg(m any) error {
	response, _ := m.(*coordv1.AttachResponse)
	for _, o := range response.GetOutcomes().GetOutcomes() {
		if why := f.reasons.take(core.Seq(o.GetSeq())); why != "" && o.GetCode() == coordv1.Code_CODE_FORBIDDEN {
			o.Data = []byte(why)
		}
	}
	return f.ServerStream.SendMsg(m)
}
