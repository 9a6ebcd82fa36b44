package certs

import (
	"errors"
	"io"
	"net"
	"strings"
	"time"
)

const (
	lingerTime  = time.Second
	lingerBytes = 64 << 10
)

// Linger gives the peer of a rejected connection time to read the reason, such as a TLS alert. Call it
// after the last write and before Close.
//
// Closing a connection with unread data resets it, and the reset can overtake the last write. Unread data
// is likely here, because a TLS 1.3 client sends its first request before the server has verified its
// certificate. Linger therefore reads until the peer closes the connection, for at most a second.
func Linger(conn net.Conn) {
	if CloseWrite(conn) == nil && conn.SetReadDeadline(time.Now().Add(lingerTime)) == nil {
		_, _ = io.CopyN(io.Discard, conn, lingerBytes)
	}
}

// CloseWrite half-closes conn, or returns [errors.ErrUnsupported]. Types that wrap a net.Conn use it to
// keep the method that embedding would hide.
func CloseWrite(conn net.Conn) error {
	if half, ok := conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

// A Fault describes why a client cannot use a port. Its text is meant to follow the port's address in an
// error message.
type Fault string

func (f Fault) Error() string { return string(f) }

// Faults, worded from the client's point of view.
const (
	FaultUntrustedCA        Fault = "its certificate is signed by an untrusted CA"
	FaultExpired            Fault = "its certificate has expired, or is not valid yet"
	FaultWrongHost          Fault = "its certificate is for another host"
	FaultPlaintext          Fault = "it does not use TLS"
	FaultClientCertRequired Fault = "it requires a client certificate"
	FaultClientCAUntrusted  Fault = "it does not trust the CA of this client's certificate"
	FaultClientCertExpired  Fault = "the client certificate has expired, or is not valid yet"
	FaultClientCertRefused  Fault = "it rejected the client certificate"
	FaultTLSVersion         Fault = "it does not support TLS 1.3"
	FaultOtherProtocol      Fault = "it responded, but not with gRPC"
	FaultConnectionClosed   Fault = "it closed the connection: it is not ready, is not a client port, has too many connections, or requires TLS or another certificate"
)

// ParseFault extracts the Fault from the text of a gRPC error. It has to parse the text because gRPC does
// not wrap errors from crypto/tls. It returns "" if the error has another cause.
func ParseFault(message string) Fault {
	for _, f := range []struct {
		text  string
		fault Fault
	}{
		{"certificate signed by unknown authority", FaultUntrustedCA},
		{"certificate has expired or is not yet valid", FaultExpired},
		{"first record does not look like a TLS handshake", FaultPlaintext},
		{"remote error: tls: certificate required", FaultClientCertRequired},
		{"remote error: tls: unknown certificate authority", FaultClientCAUntrusted},
		{"remote error: tls: expired certificate", FaultClientCertExpired},
		{"remote error: tls: bad certificate", FaultClientCertRefused},
		{"remote error: tls: unsupported certificate", FaultClientCertRefused},
		{"protocol version not supported", FaultTLSVersion},
		{"remote error: tls: no application protocol", FaultOtherProtocol},
		{"missing selected ALPN property", FaultOtherProtocol},
	} {
		if strings.Contains(message, f.text) {
			return f.fault
		}
	}
	if _, detail, found := strings.Cut(message, "failed to verify certificate: x509: "); found {
		return FaultWrongHost + Fault(": "+strings.Trim(detail, `"`))
	}
	if strings.Contains(message, "error reading server preface") && strings.Contains(message, "frame too large") {
		return FaultOtherProtocol // HTTP/2 parsed the start of a text response as a frame length
	}
	// A closed connection may also indicate a rejected handshake, because the server's TLS alert can get lost.
	closed := strings.Contains(message, "EOF") || strings.Contains(message, "connection reset")
	inHandshake := strings.Contains(message, "error reading server preface") || strings.Contains(message, "authentication handshake failed")
	// gRPC reports a failed write only while opening the connection, so a write error also implies a failed
	// handshake.
	if closed && inHandshake || strings.Contains(message, "broken pipe") || strings.Contains(message, "write: connection reset") {
		return FaultConnectionClosed
	}
	return ""
}
