package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"os"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/etcdhttp"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3client"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.uber.org/zap"

	"coordd.dev/raftstore"
)

const (
	// transferTimeout bounds a change of etcd's leader. etcd itself would wait for longer than an
	// election takes, and in vain if all members stop.
	transferTimeout = 500 * time.Millisecond

	// closeTimeout bounds how long Close waits for a member that has failed. The goroutine that
	// reported the failure may have ended with a lock that others need. The process ends anyway.
	closeTimeout = 5 * time.Second

	// readTimeout bounds a request of another member. It is etcd's own, because a request may
	// contain a whole database.
	readTimeout = 5 * time.Minute

	// shutdownTimeout is how long Close lets requests of other members finish.
	shutdownTimeout = time.Second
)

// A Member is a running member of etcd. All methods may be called by several goroutines.
type Member struct {
	cfg    Config
	peers  *peerServer
	etcd   *embed.Etcd
	client *clientv3.Client

	transfers sync.WaitGroup // changes of etcd's leader that are under way

	managing     sync.WaitGroup // manageSpace
	stopManaging context.CancelFunc

	mu     sync.Mutex
	err    error         // why etcd failed
	failed chan struct{} // closed when err is set
}

// Start starts a member, from its data if there are any. It does not wait for other members, except
// that a member that joins a cluster has to reach one of them.
func Start(cfg Config) (_ *Member, err error) {
	if cfg.Logger == nil {
		cfg.Logger = slog.New(slog.DiscardHandler)
	}
	cfg.Quota = cmp.Or(cfg.Quota, DefaultQuota)
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("start etcd: %w", err)
	}
	m := &Member{cfg: cfg, failed: make(chan struct{})}
	logger := newZapLogger(cfg.Logger, m.fail)
	c, err := cfg.embedConfig(logger)
	if err != nil {
		return nil, fmt.Errorf("start etcd: %w", err)
	}
	m.peers = servePeers(cfg.PeerListener)
	if m.etcd, err = m.startEtcd(c, logger); err != nil {
		m.peers.close()
		return nil, fmt.Errorf("start etcd: %w", err)
	}
	m.client = v3client.New(m.etcd.Server)
	ctx, stopManaging := context.WithCancel(context.Background())
	m.stopManaging = stopManaging
	if err := syncDirs(cfg.Dir); err != nil {
		_ = m.Close()
		return nil, fmt.Errorf("start etcd: %w", err)
	}
	m.peers.setMember(logger, m.etcd.Server)
	m.managing.Go(func() { m.manageSpace(ctx) })
	return m, nil
}

// StartNewCluster starts a member on the data of one whose cluster is gone, as the only member of a
// new cluster. All entries of its log count as committed, including some that the other members may
// never have had. It changes the data, so start it on a copy.
func StartNewCluster(cfg Config) (*Member, error) {
	cfg.newCluster = true
	if db, err := os.Stat(datadir.ToBackendFileName(cfg.Dir)); err == nil {
		cfg.Quota = max(cfg.Quota, DefaultQuota, 2*db.Size()) // the member may have run with any quota
	}
	return StartOffline(cfg)
}

// StartOffline starts the only member of a cluster without a peer port, to read its data.
func StartOffline(cfg Config) (*Member, error) {
	cfg.Members = []raftstore.Member{{ID: cfg.NodeID, Address: "127.0.0.1:1"}}
	cfg.PeerListener = &noConnections{closed: make(chan struct{})}
	return Start(cfg)
}

// startEtcd prepares the data on disk and starts etcd. It does so in a goroutine of its own,
// because a fatal error of etcd ends the goroutine.
func (m *Member) startEtcd(c *embed.Config, logger *zap.Logger) (e *embed.Etcd, err error) {
	var starting sync.WaitGroup
	starting.Go(func() {
		if err = installDatabase(c.Dir, logger); err != nil {
			return
		}
		if err = rewriteUnsynced(c.Dir); err != nil {
			return
		}
		if m.cfg.newCluster {
			if err = commitLog(c.Dir, logger); err != nil {
				return
			}
		}
		e, err = embed.StartEtcd(c)
	})
	starting.Wait()
	if e == nil && err == nil {
		err = m.Err()
	}
	return e, err
}

