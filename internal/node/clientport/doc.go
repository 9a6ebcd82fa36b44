// Package clientport multiplexes a gRPC server and an HTTP server on the client port. It performs the TLS
// handshake, if TLS is enabled, and then routes the whole connection to one of the servers:
//
//	client's ALPN offer     routed to the HTTP server
//	none, or no TLS         if the first bytes begin an HTTP/1 request
//	h2, but not http/1.1    never
//	http/1.1, but not h2    always
//	both                    if the first HTTP/2 request does not have a gRPC content type
//
// When a client offers both protocols, it would be simpler to choose HTTP/1.1 and route the connection
// to the HTTP server. That would work for clients such as curl, but it would break gRPC proxies, which
// also offer both.
//
// Invariants:
//
//  1. The gRPC server receives the connection itself and uses its native transport. It also receives
//     connections that match neither protocol, so that a gRPC client with the wrong TLS settings sees the
//     usual gRPC error.
//  2. Each new connection has its own goroutine, so a slow client cannot delay others. The connection counts
//     against the underlying listener's limits from the start.
//  3. The connection is closed if either the handshake or protocol detection takes more than 5 s.
//     Detection buffers at most 128 KiB, and replays those bytes to the server.
//  4. Close closes the connections that no server has accepted yet, and waits for their goroutines.
//
// The package does not serve requests, identify principals or check permissions.
package clientport
