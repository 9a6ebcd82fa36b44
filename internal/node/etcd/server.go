package etcd

import (
	"context"
	"fmt"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"go.etcd.io/etcd/api/v3/version"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/etcdhttp"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc"
)

// A server is one instance of the etcd server. A Member replaces its server when the trusted CAs change.
type server struct {
	etcd *embed.Etcd

	pb.KVServer
	pb.LeaseServer
	pb.WatchServer
	pb.ClusterServer
	pb.MaintenanceServer

	running  context.Context    //nolint:containedctx // cancels the calls in progress
	cancel   context.CancelFunc // cancels the running context; the caller must hold Member.mu
	calls    sync.WaitGroup     // client calls in progress, which must return before the database is closed
	database sync.RWMutex       // locked forever when etcd stops, because reading its closed database panics
	replaced chan struct{}      // closed when the next server is running
}

// Status replaces etcd's method, which panics once the member has applied its own removal. It omits IsLearner.
func (s *server) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	e := s.etcd.Server
	db := e.Backend()
	res := &pb.StatusResponse{
		Header:  &pb.ResponseHeader{ClusterId: uint64(e.Cluster().ID()), MemberId: uint64(e.MemberID()), Revision: e.KV().Rev(), RaftTerm: e.Term()},
		Version: version.Version, Leader: e.Lead(), RaftTerm: e.Term(), RaftIndex: e.CommittedIndex(), RaftAppliedIndex: e.AppliedIndex(),
		DbSize: db.Size(), DbSizeInUse: db.SizeInUse(), DbSizeQuota: e.Cfg.QuotaBackendBytes,
	}
	for _, alarm := range e.Alarms() {
		res.Errors = append(res.Errors, alarm.String())
	}
	return res, nil
}

// Range wraps etcd's method so that the database cannot be closed during the call.
func (s *server) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	if !s.database.TryRLock() {
		return nil, rpctypes.ErrGRPCStopped
	}
	defer s.database.RUnlock()
	return s.KVServer.Range(ctx, r)
}

// Txn wraps etcd's method so that the database cannot be closed during the call.
func (s *server) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if !s.database.TryRLock() {
		return nil, rpctypes.ErrGRPCStopped
	}
	defer s.database.RUnlock()
	return s.KVServer.Txn(ctx, r)
}

// etcd returns the current server. During a restart, it returns the stopped one, whose database is closed.
func (m *Member) etcd() *etcdserver.EtcdServer { return m.server.Load().etcd.Server }

// startServer starts etcd, and connects it to the client and the peer port.
func (m *Member) startServer() error {
	c, err := m.cfg.embedConfig(m.logger)
	if err != nil {
		return err
	}
	if m.tls != nil {
		if c.PeerTLSInfo, err = m.tls.prepare(); err != nil {
			return err
		}
	}
	e, err := m.startEtcd(c)
	if err != nil {
		return err
	}
	s := &server{
		etcd: e, replaced: make(chan struct{}),
		KVServer: v3rpc.NewQuotaKVServer(e.Server), LeaseServer: v3rpc.NewQuotaLeaseServer(e.Server),
		WatchServer: v3rpc.NewWatchServer(e.Server), ClusterServer: v3rpc.NewClusterServer(e.Server),
		MaintenanceServer: v3rpc.NewMaintenanceServer(e.Server, nil),
	}
	s.running, s.cancel = context.WithCancel(context.Background())
	if old := m.server.Swap(s); old != nil {
		close(old.replaced)
	}
	if err := syncDirs(m.cfg.Dir); err != nil {
		return err
	}
	isMember := func(id types.ID) bool { return e.Server.Cluster().Member(id) != nil }
	m.peers.setMember(abandonLostSnapshots(m.checkJoins(etcdhttp.NewPeerHandler(m.logger, e.Server)), isMember, e.Server.ReportSnapshot))

	// A removed member stops by itself, and closes its database once the attached goroutines have returned.
	disconnect := sync.OnceFunc(func() {
		m.peers.unsetMember()
		s.database.Lock()
	})
	e.Server.GoAttach(func() {
		m.relayLeaderChanges(e.Server)
		disconnect()
	})
	if m.stopped() { // GoAttach does not run the function if the server is already stopping
		disconnect()
	}
	return nil
}

// startEtcd prepares the data on disk and starts etcd. It uses a separate goroutine, because a fatal etcd error
// terminates the goroutine in which it occurs.
func (m *Member) startEtcd(c *embed.Config) (*embed.Etcd, error) {
	var e *embed.Etcd
	var err error
	done := make(chan struct{})
	go func() {
		defer close(done)
		if err = installDatabase(c.Dir, m.logger); err != nil {
			return
		}
		if err = rewriteUnsynced(c.Dir); err != nil {
			return
		}
		if m.cfg.newCluster {
			err = commitLog(c.Dir, m.logger)
		} else if m.cfg.offline {
			err = checkAlone(c.Dir, m.logger)
		}
		if err == nil {
			e, err = embed.StartEtcd(c)
		}
	}()
	// etcd opens its database in yet another goroutine, and waits forever if that one has terminated.
	if !m.await(done) || e == nil && err == nil {
		return nil, m.Err()
	}
	return e, err
}

// relayLeaderChanges notifies the callers of Leads until s stops.
func (m *Member) relayLeaderChanges(s *etcdserver.EtcdServer) {
	defer m.leaderChanged.Notify()
	for {
		changed := s.LeaderChangedNotify()
		m.leaderChanged.Notify()
		select {
		case <-changed:
		case <-s.StoppingNotify():
			return
		}
	}
}

// stopServer transfers etcd's leadership and stops the server, if one is running.
func (m *Member) stopServer() {
	s := m.server.Load()
	if s == nil || s.running.Err() != nil {
		return
	}
	_ = m.Transfer(context.Background(), "") // if it fails, the others elect a leader
	m.peers.unsetMember()                    // a request that reads the closed database would block forever
	m.mu.Lock()
	s.cancel()
	m.mu.Unlock()
	s.calls.Wait()
	s.etcd.Server.HardStop() // also aborts any leadership transfer in progress
	s.etcd.Close()
}

// restartServer replaces the server. If the new one cannot start, the member fails.
func (m *Member) restartServer() {
	m.stopServer()
	if err := m.startServer(); err != nil {
		m.fail(fmt.Sprintf("restart: %v", err))
	}
}
