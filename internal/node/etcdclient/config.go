package etcdclient

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"

	"go.etcd.io/etcd/client/pkg/v3/transport"

	"coordd.dev/internal/input"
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

func (c *Config) readTLS() (*tls.Config, error) {
	conf, err := transport.TLSInfo{CertFile: c.CertFile, KeyFile: c.KeyFile, TrustedCAFile: c.TrustedCAFile}.ClientConfig()
	if err != nil {
		return nil, fmt.Errorf("read --etcd-cert-file, --etcd-key-file and --etcd-trusted-ca-file: %w", err)
	}
	return conf, nil
}

func readPassword(file string) (string, error) {
	b, err := input.ReadFile(file)
	if err != nil {
		return "", fmt.Errorf("read --etcd-password-file: %w", err)
	}
	return strings.TrimRight(string(b), "\r\n"), nil
}
