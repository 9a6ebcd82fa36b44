package server

import (
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"sync"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/rpc/multistream"
	"coordd.dev/internal/server/protocol"
)

// AttachMany implements coordv1.SessionServiceServer. Each substream is served like an Attach stream,
// with the same quotas.
func (s *sessions) AttachMany(ss grpc.BidiStreamingServer[coordv1.AttachManyRequest, coordv1.AttachManyResponse]) error {
	ctx, cancel := context.WithCancel(ss.Context())
	defer cancel()
	link := multistream.New()
	// Share one random handover delay, so that all of the client's sessions move to another node
	// together.
	fraction := rand.Float64()
	var streams sync.WaitGroup
	recvErr := make(chan error, 1)
	// This goroutine outlives the handler briefly, because gRPC unblocks Recv only when the handler
	// returns.
	s.running.Go(func() {
		err := deliverParts(ss, link, func(part *multistream.Stream) {
			streams.Go(func() {
				err := s.serveAttach(ctx, part)
				s.awaitHandover(ctx, fraction)
				part.Close(err)
			})
		})
		if !errors.Is(err, io.EOF) {
			recvErr <- err
		}
		link.Close(err)
	})
	defer context.AfterFunc(s.draining, link.Finish)() // the hub closes all streams when draining begins
	err := link.Write(func(parts []*coordv1.StreamPart) error {
		return ss.Send(&coordv1.AttachManyResponse{Parts: parts})
	})
	link.Close(err)
	cancel()
	streams.Wait()
	select {
	case err = <-recvErr: // for example, the token is no longer valid
	default:
	}
	return err
}

// deliverParts passes the parts that arrive on ss to link, until there is an error.
func deliverParts(ss grpc.ServerStream, link *multistream.Link, accept func(*multistream.Stream)) error {
	for {
		request := new(coordv1.AttachManyRequest)
		if err := ss.RecvMsg(request); err != nil {
			return err
		}
		link.Deliver(request.GetParts(), accept)
		for rest := request.ProtoReflect().GetUnknown(); len(rest) > 0; { // see decodeParts
			var err error
			if rest, err = decodeParts(rest, request); err != nil {
				return status.Errorf(codes.Internal, "decode parts: %v", err) // as gRPC does
			}
			link.Deliver(request.GetParts(), accept)
		}
	}
}

// serveAttach serves one stream of AttachMany.
func (s *sessions) serveAttach(ctx context.Context, part *multistream.Stream) error {
	return s.admission.ServeSubstream(ctx, attachStream{part: part, ctx: ctx}, coordv1.SessionService_Attach_FullMethodName, func(ss grpc.ServerStream) error {
		return s.streams.Attach(&grpc.GenericServerStream[coordv1.AttachRequest, coordv1.AttachResponse]{ServerStream: ss}, part)
	})
}

// An attachStream adapts an AttachMany substream to look like an Attach stream.
type attachStream struct {
	withoutHeaders
	part *multistream.Stream
	ctx  context.Context //nolint:containedctx // gRPC's streams have one
}

// Context implements grpc.ServerStream.
func (a attachStream) Context() context.Context { return a.ctx }

// SendMsg implements grpc.ServerStream.
func (a attachStream) SendMsg(response any) error {
	message, err := response.(*coordv1.AttachResponse).MarshalVT()
	if err != nil {
		return status.Errorf(codes.Internal, "encode response: %v", err)
	}
	return a.part.Send(a.ctx, message)
}

// RecvMsg implements grpc.ServerStream.
func (a attachStream) RecvMsg(request any) error {
	message, err := a.part.Recv(a.ctx)
	if err != nil {
		return err
	}
	if err := protocol.DecodeFrame(message, request.(*coordv1.AttachRequest)); err != nil {
		return status.Errorf(codes.Internal, "decode frame: %v", err) // as gRPC does
	}
	return nil
}

// withoutHeaders provides no-op implementations of the header and trailer methods of
// grpc.ServerStream.
type withoutHeaders struct{}

// SetHeader implements grpc.ServerStream.
func (withoutHeaders) SetHeader(metadata.MD) error { return nil }

// SendHeader implements grpc.ServerStream.
func (withoutHeaders) SendHeader(metadata.MD) error { return nil }

// SetTrailer implements grpc.ServerStream.
func (withoutHeaders) SetTrailer(metadata.MD) {}
