package node

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"

	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/platform/telemetry"
	"coordd.dev/internal/rpc/certs"
)

// A portTLS holds the TLS configurations of a node's ports. A port without a configuration uses plaintext.
type portTLS struct {
	client, admin, redis *tls.Config
	peer                 *peer.TLS

	// handshaker is shared by the client and Redis ports. The peer and admin ports do not use it, because peers and
	// health checks must not queue behind clients.
	handshaker *certs.Handshaker

	certificates map[telemetry.Port]*certs.Source
}

// openTLS loads the certificates. If other nodes would reject the peer certificate, it returns an error now instead of
// letting their connections fail later. The parameters clientAddress and peerAddress are this node's advertised
// addresses.
func (c *Config) openTLS(clientAddress, peerAddress string, logger *slog.Logger) (t portTLS, err error) {
	t.certificates = make(map[telemetry.Port]*certs.Source)
	t.handshaker = certs.NewHandshaker(max(1, runtime.GOMAXPROCS(0)*3/4))
	var errs []error
	if c.CertFile != "" {
		source, err := certs.Open(certs.Files{Cert: c.CertFile, Key: c.KeyFile, CA: c.TrustedCAFile, Host: hostOf(clientAddress)}, logger)
		if err != nil {
			errs = append(errs, fmt.Errorf("--cert-file: %w", err))
		} else {
			t.client, t.admin, t.redis = c.clientTLS(source)
			t.certificates[telemetry.ClientPort], t.certificates[telemetry.AdminPort] = source, source
			if err := source.Check(); err != nil {
				logger.Warn("clients will not accept the certificate of this node at its advertised address: issue a certificate for that host, "+
					"or set --advertise-client to a host in the certificate", "err", err)
			}
		}
	}
	if c.PeerCertFile != "" {
		source, err := certs.Open(certs.Files{Cert: c.PeerCertFile, Key: c.PeerKeyFile, CA: c.PeerTrustedCAFile, Host: hostOf(peerAddress), ForPeers: true}, logger)
		if err == nil {
			err = source.Check()
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("--peer-cert-file: %w", err))
		} else {
			t.certificates[telemetry.PeerPort] = source
			t.peer = &peer.TLS{Server: source.ServerConfig(tls.RequireAndVerifyClientCert), Client: source.ClientConfig}
		}
	}
	if c.Etcd.CertFile != "" {
		// This source only tracks the expiry. The etcd client reads the files itself, and reports its own errors.
		if source, err := c.Etcd.openCertificate(); err == nil {
			t.certificates[telemetry.EtcdPort] = source
		}
	}
	return t, errors.Join(errs...)
}

func (c *EtcdConfig) openCertificate() (*certs.Source, error) {
	return certs.Open(certs.Files{Cert: c.CertFile, Key: c.KeyFile, CA: c.TrustedCAFile}, slog.New(slog.DiscardHandler))
}

// clientCertificate returns the certificate that clients see, or nil without TLS.
func (t *portTLS) clientCertificate() *certs.Source { return t.certificates[telemetry.ClientPort] }

// clientTLS returns the configurations of the client, admin and Redis ports. The admin port never
// requires a certificate in the handshake, because health checks have none: see requireCertificate.
func (c *Config) clientTLS(source *certs.Source) (client, admin, redis *tls.Config) {
	clientAuth, adminAuth := tls.NoClientCert, tls.NoClientCert
	if c.TrustedCAFile != "" {
		clientAuth, adminAuth = tls.VerifyClientCertIfGiven, tls.VerifyClientCertIfGiven
	}
	if c.ClientCertAuth {
		clientAuth = tls.RequireAndVerifyClientCert
	}
	return source.ServerConfig(clientAuth, "h2", "http/1.1"), source.ServerConfig(adminAuth, "http/1.1"), source.ServerConfig(clientAuth)
}

func hostOf(address string) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return address // a malformed address matches no certificate
	}
	return host
}
