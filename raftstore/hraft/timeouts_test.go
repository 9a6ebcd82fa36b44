package hraft_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
)

// A slowStable takes two syncs to store a term or a vote, like the store on a real disk.
type slowStable struct {
	raft.StableStore
	sync time.Duration
}

func (s slowStable) Set(key, value []byte) error {
	time.Sleep(2 * s.sync)
	return s.StableStore.Set(key, value)
}

func (s slowStable) SetUint64(key []byte, value uint64) error {
	if string(key) == "CurrentTerm" {
		time.Sleep(2 * s.sync)
	}
	return s.StableStore.SetUint64(key, value)
}

// A tlsLikeStream adds the two round trips of the TLS and peer handshakes to each new connection.
type tlsLikeStream struct {
	raft.StreamLayer
	roundTrip time.Duration
}

func (s tlsLikeStream) Dial(to raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	time.Sleep(2 * s.roundTrip)
	return s.StreamLayer.Dial(to, timeout)
}

// awaitCommit waits until a node other than except commits an entry, and returns it with its term.
func awaitCommit(t *testing.T, c *memCluster, except int, limit time.Duration) (leader int, term uint64) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), limit)
	defer cancel()
	for began := time.Now(); ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		for i, e := range c.engines {
			if state, _ := e.State(); state.Leader && i != except {
				if _, _, err := e.Append(ctx, raftstore.AppendEntry(nil, raftstore.Entry{Term: state.Term})); err == nil {
					t.Logf("commit in term %d after %v", state.Term, time.Since(began))
					return i, state.Term
				}
			}
		}
	}
	t.Fatalf("no entry was committed within %v", limit)
	return 0, 0
}

// awaitStableLeader waits until a node other than except stays the leader for longer than any backoff lasts.
// A rival's election may still be in progress when a node wins, so the first leaders need not last.
func awaitStableLeader(t *testing.T, c *memCluster, except int) int {
	t.Helper()
	for range 3 {
		leader, term := awaitCommit(t, c, except, 5*time.Minute)
		time.Sleep(7 * time.Second)
		if state, _ := c.engines[leader].State(); state.Leader && state.Term == term {
			appendAs(t, c.engines[leader], term)
			return leader
		}
	}
	t.Fatal("the leader keeps changing")
	return 0
}

// A slow cluster elects a leader, keeps it, and replaces it after a transfer, a crash and a partition.
func TestSlowCluster(t *testing.T) {
	const slow, far = 500 * time.Millisecond, 300 * time.Millisecond
	for name, test := range map[string]struct {
		syncs     []time.Duration // by node
		roundTrip time.Duration
	}{
		"disks":      {[]time.Duration{slow, slow, slow}, 0},
		"five disks": {[]time.Duration{slow, slow, slow, slow, slow}, 0},
		"two disks":  {[]time.Duration{slow, 0, slow}, 0},
		"network":    {[]time.Duration{0, 0, 0}, far},
		"both":       {[]time.Duration{slow, slow, slow}, far},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newMemCluster(t, len(test.syncs)).(*memCluster)
				c.network.Latency = func(_, _ string) time.Duration { return test.roundTrip / 2 }
				c.tune = func(i int, cfg *hraft.Config) {
					withSlowDisk(test.syncs[i], 0)(i, cfg)
					cfg.StableStore = slowStable{cfg.StableStore, test.syncs[i]}
					cfg.Stream = tlsLikeStream{cfg.Stream, test.roundTrip}
				}
				for i := range c.engines {
					restart(t, c, i)
				}
				defer closeAll(t, c.engines)
				leader := awaitStableLeader(t, c, -1)
				if test.syncs[0] == test.syncs[1] { // a leader knows only the speed of its own disk
					if err := c.engines[leader].Transfer(t.Context(), ""); err != nil {
						t.Fatal(err)
					}
				}
				killed := awaitStableLeader(t, c, -1)
				c.Kill(killed)
				leader = awaitStableLeader(t, c, killed)
				restart(t, c, killed)
				time.Sleep(5 * time.Second)
				c.network.Isolate(host(leader))
				awaitStableLeader(t, c, leader)
				if state, _ := c.engines[leader].State(); state.Leader {
					t.Error("the isolated leader has not stepped down")
				}
			})
		})
	}
}

func expectDefaultTimeouts(t *testing.T, c *memCluster) {
	t.Helper()
	for i, e := range c.engines {
		if got := e.Raft().ReloadableConfig(); got.HeartbeatTimeout != 300*time.Millisecond || got.ElectionTimeout != 300*time.Millisecond {
			t.Fatalf("node %d has extended timeouts: %+v", i, got)
		}
	}
}

func TestPartitionKeepsTimeoutsShort(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *memCluster, _ int, _ raftstore.State) {
		c.Partition()
		time.Sleep(20 * time.Second)
		c.Heal()
		for range 100 {
			expectDefaultTimeouts(t, c)
			time.Sleep(10 * time.Millisecond)
		}
		awaitCommit(t, c, -1, 4*time.Second)
	})
}

