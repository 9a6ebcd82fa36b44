package keys

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
)

// A deafLeader is known to the node, but gets no calls until it is healed.
type deafLeader struct {
	Leader
	healed atomic.Bool
	calls  atomic.Int64
}

func (*deafLeader) Ready() error { return nil }

func (l *deafLeader) CheckKeys(ctx context.Context, _ *coordv1.CheckKeysRequest) (*coordv1.CheckKeysResponse, error) {
	if l.calls.Add(1); !l.healed.Load() {
		<-ctx.Done()
	}
	return new(coordv1.CheckKeysResponse), ctx.Err()
}

func TestLeaderThatCannotBeCalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		leader := new(deafLeader)
		s := New(Config{Leader: leader})
		defer s.Close(t.Context())
		for range 100 {
			s.linkOf("").probeLeader()
		}
		time.Sleep(probeLimit + probePause/2)
		if s.Ready() == nil {
			t.Error("the node is ready")
		}
		leader.healed.Store(true)
		time.Sleep(time.Minute)
		if s.unreached.Load() || leader.calls.Load() != 2 {
			t.Errorf("after %d probes, want 2: unreached is %v", leader.calls.Load(), s.unreached.Load())
		}
	})
}
