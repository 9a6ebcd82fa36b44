package etcdclient

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/internal/testenv"
	"coordd.dev/raftstore/etcdlog/etcderr"
)

// forEachSetup runs a test for each fault, with and without a load balancer and authentication.
func forEachSetup(t *testing.T, faults []fault, test func(*testing.T, *fakeEtcd, Config, fault)) {
	for _, f := range faults {
		for _, endpoints := range [][]string{nil, {"lb:2379"}} {
			for _, auth := range []bool{false, true} {
				t.Run(fmt.Sprintf("%s,balancer=%t,auth=%t", f, endpoints != nil, auth), func(t *testing.T) {
					synctest.Test(t, func(t *testing.T) {
						e := newFakeEtcd(t)
						e.auth = auth
						test(t, e, e.config(endpoints...), f)
					})
				})
			}
		}
	}
}

func TestLeavesUnhealthyMember(t *testing.T) {
	faults := []fault{partitioned, leaderless, blackHoled, dead, learner, foreign, twin}
	forEachSetup(t, faults, func(t *testing.T, e *fakeEtcd, cfg Config, f fault) {
		c := connect(t, cfg)
		e.inject(f, 1) // which still claims to be the leader
		for range 5 {
			time.Sleep(time.Second)
			res, err := c.Txn(within(t, 10*time.Millisecond)).Commit()
			if err != nil || res.Header.GetMemberId() == 1 {
				t.Fatalf("got %v, %v; want a response from a healthy member", res, err)
			}
		}
	})
}

func TestCallsAndWatchesMove(t *testing.T) {
	forEachSetup(t, []fault{partitioned, blackHoled, dead}, func(t *testing.T, e *fakeEtcd, cfg Config, f fault) {
		c := connect(t, cfg)
		ctx := within(t, time.Second)
		watch := c.Watch(ctx, "key", clientv3.WithRev(5))
		<-watch
		e.inject(f, 1)
		synctest.Wait()
		var readErr, renewErr error
		var calls sync.WaitGroup
		calls.Go(func() { _, readErr = c.Get(ctx, "key") })
		calls.Go(func() { _, renewErr = c.KeepAliveOnce(ctx, 1) })
		calls.Wait()
		testenv.Must(t, readErr)
		testenv.Must(t, renewErr)
		if res := <-watch; len(res.Events) != 1 || res.Events[0].Kv.GetModRevision() != 6 {
			t.Errorf("the watch did not resume at revision 6: %v, %v", res.Events, res.Err())
		}
	})
}

func TestInterruptedWriteIsNotRetried(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newFakeEtcd(t)
		c := connect(t, e.config())
		e.inject(partitioned, 1)
		ctx := within(t, time.Second)
		if _, err := c.Txn(ctx).Commit(); err == nil || ctx.Err() != nil || etcderr.Classify(err) != etcderr.Unknown {
			t.Errorf("got %v, want an unknown outcome before the deadline", err)
		}
		if n := e.members[2].writes.Load() + e.members[3].writes.Load(); n != 0 {
			t.Errorf("other members received %d writes", n)
		}
	})
}

func TestStartsDespiteUnhealthyMember(t *testing.T) {
	faults := []fault{partitioned, leaderless, blackHoled, dead, learner, foreign}
	forEachSetup(t, faults, func(t *testing.T, e *fakeEtcd, cfg Config, f fault) {
		e.inject(f, 1)
		e.elect(3)
		if got := memberInUse(t, connect(t, cfg)); got != 3 {
			t.Errorf("using member %d, want the leader", got)
		}
	})
}

func TestFollowsLeaderWithoutFailingWrites(t *testing.T) {
	forEachSetup(t, []fault{healthy}, func(t *testing.T, e *fakeEtcd, cfg Config, _ fault) {
		e.latency = func(uint64) time.Duration { return 70 * time.Millisecond }
		c := connect(t, cfg)
		for _, leader := range []uint64{3, 2} {
			e.elect(leader)
			for range 40 {
				_, err := c.Txn(t.Context()).Commit()
				testenv.Must(t, err)
			}
			res, err := pb.NewMaintenanceClient(c.ActiveConnection()).Status(t.Context(), &pb.StatusRequest{})
			if got := res.GetHeader().GetMemberId(); got != leader || memberInUse(t, c) != leader {
				t.Errorf("status of member %d (%v), want %d", got, err, leader)
			}
		}
	})
}

func TestFailsOverWithoutPermissionForStatus(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := newFakeEtcd(t)
		e.auth, e.statusNeedsRoot = true, true
		c := connect(t, e.config())
		e.inject(partitioned, memberInUse(t, c))
		memberInUse(t, c)
	})
}

func TestReturnsPromptlyAfterLongOutage(t *testing.T) {
	for _, f := range []fault{dead, blackHoled, leaderless} {
		synctest.Test(t, func(t *testing.T) {
			e := newFakeEtcd(t)
			c := connect(t, e.config("m1:2379"))
			e.inject(f, 1)
			time.Sleep(200 * time.Second)
			e.inject(healthy, 1)
			memberInUse(t, c)
			if n := e.dials.Load(); n > 500 {
				t.Errorf("%s: %d connection attempts in 200 s", f, n)
			}
		})
	}
}

func TestDoesNotFlap(t *testing.T) {
	stall := func() time.Duration { // one second in three
		return max(time.Millisecond, time.Second-time.Duration(time.Now().UnixNano())%(3*time.Second))
	}
	only := func(applies bool, d time.Duration) time.Duration {
		if applies {
			return d
		}
		return time.Millisecond
	}
	for name, test := range map[string]struct {
		latency     func(member, inUse uint64) time.Duration
		maxSwitches int
	}{
		"all are slow":       {func(_, _ uint64) time.Duration { return 800 * time.Millisecond }, 0},
		"all stall":          {func(m, _ uint64) time.Duration { return stall() + only(m == 1, 50*time.Millisecond) }, 0},
		"the leader is slow": {func(m, _ uint64) time.Duration { return only(m == 1, 800*time.Millisecond) }, 1},
		"the leader stalls":  {func(m, _ uint64) time.Duration { return only(m == 1, stall()) }, 12},
		"our load slows it":  {func(m, inUse uint64) time.Duration { return only(m == inUse, 800*time.Millisecond) }, 4},
	} {
		synctest.Test(t, func(t *testing.T) {
			e := newFakeEtcd(t)
			var inUse atomic.Uint64
			e.latency = func(m uint64) time.Duration { return only(inUse.Load() != 0, test.latency(m, inUse.Load())) }
			c := connect(t, e.config())
			last, switches := c.current.Load(), 0
			for range 1200 {
				inUse.Store(last.header.Load().GetMemberId())
				time.Sleep(50 * time.Millisecond)
				if now := c.current.Load(); now != last {
					last = now
					switches++
				}
			}
			if switches > test.maxSwitches {
				t.Errorf("%s: %d switches in a minute, want at most %d", name, switches, test.maxSwitches)
			}
		})
	}
}
