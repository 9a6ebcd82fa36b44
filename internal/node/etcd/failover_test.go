package etcd

import (
	"context"
	"errors"
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore"
)

func TestOnlyARefusalMeansThatTheLeaderHasExited(t *testing.T) {
	for _, last := range []error{nil, syscall.ECONNREFUSED, syscall.ECONNRESET, syscall.EHOSTUNREACH, os.ErrDeadlineExceeded} {
		synctest.Test(t, func(t *testing.T) {
			var next error = syscall.ECONNRESET
			m := &Member{cfg: Config{ElectionTimeout: minElectionTimeout, Probe: func(context.Context, raftstore.Member) (err error) {
				err, next = next, last
				return err
			}}}
			if _, refused := m.probe(t.Context(), raftstore.Member{}); refused != errors.Is(last, syscall.ECONNREFUSED) {
				t.Errorf("after %v: refused = %t", last, refused)
			}
		})
	}
}

func TestFollowersProbeALeaderThatClosesItsStreams(t *testing.T) {
	t.Parallel()
	w := newTestCluster(t, "a", "b", "c")
	probed := make(chan string, 100)
	w.probe = func(_ context.Context, m raftstore.Member) error {
		probed <- m.ID
		return syscall.ECONNREFUSED
	}
	w.startAll()
	testenv.Eventually(t, func() error { // on a stalled host, the election timeout may come first
		leader := w.leader()
		w.running[leader].etcd().HardStop() // without a leadership transfer
		w.stop(leader)
		w.put(w.leader(), "1")
		for len(probed) > 0 {
			if <-probed == leader {
				return nil
			}
		}
		w.start(leader, false)
		w.put(leader, "2")
		return errors.New("no follower probed the leader")
	})
}

// A follower that receives either message forgets the leader until the next heartbeat. This test fails if a
// new version of etcd drops the messages.
func TestRaftAcceptsLocalMessages(t *testing.T) {
	t.Parallel()
	w := newTestCluster(t, "a", "b", "c")
	w.startAll()
	for _, kind := range []raftpb.MessageType{raftpb.MsgForgetLeader, raftpb.MsgHup} {
		follower := w.running[map[string]string{"a": "b", "b": "c", "c": "a"}[w.leader()]]
		changed := follower.etcd().LeaderChangedNotify()
		testenv.Eventually(t, func() error {
			follower.stepRaft(t.Context(), kind)
			select {
			case <-changed:
				return nil
			case <-time.After(4 * heartbeatMS * time.Millisecond):
				return errors.New(kind.String() + " had no effect")
			}
		})
	}
}
