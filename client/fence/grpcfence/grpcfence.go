// Package grpcfence propagates fencing tokens over gRPC, as package fence does over HTTP. Use it when
// a lock holder calls another service that owns the protected data.
//
// The client interceptors copy the token from the call's context to the "fencing-token" metadata key:
//
//	grpc.NewClient(target,
//		grpc.WithChainUnaryInterceptor(grpcfence.UnaryClient),
//		grpc.WithChainStreamInterceptor(grpcfence.StreamClient))
//
// The server interceptors add the token to the handler's context, where [client.TokenFrom] can
// retrieve it:
//
//	grpc.NewServer(
//		grpc.ChainUnaryInterceptor(grpcfence.UnaryServer),
//		grpc.ChainStreamInterceptor(grpcfence.StreamServer))
//
// The interceptors do not check whether a token is stale. The service must check the token whenever it
// reads or writes on behalf of a lock holder, for example with a [coordd.dev/client/fence.Table].
//
// Accept tokens only from trusted callers. By forging a very high token, a caller can lock everyone
// else out of the resource.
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

// key is the metadata key, which is fence.Header in lowercase.
const key = "fencing-token"

var (
	_ grpc.UnaryClientInterceptor  = UnaryClient
	_ grpc.StreamClientInterceptor = StreamClient
	_ grpc.UnaryServerInterceptor  = UnaryServer
	_ grpc.StreamServerInterceptor = StreamServer
)

// UnaryClient is a grpc.UnaryClientInterceptor that adds the context's fencing token to the outgoing
// metadata, replacing any token already there. If the context has no token, the call is sent
// unchanged.
func UnaryClient(ctx context.Context, method string, req, reply any, cc *grpc.ClientConn, invoke grpc.UnaryInvoker, opts ...grpc.CallOption) error {
	return invoke(withMetadata(ctx), method, req, reply, cc, opts...)
}

// StreamClient is the streaming equivalent of [UnaryClient]. It sends the token once, when the stream
// opens.
func StreamClient(ctx context.Context, desc *grpc.StreamDesc, cc *grpc.ClientConn, method string, stream grpc.Streamer, opts ...grpc.CallOption) (grpc.ClientStream, error) {
	return stream(withMetadata(ctx), desc, cc, method, opts...)
}

// UnaryServer is a grpc.UnaryServerInterceptor that adds the incoming fencing token to the handler's
// context. A call without a token still reaches the handler, but fails any fencing check. A call with
// a malformed token fails with InvalidArgument.
func UnaryServer(ctx context.Context, req any, _ *grpc.UnaryServerInfo, handle grpc.UnaryHandler) (any, error) {
	ctx, err := withToken(ctx)
	if err != nil {
		return nil, err
	}
	return handle(ctx, req)
}

// StreamServer is the streaming equivalent of [UnaryServer].
func StreamServer(srv any, s grpc.ServerStream, _ *grpc.StreamServerInfo, handle grpc.StreamHandler) error {
	ctx, err := withToken(s.Context())
	if err != nil {
		return err
	}
	return handle(srv, &stream{ServerStream: s, ctx: ctx})
}

// A stream overrides the context of a grpc.ServerStream.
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
