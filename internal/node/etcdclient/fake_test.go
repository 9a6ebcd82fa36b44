package etcdclient

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/test/bufconn"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/testenv"
)

// A fault is the condition of a fake member.
type fault string

const (
	healthy     fault = ""
	partitioned fault = "partitioned" // reports its status, but serves nothing else
	leaderless  fault = "leaderless"
	blackHoled  fault = "black-holed" // its connections hang, like those of a paused process
	dead        fault = "dead"
	learner     fault = "learner"
	foreign     fault = "foreign" // has another cluster ID
	twin        fault = "twin"    // has the same cluster ID, but other keys
)

// A fakeEtcd has the members m1:2379 to m3:2379, and a round-robin load balancer at lb:2379.
type fakeEtcd struct {
	t       *testing.T
	members map[uint64]*fakeMember

	leader, term  atomic.Uint64
	dials, logins atomic.Uint64
	revoked       atomic.Uint64 // the number of logins whose tokens have been revoked

	// Set these before connecting.
	auth, statusNeedsRoot bool
	loginTime             time.Duration
	latency               func(member uint64) time.Duration
}

type fakeMember struct {
	pb.UnimplementedAuthServer
	pb.UnimplementedKVServer
	pb.UnimplementedLeaseServer
	pb.UnimplementedMaintenanceServer
	pb.UnimplementedWatchServer
	etcd     *fakeEtcd
	id       uint64
	listener *bufconn.Listener
	fault    atomic.Value
	conns    sync.Map
	writes   atomic.Int64
}

func newFakeEtcd(t *testing.T, opts ...grpc.ServerOption) *fakeEtcd {
	e := &fakeEtcd{t: t, members: map[uint64]*fakeMember{}, latency: func(uint64) time.Duration { return time.Millisecond }}
	e.elect(1)
	for id := uint64(1); id <= 3; id++ {
		m := &fakeMember{etcd: e, id: id, listener: bufconn.Listen(16 << 10)}
		e.members[id] = m
		s := grpc.NewServer(opts...)
		pb.RegisterAuthServer(s, m)
		pb.RegisterKVServer(s, m)
		pb.RegisterLeaseServer(s, m)
		pb.RegisterMaintenanceServer(s, m)
		pb.RegisterWatchServer(s, m)
		go func() { _ = s.Serve(m.listener) }() // runs until Stop is called
		t.Cleanup(s.Stop)
	}
	return e
}

func (e *fakeEtcd) elect(id uint64) {
	e.leader.Store(id)
	e.term.Add(1)
}

func (e *fakeEtcd) inject(f fault, members ...uint64) {
	for _, id := range members {
		e.members[id].fault.Store(f)
		if f == dead {
			for c := range e.members[id].conns.Range {
				_ = c.(net.Conn).Close()
			}
		}
	}
}

// config returns a configuration for the given endpoints, or for all members if there are none.
func (e *fakeEtcd) config(endpoints ...string) Config {
	if len(endpoints) == 0 {
		endpoints = []string{"m1:2379", "m2:2379", "m3:2379"}
	}
	cfg := Config{Endpoints: endpoints, ProbeKey: "cluster", Cluster: 7, Dial: e.dial}
	if e.auth {
		cfg.Username, cfg.PasswordFile = "coordd", filepath.Join(e.t.TempDir(), "password")
		testenv.Must(e.t, os.WriteFile(cfg.PasswordFile, []byte("secret\n"), 0o600))
	}
	return cfg
}

func (e *fakeEtcd) dial(ctx context.Context, address string) (net.Conn, error) {
	id := (e.dials.Add(1)-1)%3 + 1
	_, _ = fmt.Sscanf(address, "m%d:", &id) // fails for the load balancer
	m := e.members[id]
	if m.fault.Load() == dead {
		return nil, errors.New("connection refused")
	}
	c, err := m.listener.DialContext(ctx)
	if err != nil {
		return nil, err
	}
	m.conns.Store(c, true)
	return &fakeConn{Conn: c, member: m}, nil
}

// A fakeConn never recovers once it has lost data.
type fakeConn struct {
	net.Conn
	member *fakeMember
}

