package app

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"sync"
	"time"

	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/rpc/endpoint"
)

// closedHint is the hint for a connection that was closed without a response. The cause might be a node
// that has not joined its cluster, a node at its connection limit, or a plaintext peer port. A client
// cannot tell these apart.
const closedHint = "the node may be waiting for its peers: check its log or /readyz, and make sure that this is its client port (7600 by default)"

// probeTimeout limits how long [App.diagnose] delays the exit. It allows for a handshake with a busy node.
const probeTimeout = 3 * time.Second

// connectionHint suggests a fix for a connection failure.
func connectionHint(fault certs.Fault) string {
	switch fault {
	case "":
		return StartClusterHint
	case certs.FaultUntrustedCA:
		return "pass the nodes' CA certificate with --cacert FILE"
	case certs.FaultExpired:
		return "check this machine's clock, or issue a new certificate with coordctl cert node (the node reloads it automatically)"
	case certs.FaultPlaintext:
		return omitTLSHint + ", or start the node with --cert-file"
	case certs.FaultClientCertRequired:
		return "pass a certificate with --cert FILE --key FILE"
	case certs.FaultClientCAUntrusted, certs.FaultClientCertRefused:
		return "use --cert FILE --key FILE with a certificate signed by a CA in the node's --trusted-ca-file"
	case certs.FaultClientCertExpired:
		return "issue a new certificate with coordctl cert client"
	case certs.FaultTLSVersion:
		return "check which program is listening on that port"
	case certs.FaultOtherProtocol:
		return endpoint.WrongPortHint
	case certs.FaultConnectionClosed:
		return closedHint
	default: // host name mismatch; the message lists the valid names
		return "use one of the certificate's names in --endpoints or --server-name"
	}
}

// diagnose improves f's hint if an endpoint closed a plaintext connection. One possible cause is that the port
// expects TLS, so diagnose probes for TLS. It contacts only the configured endpoints, once each, and sends no
// credentials.
func (a *App) diagnose(ctx context.Context, f *Failure) *Failure {
	if f.Hint != closedHint || a.UsesTLS() {
		return f
	}
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	targets, _ := a.Targets() // the command has already validated the targets
	hints := make([]string, len(targets))
	var probes sync.WaitGroup
	for i, target := range targets {
		probes.Go(func() { hints[i] = probeTLS(ctx, target) })
	}
	probes.Wait()
	f.Hint = cmp.Or(cmp.Or(hints...), f.Hint)
	return f
}

// probeTLS returns a hint if target uses TLS, and "" otherwise. It trusts no CA, so the handshake never completes.
func probeTLS(ctx context.Context, target string) string {
	raw, err := new(net.Dialer).DialContext(ctx, "tcp", target)
	if err != nil {
		return ""
	}
	defer raw.Close()
	host, _, _ := net.SplitHostPort(target)
	conn := tls.Client(raw, &tls.Config{ServerName: host, RootCAs: x509.NewCertPool(), NextProtos: []string{"h2"}})
	err = conn.HandshakeContext(ctx)
	switch {
	case conn.ConnectionState().NegotiatedProtocol == "h2":
		return target + " requires TLS: pass --cacert FILE"
	case errors.As(err, new(*tls.CertificateVerificationError)), err != nil && certs.ParseFault(err.Error()) == certs.FaultOtherProtocol:
		return endpoint.WrongPortHint
	}
	return ""
}
