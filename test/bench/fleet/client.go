package fleet

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"coordd.dev/client"
)

// A Client is one member of a fleet.
type Client interface {
	// Hold connects if necessary, acquires a lock and calls held. It returns why it failed or lost the lock.
	Hold(ctx context.Context, name string, held func()) error

	// Wait acquires a lock, releases it, and returns its fencing token. The client has held a lock before.
	Wait(ctx context.Context, name string) (token uint64, err error)

	// Deadline returns when the client will consider its lock lost, or the zero time if that is unknown.
	Deadline() time.Time
}

// A Config has the settings of one client. TLS and Dial count its handshakes and connections.
type Config struct {
	Endpoints []string
	TTL       time.Duration
	TLS       *tls.Config
	Dial      func(ctx context.Context, address string) (net.Conn, error)
}

// LoadTLS returns the configuration of a client that presents a certificate.
func LoadTLS(caFile, certFile, keyFile string) (*tls.Config, error) {
	ca, err1 := os.ReadFile(caFile)
	cert, err2 := tls.LoadX509KeyPair(certFile, keyFile)
	if err := errors.Join(err1, err2); err != nil {
		return nil, fmt.Errorf("load certificates: %w", err)
	}
	conf := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{cert}}
	conf.RootCAs.AppendCertsFromPEM(ca)
	return conf, nil
}

const dialTimeout = time.Minute

// NewCoordd returns a member that uses coordd's Go client. It keeps that client after losing a session.
func NewCoordd(config Config) Client { return &coordd{config: config} }

type coordd struct {
	config Config
	client atomic.Pointer[client.Client]
}

func (c *coordd) Hold(ctx context.Context, name string, held func()) error {
	if c.client.Load() == nil {
		dialing, cancel := context.WithTimeout(ctx, dialTimeout)
		dialed, err := client.Dial(dialing, strings.Join(c.config.Endpoints, ","), client.WithTTL(c.config.TTL),
			client.WithTLS(c.config.TLS), client.WithDialer(c.config.Dial), client.WithLogger(slog.New(slog.DiscardHandler)))
		cancel()
		if err != nil {
			return err
		}
		c.client.Store(dialed)
	}
	hold, err := c.client.Load().Mutex(name).LockContext(ctx)
	if err != nil {
		return err
	}
	held()
	<-hold.Lost()
	return hold.Unlock(ctx) // returns the loss without waiting for the cluster
}

func (c *coordd) Wait(ctx context.Context, name string) (uint64, error) {
	hold, err := c.client.Load().Mutex(name).LockContext(ctx)
	if err != nil {
		return 0, err
	}
	return uint64(hold.Token()), hold.Unlock(ctx)
}

func (c *coordd) Deadline() time.Time {
	if dialed := c.client.Load(); dialed != nil {
		return dialed.Session().Deadline
	}
	return time.Time{}
}
