// Package grpcfence sends fencing tokens with gRPC calls, as package fence does with HTTP requests.
// Use it if a process that holds a lock calls the service that owns the data.
//
// The client sends the token of the call's context in the metadata fencing-token:
//
//	grpc.NewClient(target,
//		grpc.WithChainUnaryInterceptor(grpcfence.UnaryClient),
//		grpc.WithChainStreamInterceptor(grpcfence.StreamClient))
//
// The server puts the token into the context of the method that handles the call. There,
// [client.TokenFrom] returns it:
//
//	grpc.NewServer(
//		grpc.ChainUnaryInterceptor(grpcfence.UnaryServer),
//		grpc.ChainStreamInterceptor(grpcfence.StreamServer))
//
// The interceptors do not check whether a token is stale. The service must do that where it writes,
// and where a holder reads, for example with a [coordd.dev/client/fence.Table]. Accept tokens only from
// callers that you trust: a forged token with a great number would lock everybody else out of the resource.
package grpcfence

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"coordd.dev/client"
	"coordd.dev/client/fence/internal/tokenheader"
)

// key is the name of the metadata: that of fence.Header in lower case.
const key = "fencing-token"

var (
	_ grpc.UnaryClientInterceptor  = UnaryClient
	_ grpc.StreamClientInterceptor = StreamClient
	_ grpc.UnaryServerInterceptor  = UnaryServer
	_ grpc.StreamServerInterceptor = StreamServer
)

// UnaryClient is a grpc.UnaryClientInterceptor that sends the fencing token of ctx with the call.
// It replaces a token that the metadata of the call already has. A call without a token is sent
// unchanged.
func UnaryClient(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return invoke(withMetadata(ctx), method, req, reply, cc, opts...)
}

// StreamClient is a grpc.StreamClientInterceptor that does the same as [UnaryClient]. The token is
// sent once, when the stream begins.
func StreamClient(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, stream grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return stream(withMetadata(ctx), desc, cc, method, opts...)
}

// UnaryServer is a grpc.UnaryServerInterceptor that puts the fencing token of a call into its
// context. A call without a token is handled without one, and every check refuses it then. If the
// token is malformed, the call fails with InvalidArgument.
func UnaryServer(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	ctx, err := withToken(ctx)
	if err != nil {
		return nil, err
	}
	return handle(ctx, req)
}

// StreamServer is a grpc.StreamServerInterceptor that does the same as [UnaryServer].
func StreamServer(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	ctx, err := withToken(s.Context())
	if err != nil {
		return err
	}
	return handle(srv, &stream{ServerStream: s, ctx: ctx})
}

// A stream is a grpc.ServerStream with another context.
type stream struct {
	grpc.ServerStream
	ctx context.Context //nolint:containedctx // Context has to return it
}

func (s *stream) Context() context.Context { return s.ctx }

// withMetadata copies the token of ctx to the metadata that is sent with a call.
func withMetadata(ctx context.Context) context.Context {
	token, _ := client.TokenFrom(ctx)
	if token == 0 {
		return ctx
	}
	md, _ := metadata.FromOutgoingContext(ctx) // returns a copy
	if md == nil {
		md = metadata.MD{}
	}
	md.Set(key, token.String())
	return metadata.NewOutgoingContext(ctx, md)
}

// withToken copies the token from the received metadata to ctx.
func withToken(ctx context.Context) (context.Context, error) {
	token, ok, err := tokenheader.Parse(metadata.ValueFromIncomingContext(ctx, key))
	if err != nil {
		return nil, status.Errorf(codes.InvalidArgument, "metadata %s: %v", key, err)
	}
	if !ok {
		return ctx, nil
	}
	return client.ContextWithToken(ctx, token), nil
}
