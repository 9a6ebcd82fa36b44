//go:build !noetcd

package world

import (
	"context"
	"errors"
	"io"
	"log"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
	"go.etcd.io/etcd/server/v3/embed"
	"go.etcd.io/etcd/server/v3/etcdserver"
	"go.etcd.io/etcd/server/v3/etcdserver/api/etcdhttp"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3rpc"
	"go.uber.org/zap"         //nolint:depguard // etcd logs through zap
	"go.uber.org/zap/zapcore" //nolint:depguard // etcd logs through zap
	"google.golang.org/grpc"
	"google.golang.org/grpc/keepalive"
)

const (
	etcdClientPort = ":2379"
	etcdPeerPort   = ":2380"
)

// An etcdMember is a machine that runs a member of the external etcd. Only the driver uses its fields.
type etcdMember struct {
	host      string
	dir       string
	joins     bool         // it has replaced an earlier member
	process   *etcdProcess // nil while none runs
	down      int          // number of faults that keep it from starting
	restartAt time.Time
}

type etcdProcess struct {
	process
	server atomic.Pointer[etcdserver.EtcdServer] // nil until it serves clients
	exited atomic.Bool
}

func (m *etcdMember) urls(port string) []url.URL {
	return []url.URL{{Scheme: "http", Host: m.host + port}}
}

// server returns nil unless the member serves clients.
func (m *etcdMember) server() *etcdserver.EtcdServer {
	if m.process == nil {
		return nil
	}
	return m.process.server.Load()
}

// in returns the member's entry in a configuration, or the zero value.
func (m *etcdMember) in(members []raft.Server) raft.Server {
	for _, member := range members {
		if hostOf(string(member.Address)) == m.host {
			return member
		}
	}
	return raft.Server{}
}

// start starts a member with etcd's default timeouts and limits, and the auto-compaction that docs/etcd.md requires.
func (e *externalEtcd) start(m *etcdMember) {
	w, p, cfg := e.w, &etcdProcess{process: process{host: m.host}}, embed.NewConfig()
	var initial []string
	for _, other := range e.members {
		initial = append(initial, other.host+"="+other.urls(etcdPeerPort)[0].String())
	}
	cfg.Name, cfg.Dir, cfg.InitialCluster = m.host, m.dir, strings.Join(initial, ",")
	if m.joins {
		cfg.ClusterState = embed.ClusterStateFlagExisting
	}
	cfg.ListenPeerUrls, cfg.ListenClientUrls, cfg.EnableGRPCGateway = nil, nil, false
	cfg.AdvertisePeerUrls, cfg.AdvertiseClientUrls = m.urls(etcdPeerPort), m.urls(etcdClientPort)
	cfg.AutoCompactionMode, cfg.AutoCompactionRetention = embed.CompactorModePeriodic, "5m"
	cfg.StrictReconfigCheck = false // it would postpone most membership changes until the faults have ended
	cfg.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.New(nil).WithOptions(zap.WithFatalHook(zapcore.WriteThenGoexit), zap.WithPanicHook(zapcore.WriteThenGoexit)))

	m.process = p
	e.processes.Store(&p.goroutines, &p.process)
	peers, clients := w.listen(m.host+etcdPeerPort), w.listen(m.host+etcdClientPort)
	w.notef(m.host, "starts")
	w.spawn(&p.process, func(ctx context.Context, _ *slog.Logger) {
		if err := e.serve(ctx, p, cfg, peers, clients); p.alive() {
			w.notef(p.host, "exits: %v", err)
			p.exited.Store(true)
		}
		<-ctx.Done() // the driver has copied the data
		w.must(os.RemoveAll(cfg.Dir))
	})
}

// serve does what package embed does with real ports.
func (e *externalEtcd) serve(ctx context.Context, p *etcdProcess, cfg *embed.Config, peers, clients net.Listener) error {
	etcd, err := embed.StartEtcd(cfg)
	if err != nil {
		return err
	}
	s := etcd.Server
	defer etcd.Close()
	defer s.HardStop()
	// Requests would die with a real process. Here, the database must stay open until they have returned.
	drained := make(chan struct{})
	defer close(drained)
	s.GoAttach(func() { <-drained })
	peerServer := &http.Server{Handler: etcdhttp.NewPeerHandler(s.Logger(), s), ErrorLog: log.New(io.Discard, "", 0)}
	defer peerServer.Close()
	e.w.running.Go(func() { _ = peerServer.Serve(peers) }) // until Close
	clientServer := v3rpc.Server(s, e.tls, nil, grpc.WaitForHandlers(true),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: cfg.GRPCKeepAliveMinTime}))
	defer clientServer.Stop()
	for ready := s.ReadyNotify(); ; ready = nil {
		select {
		case <-ready:
			p.server.Store(s)
			e.w.running.Go(func() { _ = clientServer.Serve(clients) }) // until Stop
		case <-s.StoppingNotify():
			return errors.New("etcd has stopped")
		case <-ctx.Done():
			return nil
		}
	}
}

// kill is like killNode.
func (e *externalEtcd) kill(m *etcdMember, power bool) {
	p := m.process
	if p == nil {
		return
	}
	p.killed.Store(true)
	m.process, m.dir = nil, e.w.newDir(m.dir, "member")
	e.w.disconnect(m.host, power)
	p.terminate()
	p.goroutines.Resume()
}
