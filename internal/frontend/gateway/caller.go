package gateway

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"coordd.dev/internal/rpc/rpcerror"
)

// callContext returns the context that the server would receive if r had been sent over gRPC.
func callContext(r *http.Request) (context.Context, context.CancelFunc, error) {
	md := metadata.MD{}
	for _, header := range []string{"Authorization", "Coord-Cluster", "Traceparent", "Tracestate"} {
		for _, value := range r.Header[header] {
			if isPrintableASCII(value) { // gRPC cannot forward other values
				md.Append(header, value)
			}
		}
	}
	ctx, timeout := withClient(r, md), r.Header.Get("Grpc-Timeout")
	if timeout == "" {
		return ctx, func() {}, nil
	}
	last := len(timeout) - 1
	unit, ok := map[byte]string{'H': "h", 'M': "m", 'S': "s", 'm': "ms", 'u': "us", 'n': "ns"}[timeout[last]]
	limit, err := time.ParseDuration(timeout[:last] + unit)
	if !ok || err != nil {
		return nil, nil, rpcerror.New("", fmt.Sprintf("Grpc-Timeout %q is invalid", timeout), "use a number with a unit, such as 5S")
	}
	if limit == 0 {
		return ctx, func() {}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	return ctx, cancel, nil
}

// isPrintableASCII compares bytes instead of decoding runes. It must be fast: it scans a whole JWT for every request.
func isPrintableASCII(s string) bool {
	return !strings.ContainsFunc(s, func(r rune) bool { return r < ' ' || r > '~' })
}

// OnBehalfOf returns r's context with the sender's identity attached: its address, its verified
// certificate, and the given token, if it is not empty.
func OnBehalfOf(r *http.Request, token string) context.Context {
	md := metadata.MD{}
	if token != "" {
		md.Set("authorization", "Bearer "+token)
	}
	return withClient(r, md)
}

func withClient(r *http.Request, md metadata.MD) context.Context {
	host, _, _ := net.SplitHostPort(r.RemoteAddr) // empty for an in-memory connection
	client := &peer.Peer{Addr: hostAddr(host)}
	if r.TLS != nil {
		client.AuthInfo = credentials.TLSInfo{State: *r.TLS}
	}
	return metadata.NewIncomingContext(peer.NewContext(r.Context(), client), md)
}

// A hostAddr is a net.Addr without a port.
type hostAddr string

func (hostAddr) Network() string  { return "ip" }
func (a hostAddr) String() string { return string(a) }

// Conn returns a connection through which other HTTP handlers can make unary calls with the generated gRPC
// clients. Each call needs a context from OnBehalfOf.
func (g *Gateway) Conn() grpc.ClientConnInterface { return conn{g.server} }

type conn struct{ server func() Server }

// Invoke implements grpc.ClientConnInterface.
func (c conn) Invoke(ctx context.Context, method string, args, reply any, _ ...grpc.CallOption) error {
	req := proto.Clone(args.(proto.Message))
	if err := checkUTF8(req); err != nil {
		return status.Errorf(codes.InvalidArgument, "request: %v", err)
	}
	response, err := c.server().Call(ctx, method, req)
	if err == nil {
		proto.Merge(reply.(proto.Message), response)
	}
	return err
}

// NewStream implements grpc.ClientConnInterface.
func (conn) NewStream(_ context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return nil, status.Errorf(codes.Unimplemented, "%s is not a unary method", method)
}
