// Package gateway serves the API of coord.v1 as JSON over HTTP, for programs without gRPC. It
// translates each HTTP request into a direct call to the server of the same node, on the goroutine of
// the request. Such a call has the same checks and limits as one over gRPC, and reaches the leader in
// the same way:
//
//	HTTP request -> guard (checks, reads the body) -> route -> JSON to protobuf -> Server.Call or Server.Stream
//
// Invariants:
//
//  1. The gateway keeps no state. If a client disconnects, its RPC ends. The call that it made
//     stays in the wait queue, as after any lost connection (rule B6), and the client can send it
//     again.
//  2. Web pages cannot use the API. Each change is a POST with the Content-Type application/json,
//     which a browser does not send to another origin without asking first (CORS), and the gateway
//     does not answer that question. It also refuses requests that a browser marks as cross-origin
//     and, on a loopback address without TLS, requests for an unknown name, because a page can
//     make its own domain point there.
//  3. The server receives only these headers: Authorization, Coord-Cluster, the trace context, and
//     Grpc-Timeout as a deadline. The address and the certificate come from the connection (caller.go).
//     A client can therefore not pose as another client or node.
//  4. A request body has at most 1 MiB and must arrive within 10 s, whatever the method.
//  5. An error says whether the client should repeat the request (errors.go). The header Prefer ends a
//     request with such an error, and never ends its call (prefer.go).
//  6. No field of a body and no parameter of a URL is ignored (query.go).
package gateway
