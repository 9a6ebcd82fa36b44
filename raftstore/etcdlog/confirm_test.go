package etcdlog_test

import (
	"errors"
	"testing"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/etcdlog"
	"coordd.dev/raftstore/etcdlog/etcdtest"
)

// Confirm writes nothing to etcd. It fails once the key leader is deleted, also if the same node leads again.
func TestConfirm(t *testing.T) {
	client := startEtcd(t).Client(etcdtest.NewLink())
	e, _ := startLeader(t, client, etcdlog.Config{})
	state, _ := e.State()
	revision := func() int64 {
		res, err := client.Get(t.Context(), prefix+"leader")
		if err != nil {
			t.Fatal(err)
		}
		return res.Header.Revision
	}
	before := revision()
	if err := e.Confirm(t.Context(), state.Term); err != nil {
		t.Errorf("the leader returned %v", err)
	}
	if after := revision(); after != before {
		t.Errorf("etcd went from revision %d to %d", before, after)
	}
	if _, err := client.Delete(t.Context(), prefix+"leader"); err != nil {
		t.Fatal(err)
	}
	if err := e.Confirm(t.Context(), state.Term); !errors.Is(err, raftstore.ErrNotLeader) {
		t.Errorf("after its key was deleted, the leader returned %v", err)
	}
	awaitState(t, e, func(s raftstore.State) bool { return s.Leader && s.Term > state.Term })
	if err := e.Confirm(t.Context(), state.Term); !errors.Is(err, raftstore.ErrNotLeader) {
		t.Errorf("for its previous term, the leader returned %v", err)
	}
}