func TestTimeoutsRecoverWithTheNetwork(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var delay atomic.Int64
		delay.Store(int64(150 * time.Millisecond))
		c := newMemCluster(t, 3).(*memCluster)
		c.network.Latency = func(_, _ string) time.Duration { return time.Duration(delay.Load()) }
		startAll(t, c)
		defer closeAll(t, c.engines)
		awaitCommit(t, c, -1, time.Minute)
		delay.Store(0)
		time.Sleep(7 * time.Second)
		expectDefaultTimeouts(t, c)
	})
}

// Without responses, no fast round trip removes the extension. It must expire in time for the recovery guarantee.
func TestStaleRoundTripsExpire(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemCluster(t, 3).(*memCluster)
		c.network.Latency = func(_, _ string) time.Duration { return 150 * time.Millisecond }
		for i := range c.engines {
			restart(t, c, i)
		}
		defer closeAll(t, c.engines)
		awaitStableLeader(t, c, -1)
		c.Partition()
		time.Sleep(3500 * time.Millisecond)
		expectDefaultTimeouts(t, c)
	})
}

// A stallingStable is slow to store the next term after stall is set.
type stallingStable struct {
	raft.StableStore
	stall *atomic.Int64
}

func (s stallingStable) SetUint64(key []byte, value uint64) error {
	time.Sleep(time.Duration(s.stall.Swap(0)))
	return s.StableStore.SetUint64(key, value)
}

// A node that was slow to store a term, but has not voted in it, has no election to protect.
func TestOneSlowWriteDoesNotBlockAnElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stalls [3]atomic.Int64
		c := newMemCluster(t, 3).(*memCluster)
		c.tune = func(i int, cfg *hraft.Config) { cfg.StableStore = stallingStable{cfg.StableStore, &stalls[i]} }
		for i := range c.engines {
			restart(t, c, i)
		}
		defer closeAll(t, c.engines)
		slow := awaitStableLeader(t, c, -1)
		c.network.Isolate(host(slow))
		follower := awaitStableLeader(t, c, slow)
		if err := c.engines[follower].Transfer(t.Context(), ""); err != nil {
			t.Fatal(err)
		}
		leader := awaitStableLeader(t, c, follower)

		// The slow node is two terms behind, and learns the current term from the follower.
		stalls[slow].Store(int64(time.Second))
		c.Heal()
		c.network.Cut(host(leader), host(slow))
		c.network.Cut(host(slow), host(leader))
		for stalls[slow].Load() > 0 {
			time.Sleep(time.Millisecond)
		}
		c.network.Isolate(host(leader))
		awaitCommit(t, c, leader, 3500*time.Millisecond)
	})
}

// An isolated leader cannot confirm its leadership, even while its extended lease lasts.
func TestExtendedLeaseConfirmsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemCluster(t, 3).(*memCluster)
		c.network.Latency = func(_, _ string) time.Duration { return 150 * time.Millisecond }
		for i := range c.engines {
			restart(t, c, i)
		}
		defer closeAll(t, c.engines)
		n := awaitStableLeader(t, c, -1)
		state, _ := c.engines[n].State()
		if err := c.engines[n].Confirm(t.Context(), state.Term); err != nil {
			t.Fatal(err)
		}
		c.network.Isolate(host(n))
		if c.engines[n].Confirm(t.Context(), state.Term) == nil {
			t.Error("the isolated leader has confirmed its leadership")
		}
	})
}

// With one node down, the leader's quorum depends on every response of an overloaded follower.
func TestJitterExtendsTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var stallEnd atomic.Int64
		c := newMemCluster(t, 2).(*memCluster)
		c.network.Latency = func(_, _ string) time.Duration { return max(0, time.Until(time.Unix(0, stallEnd.Load()))) }
		startAll(t, c)
		defer closeAll(t, c.engines)
		n := awaitStableLeader(t, c, -1)
		before, _ := c.engines[n].State()
		for _, millis := range []time.Duration{125, 500, 500} {
			stallEnd.Store(time.Now().Add(millis * time.Millisecond).UnixNano())
			time.Sleep(700 * time.Millisecond)
		}
		if after, _ := c.engines[n].State(); after != before {
			t.Fatalf("the leader's state changed from %+v to %+v", before, after)
		}
		time.Sleep(3 * time.Second)
		c.network.Isolate(host(n))
		time.Sleep(300 * time.Millisecond)
		if state, _ := c.engines[n].State(); state.Leader {
			t.Error("the lease is still extended")
		}
	})
}

func TestCrowdExtendsTheLease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemCluster(t, 3).(*memCluster)
		c.tune = func(_ int, cfg *hraft.Config) { cfg.Crowded = func() bool { return true } }
		startAll(t, c)
		defer closeAll(t, c.engines)
		n := awaitStableLeader(t, c, -1)
		c.network.Isolate(host(n))
		time.Sleep(1300 * time.Millisecond)
		for _, want := range []bool{true, false} {
			time.Sleep(700 * time.Millisecond)
			if state, _ := c.engines[n].State(); state.Leader != want {
				t.Errorf("the isolated node leads: %t, want %t", state.Leader, want)
			}
		}
	})
}
