package pool

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net"
	"time"

	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"coordd.dev/internal/rpc/certs"
	"coordd.dev/internal/rpc/endpoint"
)

const (
	// DialTimeout is how long a new client normally waits for its first route.
	DialTimeout = 10 * time.Second

	// MaxEndpoints limits the endpoints, and the number of members that a pool remembers.
	MaxEndpoints = 64
)

// A Config says how to reach a cluster. Endpoints, Dial, Logger and Now are required.
type Config struct {
	Endpoints []string         // unique addresses in host:port format
	Cluster   endpoint.Cluster // zero for any cluster

	TLS        *tls.Config                   // nil for plain text
	Certs      *certs.Source                 // if not nil, provides the current form of TLS for each handshake
	ServerName string                        // for Certs; the default is the host of the address
	Token      credentials.PerRPCCredentials // may be nil

	Dial   func(ctx context.Context, addr string) (net.Conn, error)
	Lookup func(ctx context.Context, host string) (ips []string, err error) // nil if Dial's host names might not be in DNS
	Logger *slog.Logger
	Now    func() time.Duration // a monotonic clock that starts with the pool, and runs while the machine is suspended
}

// HasCertificate reports whether connections present a client certificate.
func (c Config) HasCertificate() bool {
	return c.TLS != nil && (len(c.TLS.Certificates) > 0 || c.TLS.GetClientCertificate != nil)
}

// currentTLS returns the TLS configuration for a new connection, using the current certificates.
func (c Config) currentTLS() *tls.Config {
	if c.Certs == nil {
		return c.TLS
	}
	return c.Certs.ClientConfig(c.ServerName)
}

// transportCredentials returns the credentials for a TLS configuration, or for plaintext if conf is nil.
func transportCredentials(conf *tls.Config) credentials.TransportCredentials {
	if conf == nil {
		return insecure.NewCredentials()
	}
	return credentials.NewTLS(conf)
}
