package certs

import "testing"

func TestParseFault(t *testing.T) {
	const handshake = `connection error: desc = "transport: authentication handshake failed: `
	const preface = `connection error: desc = "error reading server preface: `
	for message, want := range map[string]Fault{
		handshake + `tls: failed to verify certificate: x509: certificate signed by unknown authority"`:                   FaultUntrustedCA,
		handshake + `tls: failed to verify certificate: x509: certificate has expired or is not yet valid: current time"`: FaultExpired,
		handshake + `tls: failed to verify certificate: x509: certificate is valid for a, not b"`:                         FaultWrongHost + ": certificate is valid for a, not b",
		handshake + `tls: first record does not look like a TLS handshake"`:                                               FaultPlaintext,
		handshake + `EOF"`: FaultConnectionClosed,
		handshake + `read tcp 127.0.0.1:1->127.0.0.1:2: read: connection reset by peer"`: FaultConnectionClosed,
		preface + `remote error: tls: certificate required"`:                             FaultClientCertRequired,
		preface + `remote error: tls: unknown certificate authority"`:                    FaultClientCAUntrusted,
		preface + `remote error: tls: expired certificate"`:                              FaultClientCertExpired,
		preface + `remote error: tls: bad certificate"`:                                  FaultClientCertRefused,
		preface + `EOF"`: FaultConnectionClosed,
		handshake + `remote error: tls: protocol version not supported"`:                                               FaultTLSVersion,
		`connection error: desc = "transport: Error while dialing: dial tcp 127.0.0.1:1: connect: connection refused"`: "",
		"read tcp 127.0.0.1:1->127.0.0.1:2: read: connection reset by peer":                                            "",
		handshake + `remote error: tls: no application protocol"`:                                                      FaultOtherProtocol,
		handshake + `credentials: cannot check peer: missing selected ALPN property."`:                                 FaultOtherProtocol,
		preface + `http2: frame too large"`:                                                                            FaultOtherProtocol,
		"connection error: http2: frame too large":                                                                     "", // a call may have been sent
		"write tcp 127.0.0.1:1->127.0.0.1:2: write: connection reset by peer":                                          FaultConnectionClosed,
		"": "",
	} {
		if got := ParseFault(message); got != want {
			t.Errorf("ParseFault(%s) returned %q, want %q", message, got, want)
		}
	}
}
