package etcdclient

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"

	"coordd.dev/internal/platform/input"
)

// Config configures a [Client]. Endpoints and ProbeKey are required.
type Config struct {
	// Endpoints have the formats that etcdctl accepts. As in etcdctl, the scheme of the first endpoint
	// decides whether all of them use TLS.
	Endpoints []string

	// ProbeKey is a key that the user may read. It need not exist, but must never change once it does.
	// Its value distinguishes etcd clusters that have the same ID because they were started with the same flags.
	ProbeKey string

	// Cluster is the ID of the etcd cluster. Zero accepts the cluster that responds first.
	Cluster uint64

	Username, PasswordFile           string
	CertFile, KeyFile, TrustedCAFile string

	Dial   func(ctx context.Context, address string) (net.Conn, error) // nil means TCP
	Logger *slog.Logger                                                // nil disables logging
}

// CheckFiles returns an error if the password or the TLS files cannot be read.
func (c *Config) CheckFiles() error {
	var errs [2]error
	_, errs[0] = c.readTLS()
	if c.PasswordFile != "" {
		_, errs[1] = readPassword(c.PasswordFile)
	}
	return errors.Join(errs[:]...)
}

func (c *Config) usesTLS() bool {
	switch first := strings.ToLower(c.Endpoints[0]); {
	case strings.HasPrefix(first, "https://"), strings.HasPrefix(first, "unixs:"):
		return true
	case strings.HasPrefix(first, "http://"):
		return false
	}
	return c.CertFile != "" || c.TrustedCAFile != ""
}

// readTLS returns a configuration that reads the certificate again for each handshake. It does not use etcd's
// transport.TLSInfo, which reads files of any size.
func (c *Config) readTLS() (*tls.Config, error) {
	conf := &tls.Config{MinVersion: tls.VersionTLS12}
	if c.TrustedCAFile != "" {
		cas, err := input.ReadFile(c.TrustedCAFile)
		if err != nil {
			return nil, fmt.Errorf("read --etcd-trusted-ca-file: %w", err)
		}
		if conf.RootCAs = x509.NewCertPool(); !conf.RootCAs.AppendCertsFromPEM(cas) {
			return nil, fmt.Errorf("read --etcd-trusted-ca-file: %s contains no PEM certificate", c.TrustedCAFile)
		}
	}
	if c.CertFile == "" {
		return conf, nil
	}
	conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.readCertificate() }
	if _, err := c.readCertificate(); err != nil {
		return nil, err
	}
	return conf, nil
}

func (c *Config) readCertificate() (*tls.Certificate, error) {
	cert, err := input.ReadFile(c.CertFile)
	if err != nil {
		return nil, fmt.Errorf("read --etcd-cert-file: %w", err)
	}
	key, err := input.ReadFile(c.KeyFile)
	if err != nil {
		return nil, fmt.Errorf("read --etcd-key-file: %w", err)
	}
	pair, err := tls.X509KeyPair(cert, key)
	if err != nil {
		return nil, fmt.Errorf("read --etcd-cert-file and --etcd-key-file: %w", err)
	}
	return &pair, nil
}

func readPassword(file string) (string, error) {
	b, err := input.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("read --etcd-password-file: %w", err)
	}
	return strings.TrimRight(string(b), "\r\n"), nil
}
