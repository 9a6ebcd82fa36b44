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

// The response to the removal of a member is lost, and another program writes to etcd before the leader
// repeats the removal. The second attempt removes nothing, and the leader must not wait for an event.
func TestMemberRemovedTwice(t *testing.T) {
	server := startEtcd(t)
	client, others := server.Client(etcdtest.NewLink()), server.Client(etcdtest.NewLink())
	var losing atomic.Bool
	etcdtest.Meddle(client, func(ctx context.Context, commit etcdtest.Commit) (*clientv3.TxnResponse, error) {
		res, err := commit(ctx)
		if err == nil && losing.CompareAndSwap(true, false) {
			if _, err := others.Put(t.Context(), "another program's", "value"); err != nil {
				return nil, err
			}
			return nil, etcdtest.ErrLost
		}
		return res, err
	})
	e, _ := startLeader(t, client, etcdlog.Config{})
	awaitState(t, e, func(s raftstore.State) bool { return s.Leader })
	if err := e.SetMember(t.Context(), raftstore.Member{ID: "gone", Address: "gone:1"}); err != nil {
		t.Fatal(err)
	}
	losing.Store(true)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	if err := e.RemoveMember(ctx, "gone"); err != nil {
		t.Fatal(err)
	}
	if members := e.Members(); len(members) != 1 {
		t.Errorf("the members are %v, want only the leader", members)
	}
	if err := appendCommand(t, e, "on"); err != nil {
		t.Error(err)
	}
}

// The other members are only keys, so the chosen successor never campaigns.
func TestTransferWaitsForTheOldestMember(t *testing.T) {
	client := startEtcd(t).Client(etcdtest.NewLink())
	e, _ := startLeader(t, client, etcdlog.Config{})
	for _, id := range []string{"old", "just-restarted"} {
		testenv.Must(t, e.SetMember(t.Context(), raftstore.Member{ID: id, Address: id + ":1", Voter: true}))
	}
	before, _ := e.State()
	successors := client.Watch(t.Context(), prefix+"heir", clientv3.WithRev(int64(before.Term)), clientv3.WithFilterDelete())
	began := time.Now()
	testenv.Must(t, e.Transfer(t.Context(), ""))
	if got := string((<-successors).Events[0].Kv.Value); got != "old" {
		t.Errorf("the successor is %q", got)
	}
	awaitState(t, e, func(s raftstore.State) bool { return s.Leader && s.Term > before.Term })
	if d := time.Since(began); d < time.Second {
		t.Errorf("the former leader campaigned after only %v", d)
	}
}
