package etcdlog_test

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/etcdlog"
	"coordd.dev/raftstore/etcdlog/etcdtest"
)

// A hangingLease sends its first renewal to a member of etcd that hangs.
type hangingLease struct {
	clientv3.Lease
	tries   atomic.Int64
	renewed chan struct{}
}

func (h *hangingLease) KeepAliveOnce(ctx context.Context, id clientv3.LeaseID) (*clientv3.LeaseKeepAliveResponse, error) {
	if h.tries.Add(1) == 1 {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	r, err := h.Lease.KeepAliveOnce(ctx, id)
	if err == nil {
		select {
		case h.renewed <- struct{}{}:
		default:
		}
	}
	return r, err
}

// A member of etcd hangs while a lease is renewed. The next attempt goes to another member, and the
// lease is kept.
func TestHangingRenewal(t *testing.T) {
	client := startEtcd(t).Client(etcdtest.NewLink())
	lease := &hangingLease{Lease: client.Lease, renewed: make(chan struct{}, 1)}
	client.Lease = lease
	startLeader(t, client, etcdlog.Config{TTL: 2 * time.Second})
	select {
	case <-lease.renewed:
	case <-time.After(testenv.Patience):
		t.Error("no renewal in time")
	}
}

// A hangingKV sends its first read to a member of etcd that hangs.
type hangingKV struct {
	clientv3.KV
	reads atomic.Int64
}

func (k *hangingKV) Get(ctx context.Context, key string, opts ...clientv3.OpOption) (*clientv3.GetResponse, error) {
	if k.reads.Add(1) == 1 {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return k.KV.Get(ctx, key, opts...)
}

// A read also continues with another member if the first one hangs.
func TestHangingRead(t *testing.T) {
	client := startEtcd(t).Client(etcdtest.NewLink())
	client.KV = &hangingKV{KV: client.KV}
	startLeader(t, client, etcdlog.Config{})
}

// Clients would keep choosing a node that names itself as the leader.
func TestPartitionedNodeKnowsNoLeader(t *testing.T) {
	link := etcdtest.NewLink()
	e, _ := startLeader(t, startEtcd(t).Client(link), etcdlog.Config{TTL: time.Second})
	link.Cut()
	awaitState(t, e, func(s raftstore.State) bool { return s.LeaderID == "" && !s.Leader && !s.CaughtUp })
	link.Mend()
	awaitState(t, e, func(s raftstore.State) bool { return s.Leader })
}

func TestUnreachableLeaderIsHidden(t *testing.T) {
	e, _ := startLeader(t, startEtcd(t).Client(etcdtest.NewLink()), etcdlog.Config{})
	before, changed := e.State()
	for _, term := range []uint64{before.Term, 0, before.Term - 1} {
		e.SetUnreachable(term)
		<-changed
		var s raftstore.State
		if s, changed = e.State(); (s.LeaderID == "") != (term == s.Term) {
			t.Errorf("with term %d unreachable, the state is %+v", term, s)
		}
	}
}
