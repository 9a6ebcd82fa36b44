package server_test

import (
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/server"
	"coordd.dev/internal/server/keys"
	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft/hrafttest"
)

const keysRoundTrip = time.Millisecond

// startDistantRedisCluster starts a cluster whose network has keysRoundTrip. Each node has its session already.
func startDistantRedisCluster(t *testing.T) (c *redisCluster, leader, follower int) {
	network := hrafttest.NewNetwork()
	network.Latency = func(_, _ string) time.Duration { return keysRoundTrip / 2 }
	c = startRedisClusterOn(t, network, func(*server.Config, *raftstore.Config) {})
	for i := range c.nodes {
		c.redis(i).want(false, getOp("k"))
	}
	time.Sleep(100 * time.Millisecond)
	leader = c.leader()
	return c, leader, (leader + 1) % 3
}

// Rule R7: an op needs one round trip to the leader and one for its commit, whether or not the follower has
// applied the op before it.
func TestFollowerSkipsTheCheckOfLikelyOps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, follower := startDistantRedisCluster(t)
		extend := keyop.Op{Verb: keyop.ExtendTo, Names: []string{"k"}, Match: keyop.MatchValue, Compare: "v", TTL: time.Minute}
		for _, pause := range []time.Duration{0, 100 * time.Millisecond} {
			fastest := make(map[keyop.Verb]time.Duration) // an op may have to wait for another message of raft
			for range 5 {
				for _, op := range []keyop.Op{takeOp("k", "v", 0), extend, freeOp("k", "v")} {
					began := time.Now()
					c.redis(follower).want(true, op)
					if took := time.Since(began); fastest[op.Verb] == 0 || took < fastest[op.Verb] {
						fastest[op.Verb] = took
					}
					time.Sleep(pause)
				}
			}
			for verb, took := range fastest {
				if took >= 3*keysRoundTrip {
					t.Errorf("with pauses of %v, verb %d takes %v, want two round trips", pause, verb, took)
				}
			}
		}
	})
}

func TestPollingAtAFollowerThatLagsBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader, follower := startDistantRedisCluster(t)
		stalled := make(chan struct{})
		defer close(stalled)
		c.stall.Store(&stalledReplica{c.nodes[follower].replica, stalled})
		c.redis(leader).want(true, takeOp("k", "holder", 0))
		before := c.nodes[leader].replica.Index()
		for range 20 {
			c.redis(follower).want(false, takeOp("k", "v", 0))
			c.redis(follower).want(false, freeOp("k", "v"))
		}
		if n := c.nodes[leader].replica.Index() - before; n > 3 { // the cluster makes some entries of its own
			t.Errorf("40 commands have made %d entries", n)
		}
	})
}

// A follower that knows no leader sends no op, so it can say that the command has had no effect.
func TestFollowerWithoutALeaderDoesNotGuess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, _, follower := startDistantRedisCluster(t)
		c.network.Isolate(c.nodes[follower].id)
		for now, changed := c.nodes[follower].log.Leadership(); now.LeaderID != ""; now, changed = c.nodes[follower].log.Leadership() {
			<-changed
		}
		c.redis(follower).wantError(keys.ErrUnavailable, takeOp("k", "v", 0))
	})
}

// Ops and checks that wait for a silent leader go to its successor at once.
func TestKeysFollowTheSuccessorOfASilentLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, leader, follower := startDistantRedisCluster(t)
		c.network.Isolate(c.nodes[leader].id)
		others := []int{follower, (follower + 1) % 3}
		var commands sync.WaitGroup
		for _, i := range others {
			commands.Go(func() { c.redis(i).want(true, takeOp(fmt.Sprint(i), "v", 0)) })
			commands.Go(func() { c.redis(i).want(false, freeOp("k", "v")) })
		}
		leads := func(i int) bool {
			now, _ := c.nodes[i].log.Leadership()
			return now.Leading
		}
		for !leads(others[0]) && !leads(others[1]) {
			time.Sleep(keysRoundTrip)
		}
		committed := time.Now()
		commands.Wait()
		if took := time.Since(committed); took > 15*keysRoundTrip {
			t.Errorf("the last answer came %v after the successor's first commit", took)
		}
	})
}
