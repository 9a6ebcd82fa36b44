// Package clientport multiplexes a gRPC server and an HTTP server on the client port. It performs the TLS
// handshake, if TLS is enabled, and then routes the whole connection to one of the servers:
//
//	client's ALPN offer     routed to the HTTP server
//	none, or no TLS         if the first bytes begin an HTTP/1 request
//	h2, but not http/1.1    never
//	http/1.1, but not h2    always
//	both                    if the first HTTP/2 request does not have a gRPC content type
//
// If a client offers both protocols, the port cannot simply choose HTTP/1.1. The client might be an
// HTTP client such as curl, but it might also be a gRPC proxy that needs HTTP/2.
//
// Invariants:
//
//  1. The gRPC server receives the connection itself and uses its native transport. If a connection
//     matches neither protocol, it also goes to the gRPC server. A gRPC client with the wrong TLS
//     settings therefore sees the usual gRPC error.
//  2. Each new connection has its own goroutine, so a slow client cannot delay others. The connection counts
//     against the underlying listener's limits from the start.
//  3. The connection is closed if the handshake times out, or protocol detection takes more than 5 s.
//     Detection buffers at most 128 KiB, and replays those bytes to the server.
//  4. Close closes the connections that no server has accepted yet, and waits for their goroutines.
//  5. A burst of connections or requests enters Go's run queue in small batches (gate.go). Nothing holds the gate
//     while it waits for a client.
//
// The package does not serve requests, identify principals or check permissions.
package clientport
