package etcd

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/proxy/grpcproxy/adapter"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// newClient returns an in-process client. Unlike the one from etcd's v3client package, it survives a restart
// of the server: calls in progress fail with an unknown outcome, new calls wait, and watches resume.
func newClient(m *Member) *clientv3.Client {
	c, f := clientv3.NewCtxClient(context.Background(), clientv3.WithZapLogger(m.logger)), forwarder{m: m}
	c.KV = clientv3.NewKVFromKVClient(adapter.KvServerToKvClient(f), c)
	c.Lease = clientv3.NewLeaseFromLeaseClient(adapter.LeaseServerToLeaseClient(f), c, time.Second)
	c.Watcher = clientv3.NewWatchFromWatchClient(adapter.WatchServerToWatchClient(f), c)
	c.Cluster = clientv3.NewClusterFromClusterClient(adapter.ClusterServerToClusterClient(f), c)
	c.Maintenance = clientv3.NewMaintenanceFromMaintenanceClient(adapter.MaintenanceServerToMaintenanceClient(f), c)
	return c
}

// beginCall waits for a running server and registers a call with it. The caller must call calls.Done on the
// returned server.
func (m *Member) beginCall(ctx context.Context) (*server, error) {
	for {
		s := m.server.Load()
		m.mu.Lock()
		if s.running.Err() == nil {
			s.calls.Add(1)
			m.mu.Unlock()
			return s, nil
		}
		m.mu.Unlock()
		select {
		case <-s.replaced:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-m.failed:
			return nil, status.Error(codes.Aborted, m.Err().Error())
		case <-m.client.Ctx().Done():
			return nil, status.Error(codes.Aborted, "the etcd member is closed")
		}
	}
}

// call calls a method of the running server, and cancels it if the server has to stop.
func call[Req, Res any](ctx context.Context, m *Member, method func(*server, context.Context, Req) (*Res, error), req Req) (*Res, error) {
	s, err := m.beginCall(ctx)
	if err != nil {
		return nil, err
	}
	defer s.calls.Done()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.running, cancel)()
	res, err := method(s, ctx, req)
	if err != nil && s.running.Err() != nil {
		return nil, rpctypes.ErrGRPCStopped
	}
	return res, err
}

// callStream is like call, but for a streaming method.
func callStream[Req, Res any](m *Member, method func(*server, grpc.BidiStreamingServer[Req, Res]) error, stream grpc.BidiStreamingServer[Req, Res]) error {
	_, err := call(stream.Context(), m, func(s *server, ctx context.Context, _ struct{}) (*Res, error) {
		return nil, method(s, contextStream[Req, Res]{stream, ctx})
	}, struct{}{})
	return err
}

// A contextStream replaces the context of a stream.
type contextStream[Req, Res any] struct {
	grpc.BidiStreamingServer[Req, Res]
	ctx context.Context //nolint:containedctx // gRPC streams carry their context
}

func (s contextStream[Req, Res]) Context() context.Context { return s.ctx }

// A forwarder forwards calls to the running server. It implements only the part of etcd's API that coordd uses.
type forwarder struct {
	pb.UnimplementedKVServer
	pb.UnimplementedLeaseServer
	pb.UnimplementedWatchServer
	pb.UnimplementedClusterServer
	pb.UnimplementedMaintenanceServer
	m *Member
}

func (f forwarder) Watch(stream pb.Watch_WatchServer) error {
	return callStream(f.m, (*server).Watch, stream)
}

func (f forwarder) LeaseKeepAlive(stream pb.Lease_LeaseKeepAliveServer) error {
	return callStream(f.m, (*server).LeaseKeepAlive, stream)
}

func (f forwarder) LeaseGrant(ctx context.Context, r *pb.LeaseGrantRequest) (*pb.LeaseGrantResponse, error) {
	return call(ctx, f.m, (*server).LeaseGrant, r)
}

func (f forwarder) LeaseRevoke(ctx context.Context, r *pb.LeaseRevokeRequest) (*pb.LeaseRevokeResponse, error) {
	return call(ctx, f.m, (*server).LeaseRevoke, r)
}

func (f forwarder) LeaseTimeToLive(ctx context.Context, r *pb.LeaseTimeToLiveRequest) (*pb.LeaseTimeToLiveResponse, error) {
	return call(ctx, f.m, (*server).LeaseTimeToLive, r)
}

func (f forwarder) Range(ctx context.Context, r *pb.RangeRequest) (*pb.RangeResponse, error) {
	return call(ctx, f.m, (*server).Range, r)
}

func (f forwarder) Put(ctx context.Context, r *pb.PutRequest) (*pb.PutResponse, error) {
	return call(ctx, f.m, (*server).Put, r)
}

func (f forwarder) DeleteRange(ctx context.Context, r *pb.DeleteRangeRequest) (*pb.DeleteRangeResponse, error) {
	return call(ctx, f.m, (*server).DeleteRange, r)
}

func (f forwarder) Txn(ctx context.Context, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	return call(ctx, f.m, (*server).Txn, r)
}

// Compact returns when ctx is done, as it would over gRPC. etcd itself ignores ctx while it waits for a physical compaction,
// which would keep a deposed leader from following the log. The server still waits for the call before it stops.
func (f forwarder) Compact(ctx context.Context, r *pb.CompactionRequest) (*pb.CompactionResponse, error) {
	var res *pb.CompactionResponse
	done := make(chan error, 1)
	go func() {
		var err error
		res, err = call(ctx, f.m, (*server).Compact, r)
		done <- err
	}()
	select {
	case err := <-done:
		return res, err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (f forwarder) MemberList(ctx context.Context, r *pb.MemberListRequest) (*pb.MemberListResponse, error) {
	return call(ctx, f.m, (*server).MemberList, r)
}

func (f forwarder) MemberAdd(ctx context.Context, r *pb.MemberAddRequest) (*pb.MemberAddResponse, error) {
	return call(ctx, f.m, (*server).MemberAdd, r)
}

func (f forwarder) MemberUpdate(ctx context.Context, r *pb.MemberUpdateRequest) (*pb.MemberUpdateResponse, error) {
	return call(ctx, f.m, (*server).MemberUpdate, r)
}

func (f forwarder) MemberPromote(ctx context.Context, r *pb.MemberPromoteRequest) (*pb.MemberPromoteResponse, error) {
	return call(ctx, f.m, (*server).MemberPromote, r)
}

func (f forwarder) MemberRemove(ctx context.Context, r *pb.MemberRemoveRequest) (*pb.MemberRemoveResponse, error) {
	return call(ctx, f.m, (*server).MemberRemove, r)
}

func (f forwarder) Status(ctx context.Context, r *pb.StatusRequest) (*pb.StatusResponse, error) {
	return call(ctx, f.m, (*server).Status, r)
}

func (f forwarder) Alarm(ctx context.Context, r *pb.AlarmRequest) (*pb.AlarmResponse, error) {
	return call(ctx, f.m, (*server).Alarm, r)
}
