package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"syscall"
	"time"

	"coordd.dev/internal/node/peer"
	"coordd.dev/internal/server/capacity"
	"coordd.dev/raftstore/hraft"
)

// Ports holds a node's listeners, before they are wrapped with TLS. [Config.Listen] opens them. Tests may use
// in-memory listeners instead.
type Ports struct {
	Client, Peer, Admin net.Listener
	Redis               net.Listener // nil without --listen-redis

	// DialPeer connects to another node's peer port, an external etcd or a token issuer. It must use the same
	// network as the listeners. The default is TCP.
	DialPeer func(ctx context.Context, address string) (net.Conn, error)

	// OpenDisk and OpenRaft let a simulation give the node an in-memory disk and observe its engine. The
	// defaults are hraft.OpenDisk and hraft.Open.
	OpenDisk func(dir string, logger *slog.Logger) (*hraft.Disk, error)
	OpenRaft func(hraft.Config) (*hraft.Engine, error)
	etcdPorts

	// DiskBudget lets a simulation set the space for the Raft log and the snapshots. By default, the node measures it.
	DiskBudget func() int64

	// ScaleLimit lets a simulation see and reduce each limit that the node has computed from its budgets.
	ScaleLimit func(capacity.Limit) capacity.Limit
}

// Listen opens the ports. A node does this first, so that a port conflict is reported immediately, before the
// node joins a cluster.
func (c *Config) Listen() (_ *Ports, err error) {
	l := new(Ports)
	defer func() {
		if err != nil {
			err = errors.Join(err, l.Close())
		}
	}()
	for _, p := range []struct {
		listener      *net.Listener
		flag, address string
	}{
		{&l.Client, "--listen-client", c.ListenClient},
		{&l.Peer, "--listen-peer", c.ListenPeer},
		{&l.Admin, "--listen-admin", c.ListenAdmin},
		{&l.Redis, "--listen-redis", c.ListenRedis},
	} {
		if p.listener == &l.Redis && p.address == "" {
			continue
		}
		opened, err := net.Listen("tcp", p.address)
		if errors.Is(err, syscall.EADDRINUSE) {
			return nil, fmt.Errorf("%s %s: the port is in use (stop the other coordd if one is running, or choose another port): %w", p.flag, p.address, err)
		}
		if err != nil {
			return nil, fmt.Errorf("%s %s: %w", p.flag, p.address, err)
		}
		*p.listener = opened
	}
	return l, nil
}

// Close closes the ports that are still open.
func (l *Ports) Close() error {
	var errs []error
	for _, p := range []net.Listener{l.Client, l.Peer, l.Admin, l.Redis} {
		if p == nil {
			continue
		}
		if err := p.Close(); err != nil && !errors.Is(err, net.ErrClosed) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// logFailures wraps the listeners so that they log Accept errors.
func (l *Ports) logFailures(logger *slog.Logger) {
	l.Client = &loggedListener{Listener: l.Client, name: "client", logger: logger}
	l.Peer = &loggedListener{Listener: l.Peer, name: "peer", logger: logger}
	l.Admin = &loggedListener{Listener: l.Admin, name: "admin", logger: logger}
	if l.Redis != nil {
		l.Redis = &loggedListener{Listener: l.Redis, name: "Redis", logger: logger}
	}
}

// acceptLogInterval limits how often a port logs Accept errors, because servers retry many times a second.
const acceptLogInterval = 10 * time.Second

// A loggedListener logs Accept errors, such as running out of file descriptors. The servers that use it retry
// after such errors, but do not log them.
type loggedListener struct {
	net.Listener
	name   string
	logger *slog.Logger

	mu     sync.Mutex
	logged time.Time // when a failure was last logged
	failed int       // number of failures since the last log message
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
		text += ": raise the process's open file limit (ulimit -n, or LimitNOFILE= in its systemd unit)"
	}
	l.logger.Error(text, "address", l.Addr(), "err", err, "times", l.failed)
	l.logged, l.failed = now, 0
}

// SetDeadline lets rejectConnections interrupt Accept.
func (l *loggedListener) SetDeadline(t time.Time) error {
	if d, ok := l.Listener.(interface{ SetDeadline(time.Time) error }); ok {
		return d.SetDeadline(t)
	}
	return errors.ErrUnsupported
}

// rejectConnections closes every new connection until stop is called. A port is opened before its server
// starts. Without this, a client would wait on that port instead of trying another node.
func rejectConnections(l net.Listener) (stop func()) {
	d, ok := l.(interface{ SetDeadline(time.Time) error })
	if !ok || d.SetDeadline(time.Time{}) != nil {
		return func() {} // l is nil, or its Accept cannot be interrupted
	}
	var rejecting sync.WaitGroup
	rejecting.Go(func() {
		for {
			conn, err := l.Accept()
			if err != nil {
				return // stop was called, or the port is closed
			}
			_ = conn.Close()
		}
	})
	return sync.OnceFunc(func() {
		_ = d.SetDeadline(time.Unix(1, 0)) // fails only if the port is closed, which also unblocks Accept
		rejecting.Wait()
		_ = d.SetDeadline(time.Time{})
	})
}

// advertisedAddress returns the address that others use to reach a port. This is the value of the port's
// --advertise flag if it is set. Otherwise, it is the listen address, with port 0 replaced by the actual port.
func advertisedAddress(port, advertise, listen string, opened net.Addr) (string, error) {
	if advertise != "" {
		return advertise, nil // Validate has checked it
	}
	address := listen
	if host, number, err := net.SplitHostPort(listen); err == nil && number == "0" {
		_, number, err := net.SplitHostPort(opened.String())
		if err != nil {
			return "", fmt.Errorf("read listener address: %w", err)
		}
		address = net.JoinHostPort(host, number)
	}
	if err := peer.CheckAddress(address); err != nil {
		return "", fmt.Errorf("--listen-%s: %w; to listen on every interface, set --advertise-%s to the host:port at which others reach this node",
			port, err, port)
	}
	return address, nil
}