func (c *fakeConn) Read(b []byte) (n int, err error) {
	n, err = c.Conn.Read(b)
	if c.member.fault.Load() != blackHoled {
		return n, err
	}
	for err == nil {
		_, err = c.Conn.Read(b)
	}
	return 0, err
}

func (m *fakeMember) header() *pb.ResponseHeader {
	h := &pb.ResponseHeader{ClusterId: 7, MemberId: m.id, RaftTerm: m.etcd.term.Load(), Revision: 1}
	if m.fault.Load() == foreign {
		h.ClusterId++
	}
	return h
}

// serve waits for a quorum, and then checks the token.
func (m *fakeMember) serve(ctx context.Context) error {
	switch m.fault.Load() {
	case partitioned:
		<-ctx.Done()
		return ctx.Err()
	case leaderless:
		return rpctypes.ErrGRPCNoLeader
	case learner:
		return rpctypes.ErrGRPCNotSupportedForLearner
	}
	if !sleep.For(ctx, m.etcd.latency(m.id)) || !m.etcd.auth {
		return ctx.Err()
	}
	login, err := strconv.ParseUint(strings.Join(metadata.ValueFromIncomingContext(ctx, rpctypes.TokenFieldNameGRPC), " "), 10, 64)
	switch {
	case err != nil:
		return rpctypes.ErrGRPCUserEmpty
	case login <= m.etcd.revoked.Load():
		return rpctypes.ErrGRPCInvalidAuthToken
	}
	return nil
}

// Authenticate rejects a call that carries an invalid token, as etcd 3.4 does.
func (m *fakeMember) Authenticate(ctx context.Context, r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	if err := m.serve(ctx); err != nil && !errors.Is(err, rpctypes.ErrGRPCUserEmpty) {
		return nil, err
	}
	sleep.For(ctx, m.etcd.loginTime)
	if r.GetPassword() != "secret" {
		return nil, rpctypes.ErrGRPCAuthFailed
	}
	return &pb.AuthenticateResponse{Header: m.header(), Token: fmt.Sprint(m.etcd.logins.Add(1))}, nil
}

func (m *fakeMember) Status(context.Context, *pb.StatusRequest) (*pb.StatusResponse, error) {
	if m.etcd.statusNeedsRoot {
		return nil, rpctypes.ErrGRPCPermissionDenied
	}
	return &pb.StatusResponse{Header: m.header(), Leader: m.etcd.leader.Load()}, nil
}

func (m *fakeMember) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	res := &pb.RangeResponse{Header: m.header()}
	if m.fault.Load() != twin {
		res.Kvs = []*mvccpb.KeyValue{{Key: r.GetKey(), Value: []byte("c1")}}
	}
	return res, m.serve(ctx)
}

func (m *fakeMember) Txn(ctx context.Context, _ *pb.TxnRequest) (*pb.TxnResponse, error) {
	m.writes.Add(1)
	return &pb.TxnResponse{Header: m.header()}, m.serve(ctx)
}

func (m *fakeMember) LeaseKeepAlive(s pb.Lease_LeaseKeepAliveServer) error {
	r, err := s.Recv()
	if err != nil {
		return err
	}
	if err := m.serve(s.Context()); err != nil {
		return err
	}
	return s.Send(&pb.LeaseKeepAliveResponse{Header: m.header(), ID: r.GetID(), TTL: 2})
}

// Watch sends one event at the start revision. Like etcd, it leaves the stream open when it rejects a watch.
func (m *fakeMember) Watch(s pb.Watch_WatchServer) error {
	for {
		r, err := s.Recv()
		if err != nil {
			return err
		}
		if err := m.serve(s.Context()); err != nil {
			_ = s.Send(&pb.WatchResponse{Header: m.header(), Created: true, Canceled: true, CancelReason: err.Error(), WatchId: -1})
			continue
		}
		event := &mvccpb.Event{Kv: &mvccpb.KeyValue{ModRevision: r.GetCreateRequest().GetStartRevision()}}
		_ = s.Send(&pb.WatchResponse{Header: m.header(), Created: true})
		_ = s.Send(&pb.WatchResponse{Header: m.header(), Events: []*mvccpb.Event{event}})
	}
}
