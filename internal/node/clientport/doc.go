// Package clientport divides the connections of the client port between a gRPC server and an HTTP
// server. It does the TLS handshake, if the port has TLS, and then decides for the whole connection:
//
//	the client offers by ALPN    what decides                         HTTP if
//	nothing, or no TLS           the first bytes                      they begin a request of HTTP/1
//	h2, but not http/1.1         nothing                              never
//	http/1.1, but not h2         nothing                              always
//	both                         the first request, sent as HTTP/2    its content type is not gRPC's
//
// Clients that offer both are HTTP clients such as curl, but also proxies that carry gRPC. The port
// therefore cannot choose HTTP/1.1 for them.
//
// Invariants:
//
//  1. The gRPC server gets the connection itself, and uses its own transport. It also gets what is
//     neither protocol, so that a gRPC client with the wrong TLS settings gets the error that it knows.
//  2. Each new connection has a goroutine of its own, so that a slow one delays no other. The limits of
//     the listener below count it from the start.
//  3. The handshake and the decision each take at most 5 s; then the connection is closed. At most
//     128 KiB are read ahead, and the server then reads them again.
//  4. Close ends the connections that no server has accepted yet, and waits for their goroutines.
//
// The package does not serve requests, and does not know principals or rights.
package clientport
