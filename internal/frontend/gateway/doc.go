// Package gateway serves the coord.v1 API as JSON over HTTP, for programs that do not use gRPC. It
// translates each HTTP request into a direct call to the local server, on the request's goroutine. The
// call is checked, limited and forwarded to the leader just like a gRPC call:
//
//	HTTP request -> guard (checks, reads the body) -> route -> JSON to protobuf -> Server.Call or Server.Stream
//
// Invariants:
//
//  1. The gateway is stateless. If a client disconnects, its RPC is cancelled. However, the call stays
//     in the wait queue, and the client can resume waiting by resending the request (rule B6).
//  2. Web pages cannot use the API. Every mutation is a POST with Content-Type application/json. From
//     another origin, such a request requires a CORS preflight, which the gateway never approves. The
//     gateway also rejects requests that the browser marks as cross-origin. On a loopback address
//     without TLS, it rejects unknown host names to prevent DNS rebinding.
//  3. A client cannot impersonate another client or a node. Its address and certificate are taken from
//     the connection (caller.go). The only headers passed to the server are Authorization,
//     Coord-Cluster, Grpc-Timeout and the trace context. Grpc-Timeout sets the call's deadline.
//  4. For every method, the request body is limited to 1 MiB and must arrive within 10 s. A list that
//     exceeds its limit is clipped before it is decoded, and the server then rejects it.
//  5. Every error indicates whether the client should retry (errors.go). When the timeout in a Prefer
//     header expires, the request fails with a retryable error, but the call stays in the wait queue
//     (prefer.go).
//  6. Body fields and URL parameters are never silently ignored (query.go).
package gateway
