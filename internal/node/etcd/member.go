package etcd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/pkg/v3/notify"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.uber.org/zap"
	"google.golang.org/grpc/test/bufconn"

	"coordd.dev/raftstore"
)

const (
	// maxTransferTime caps the wait for a leadership transfer, so that a long election timeout does not delay a
	// shutdown. Otherwise the wait lasts one election timeout, after which Raft aborts the transfer. etcd itself would
	// wait even longer, which is pointless if all members are stopping.
	maxTransferTime = 3 * time.Second

	// closeTimeout limits how long Start and Close wait for a failed member. The goroutine that reported the failure may
	// have exited while holding a lock that others need. The process is about to exit anyway.
	closeTimeout = 5 * time.Second
)

// A Member is a running etcd member. It is safe for concurrent use.
type Member struct {
	cfg    Config
	logger *zap.Logger
	peers  *peerServer
	tls    *tlsFiles // nil without TLS
	server atomic.Pointer[server]
	client *clientv3.Client

	leaderChanged  *notify.Notifier
	recordedScheme *string // the content of schemeFile, or nil if unknown; owned by maintain

	background     sync.WaitGroup // the goroutines that run maintain, replaceDeadLeaders and updateAddressAsLeader
	stopBackground context.CancelFunc

	mu     sync.Mutex
	err    error         // why etcd failed
	failed chan struct{} // closed when err is set
}

// Start starts a member, using its existing data if there is any. It does not wait for other members, except
// that a joining member has to reach one of them.
func Start(cfg Config) (*Member, error) {
	cfg.Logger = cmp.Or(cfg.Logger, slog.New(slog.DiscardHandler))
	cfg.Quota, cfg.ElectionTimeout = cmp.Or(cfg.Quota, DefaultQuota), max(cfg.ElectionTimeout, minElectionTimeout)
	if err := cfg.validate(); err != nil {
		return nil, fmt.Errorf("start etcd: %w", err)
	}
	ctx, stop := context.WithCancel(context.Background())
	m := &Member{cfg: cfg, leaderChanged: notify.NewNotifier(), stopBackground: stop, failed: make(chan struct{})}
	m.logger = newZapLogger(cfg.Logger, m.fail)
	m.client, m.peers = newClient(m), servePeers(cfg.PeerListener)
	if cfg.TLS != nil {
		m.tls = &tlsFiles{source: cfg.TLS}
	}
	if err := m.startServer(); err != nil {
		_ = m.Close()
		return nil, fmt.Errorf("start etcd: %w", err)
	}
	_ = m.recordScheme() // maintain retries, and logs the error
	if !cfg.offline && m.requiredScheme() == schemeOf(cfg.TLS == nil) {
		_ = m.Close()
		return nil, ErrTLSChanged
	}
	m.background.Go(func() { m.maintain(ctx) })
	if cfg.Probe != nil {
		m.background.Go(func() { m.replaceDeadLeaders(ctx) })
		m.background.Go(func() { m.updateAddressAsLeader(ctx) })
	}
	return m, nil
}

// StartNewCluster starts a new single-member cluster from the data of a member whose cluster no longer exists.
// It treats all entries in the log as committed, even those that the other members may never have received. It
// modifies the data, so call it on a copy.
func StartNewCluster(cfg Config) (*Member, error) {
	cfg.newCluster = true
	if db, err := os.Stat(datadir.ToBackendFileName(cfg.Dir)); err == nil {
		cfg.Quota = max(cfg.Quota, DefaultQuota, 2*db.Size()) // the original quota is unknown, so make sure that the database fits
	}
	return StartOffline(cfg)
}

// StartOffline starts a single-member cluster without a peer port, so that the caller can read its data. It
// fails if the database shows that the cluster has had other members, because etcd would connect to them.
func StartOffline(cfg Config) (*Member, error) {
	cfg.Members = []raftstore.Member{{ID: cfg.NodeID, Address: "127.0.0.1:1"}}
	cfg.PeerListener, cfg.offline = bufconn.Listen(0), true // an in-memory listener that nothing dials
	return Start(cfg)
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

// Failed returns a channel that is closed when etcd can no longer run, for example because of a disk failure or
// damaged data. The process should then exit.
func (m *Member) Failed() <-chan struct{} { return m.failed }

// Err returns the reason for the failure after the Failed channel is closed.
func (m *Member) Err() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.err
}

// ClusterID returns the id of the etcd cluster, formatted as etcdctl prints it.
func (m *Member) ClusterID() string { return m.etcd().Cluster().ID().String() }

// Client returns an in-process client for this member. Member.Close closes the client.
func (m *Member) Client() *clientv3.Client { return m.client }

// Close transfers etcd's leadership to another member, stops this one and waits for its goroutines.
func (m *Member) Close() error {
	m.stopBackground()
	_ = m.client.Close() // the only possible error is context.Canceled
	closed := make(chan struct{})
	go func() {
		defer close(closed)
		m.background.Wait()
		m.stopServer()
		if m.tls != nil {
			m.tls.keyPair.remove()
			m.tls.cas.remove()
		}
	}()
	m.await(closed)
	m.peers.close()
	return nil
}

// await waits until done is closed. If the member has failed, it gives up after closeTimeout and returns false.
func (m *Member) await(done <-chan struct{}) bool {
	select {
	case <-done:
		return true
	case <-m.failed:
	}
	select {
	case <-done:
		return true
	case <-time.After(closeTimeout):
		return false
	}
}
