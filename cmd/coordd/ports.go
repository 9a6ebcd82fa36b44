package main

import (
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"coordd.dev/internal/certs"
	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/telemetry"
)

// A listeners has the open ports of a node, before TLS.
type listeners struct {
	client, peer, admin net.Listener
	redis               net.Listener // nil without --listen-redis
}

// listen opens the ports. That is the first thing that a node does, so that a port in use is
// reported at once and not after the node has joined a cluster.
func (c *Config) listen() (_ *listeners, err error) {
	l := new(listeners)
	defer func() {
		if err != nil {
			err = errors.Join(err, l.close())
		}
	}()
	for _, p := range []struct {
		listener      *net.Listener
		flag, address string
	}{
		{&l.client, "--listen-client", c.ListenClient},
		{&l.peer, "--listen-peer", c.ListenPeer},
		{&l.admin, "--listen-admin", c.ListenAdmin},
		{&l.redis, "--listen-redis", c.ListenRedis},
	} {
		if p.listener == &l.redis && p.address == "" {
			continue
		}
		opened, err := net.Listen("tcp", p.address)
		if errors.Is(err, syscall.EADDRINUSE) {
			return nil, fmt.Errorf("%s %s: the port is in use: stop the other coordd if one is running, or choose another port: %w", p.flag, p.address, err)
		}
		if err != nil {
			return nil, fmt.Errorf("%s %s: %w", p.flag, p.address, err)
		}
		*p.listener = opened
	}
	return l, nil
}

// close closes the ports that are still open.
func (l *listeners) close() error {
	var errs []error
	for _, p := range []net.Listener{l.client, l.peer, l.admin, l.redis} {
		if p == nil {
			continue
		}
		if err := p.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// logFailures makes the ports log why they cannot accept connections.
func (l *listeners) logFailures(logger *slog.Logger) {
	l.client = &loggedListener{Listener: l.client, name: "client", logger: logger}
	l.peer = &loggedListener{Listener: l.peer, name: "peer", logger: logger}
	l.admin = &loggedListener{Listener: l.admin, name: "admin", logger: logger}
	if l.redis != nil {
		l.redis = &loggedListener{Listener: l.redis, name: "Redis", logger: logger}
	}
}

// acceptLogInterval bounds how often a port logs that it cannot accept connections. Servers try
// again many times a second.
const acceptLogInterval = 10 * time.Second

// A loggedListener logs why it cannot accept connections, for example because the process has no
// free file descriptor. The servers that use it try again, but log nothing.
type loggedListener struct {
	net.Listener
	name   string
	logger *slog.Logger

	mu     sync.Mutex
	logged time.Time // the last time
	failed int       // number of failures since then
}

// Accept implements net.Listener.
func (l *loggedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil && !errors.Is(err, net.ErrClosed) && !errors.Is(err, os.ErrDeadlineExceeded) {
		l.logFailure(err)
	}
	return conn, err
}

func (l *loggedListener) logFailure(err error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.failed++
	now := time.Now()
	if !l.logged.IsZero() && now.Sub(l.logged) < acceptLogInterval {
		return
	}
	text := "the " + l.name + " port cannot accept connections"
	if errors.Is(err, syscall.EMFILE) {
		text += ": raise the process's limit of open files (ulimit -n, or LimitNOFILE= in its systemd unit)"
	}
	l.logger.Error(text, "address", l.Addr(), "err", err, "times", l.failed)
	l.logged, l.failed = now, 0
}

// SetDeadline lets refuseConnections interrupt Accept.
func (l *loggedListener) SetDeadline(t time.Time) error {
	if d, ok := l.Listener.(interface{ SetDeadline(time.Time) error }); ok {
		return d.SetDeadline(t)
	}
	return errors.ErrUnsupported
}

// refuseConnections closes every new connection until stop is called. A port is open before its
// server runs. A client that had to wait there would not try another node meanwhile.
func refuseConnections(l net.Listener) (stop func()) {
	d, ok := l.(interface{ SetDeadline(time.Time) error })
	if !ok {
		return func() {} // l is nil, or Accept could not be interrupted
	}
	var refusing sync.WaitGroup
	refusing.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return // stop was called, or the port is closed
			}
			_ = conn.Close()
		}
	})
	return sync.OnceFunc(func() {
		_ = d.SetDeadline(time.Unix(1, 0)) // fails only if the port is closed, which ends Accept too
		refusing.Wait()
		_ = d.SetDeadline(time.Time{})
	})
}

// advertisedAddress returns the address at which others reach a port: the value of its --advertise
// flag, or else the listen address, with the real port in place of port 0.
func advertisedAddress(port, advertise, listen string, l net.Listener) (string, error) {
	if advertise != "" {
		return advertise, nil // validate has checked it
	}
	address := listen
	if host, number, err := net.SplitHostPort(listen); err == nil && number == "0" {
		_, number, err := net.SplitHostPort(l.Addr().String())
		if err != nil {
			return "", fmt.Errorf("read address of listener: %w", err)
		}
		address = net.JoinHostPort(host, number)
	}
	if err := peer.CheckAddress(address); err != nil {
		return "", fmt.Errorf("--listen-%s: %w; if coordd is to listen on every interface, set --advertise-%s to the host:port at which others reach this node",
			port, err, port)
	}
	return address, nil
}

// A portTLS has the TLS configurations of a node's ports. A port without one is plain text.
type portTLS struct {
	client, admin, redis *tls.Config
	peer                 *peer.TLS

	certificates map[telemetry.Port]*certs.Source
}

// openTLS reads the certificates. It returns an error for a certificate that other nodes could not
// use, instead of letting them fail later. clientAddress and peerAddress are the addresses at which
// others reach this node.
func (c *Config) openTLS(clientAddress, peerAddress string, logger *slog.Logger) (t portTLS, err error) {
	t.certificates = make(map[telemetry.Port]*certs.Source)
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
	return t, errors.Join(errs...)
}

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
		return address // no certificate is valid for it
	}
	return host
}