// fail records a fatal etcd error. Only the first error is kept.
func (m *Member) fail(message string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.err == nil {
		m.err = errors.New("etcd: " + message)
		close(m.failed)
	}
}

// Failed returns a channel that is closed when etcd can no longer run, for example because the disk
// fails or the data are damaged. The process should end then.
func (m *Member) Failed() <-chan struct{} { return m.failed }

// Err returns why etcd cannot run, once Failed is closed.
func (m *Member) Err() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.err
}

// ClusterID returns etcd's own id of its cluster, as etcdctl prints it.
func (m *Member) ClusterID() string { return m.etcd.Server.Cluster().ID().String() }

// Client returns a client of this member, which calls it directly instead of over a connection.
// Member.Close closes the client.
func (m *Member) Client() *clientv3.Client { return m.client }

// Close transfers etcd's leadership to another member, stops this one and waits for its goroutines.
func (m *Member) Close() error {
	m.stopManaging()
	_ = m.client.Close() // returns only that its context was canceled
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		m.managing.Wait()
		_ = m.Transfer(context.Background(), "") // if it fails, the others elect a leader
		m.peers.unsetMember()                    // a request that reads the closed database would block forever
		m.etcd.Server.HardStop()                 // also ends a transfer that is under way
		m.transfers.Wait()
		m.etcd.Close()
	}()
	select {
	case <-closed:
	case <-m.failed:
		select {
		case <-closed:
		case <-time.After(closeTimeout):
		}
	}
	m.peers.close()
	return nil
}

// A peerServer answers the requests of other members. It runs before the member does, and refuses
// requests until then: members that start at the same time first ask each other, and would wait.
type peerServer struct {
	http    http.Server
	handler atomic.Pointer[http.Handler] // nil unless the member runs
	serving sync.WaitGroup
}

func servePeers(l net.Listener) *peerServer {
	p := &peerServer{}
	p.http = http.Server{Handler: p, ReadTimeout: readTimeout, ErrorLog: log.New(io.Discard, "", 0)}
	p.serving.Go(func() { _ = p.http.Serve(l) }) // until close
	return p
}

// setMember lets the member answer requests from now on.
func (p *peerServer) setMember(logger *zap.Logger, s *etcdserver.EtcdServer) {
	handler := etcdhttp.NewPeerHandler(logger, s)
	p.handler.Store(&handler)
}

// unsetMember refuses all further requests.
func (p *peerServer) unsetMember() { p.handler.Store(nil) }

// ServeHTTP implements http.Handler.
func (p *peerServer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if handler := p.handler.Load(); handler != nil {
		(*handler).ServeHTTP(w, r)
		return
	}
	http.Error(w, "this member is starting or stopping", http.StatusServiceUnavailable)
}

func (p *peerServer) close() {
	ctx, cancel := context.WithTimeout(context.Background(), shutdownTimeout)
	defer cancel()
	if p.http.Shutdown(ctx) != nil {
		_ = p.http.Close() // ends the requests that did not finish in time
	}
	p.serving.Wait()
}

// noConnections is the listener of a member without a peer port.
type noConnections struct {
	once   sync.Once
	closed chan struct{}
}

// Accept implements net.Listener. It waits until Close.
func (n *noConnections) Accept() (net.Conn, error) {
	<-n.closed
	return nil, net.ErrClosed
}

// Close implements net.Listener.
func (n *noConnections) Close() error {
	n.once.Do(func() { close(n.closed) })
	return nil
}

// Addr implements net.Listener.
func (n *noConnections) Addr() net.Addr { return &net.UnixAddr{Name: "none", Net: "unix"} }
