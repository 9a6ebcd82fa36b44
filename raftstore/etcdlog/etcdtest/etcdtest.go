// Package etcdtest runs a real single-member etcd cluster inside a test, storing its data in a
// temporary directory. Each client connects through a [Link], which the test can cut to simulate a
// network partition.
package etcdtest

import (
	"context"
	"maps"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"
	"google.golang.org/grpc"
)

// A Server is a single-member etcd cluster.
type Server struct {
	t      testing.TB
	socket string
}

// Start starts a server and waits for it to become the leader. The server is stopped when the test
// finishes.
//
// The server uses one tenth of the default election timeout, which allows it to grant short leases. It
// also disables fsync, because its data does not need to outlive the test.
//
// The server runs in this process, unless the environment variable TEST_ETCD names an etcd binary, either
// by its absolute path or as a command in PATH.
func Start(t testing.TB) *Server {
	t.Helper()
	if binary := os.Getenv("TEST_ETCD"); binary != "" {
		return startProcess(t, binary)
	}
	dir := t.TempDir()
	nowhere := []url.URL{{Scheme: "http", Host: "127.0.0.1:0"}}
	socket := filepath.Join(shortDir(t), "etcd")
	cfg := embed.NewConfig()
	cfg.Name, cfg.Dir = "test", dir
	cfg.TickMs, cfg.ElectionMs = 10, 100
	cfg.UnsafeNoFsync = true
	cfg.ListenPeerUrls, cfg.AdvertisePeerUrls = nowhere, nowhere
	cfg.ListenClientUrls = []url.URL{{Scheme: "unix", Path: socket}}
	cfg.AdvertiseClientUrls = cfg.ListenClientUrls
	cfg.InitialCluster = cfg.InitialClusterFromName(cfg.Name)
	cfg.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
	e, err := embed.StartEtcd(cfg)
	if err != nil {
		t.Fatalf("etcdtest: start: %v", err)
	}
	t.Cleanup(e.Close)
	select {
	case <-e.Server.ReadyNotify():
	case <-time.After(time.Minute):
		t.Fatal("etcdtest: etcd is not ready after a minute")
	}
	return &Server{t: t, socket: socket}
}

// Endpoint returns the server's address in the format accepted by --etcd-endpoints.
func (s *Server) Endpoint() string { return "unix:" + s.socket }

// Client returns an etcd client that connects through l. The client is closed when the test finishes.
func (s *Server) Client(l *Link) *clientv3.Client {
	s.t.Helper()
	c, err := clientv3.New(clientv3.Config{
		Endpoints:   []string{s.Endpoint()},
		Logger:      zap.NewNop(),
		DialOptions: []grpc.DialOption{grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return l.dial(ctx, s.socket) })},
	})
	if err != nil {
		s.t.Fatalf("etcdtest: client: %v", err)
	}
	s.t.Cleanup(func() { _ = c.Close() }) // the test may have closed it already
	return c
}

// A Link simulates the network between one client and etcd. During a simulated partition, connections
// stay open, but traffic in both directions is held until [Link.Mend] is called. Use [NewLink] to
// create a Link.
type Link struct {
	mu        sync.Mutex
	connected chan struct{} // a closed channel, except while the link is cut
	conns     map[*conn]struct{}
}

// NewLink returns a connected link.
func NewLink() *Link {
	l := &Link{connected: make(chan struct{}), conns: make(map[*conn]struct{})}
	close(l.connected)
	return l
}

// Cut blocks all traffic on the link until [Link.Mend] is called.
func (l *Link) Cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case <-l.connected:
		l.connected = make(chan struct{})
	default:
	}
}

// Mend restores the link after a call to [Link.Cut].
func (l *Link) Mend() {
	l.mu.Lock()
	defer l.mu.Unlock()
	select {
	case <-l.connected:
	default:
		close(l.connected)
	}
}

// Reset closes all connections on the link, discarding any undelivered data.
func (l *Link) Reset() {
	l.mu.Lock()
	conns := slices.Collect(maps.Keys(l.conns))
	l.mu.Unlock()
	for _, c := range conns {
		_ = c.Close() // the client may have closed it already
	}
}

// Whole returns a channel that is closed when the current partition ends. If there is no partition,
// the channel is already closed.
func (l *Link) Whole() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.connected
}

func (l *Link) dial(ctx context.Context, socket string) (net.Conn, error) {
	select {
	case <-l.Whole():
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	var d net.Dialer
	c, err := d.DialContext(ctx, "unix", socket)
	if err != nil {
		return nil, err
	}
	held := &conn{Conn: c, link: l, closed: make(chan struct{})}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.conns[held] = struct{}{}
	return held, nil
}

// A conn blocks reads and writes while its link is cut, unless the conn is closed.
type conn struct {
	net.Conn
	link   *Link
	once   sync.Once
	closed chan struct{}
}

func (c *conn) wait() error {
	select {
	case <-c.link.Whole():
		return nil
	case <-c.closed:
		return net.ErrClosed
	}
}

// Read implements [net.Conn]. It blocks during a partition, even if data arrived before the partition
// began.
func (c *conn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if held := c.wait(); held != nil {
		return 0, held
	}
	return n, err
}

// Write implements [net.Conn].
func (c *conn) Write(b []byte) (int, error) {
	if err := c.wait(); err != nil {
		return 0, err
	}
	return c.Conn.Write(b)
}

// Close implements [net.Conn].
func (c *conn) Close() error {
	c.once.Do(func() {
		close(c.closed)
		c.link.mu.Lock()
		defer c.link.mu.Unlock()
		delete(c.link.conns, c)
	})
	return c.Conn.Close()
}

// shortDir returns a directory with a short name, because socket paths are limited to about 100 bytes.
func shortDir(t testing.TB) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "etcd")
	if err != nil {
		t.Fatalf("etcdtest: %v", err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}
