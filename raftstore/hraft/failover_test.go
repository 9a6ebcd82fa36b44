package hraft_test

import (
	"testing"
	"testing/synctest"
	"time"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
)

// withCluster runs f in virtual time with n nodes, one of which leads. The nodes have exchanged messages.
func withCluster(t *testing.T, n int, f func(t *testing.T, c *memCluster, leader int, state raftstore.State)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newMemCluster(t, n).(*memCluster)
		defer func() { closeAll(t, c.engines) }()
		for i := range n {
			if _, err := c.Start(i, noopMachine{}); err != nil {
				t.Fatal(err)
			}
		}
		leader := awaitLeader(c.engines)
		state, _ := c.engines[leader].State()
		appendAs(t, c.engines[leader], state.Term)
		time.Sleep(time.Second)
		f(t, c, leader, state)
	})
}

// others returns the engines without the one at index i.
func others(engines []*hraft.Engine, i int) (rest []*hraft.Engine) {
	for k, e := range engines {
		if k != i {
			rest = append(rest, e)
		}
	}
	return rest
}

// If the leader's process ends, another node leads soon after, and long before the timeout of 300 ms.
func TestLeaderProcessEnds(t *testing.T) {
	for _, test := range []struct {
		nodes int
		takes time.Duration // until the process has ended
	}{{3, 0}, {5, 0}, {3, 10 * time.Millisecond}, {3, 80 * time.Millisecond}} {
		withCluster(t, test.nodes, func(t *testing.T, c *memCluster, leader int, before raftstore.State) {
			killed := time.Now()
			c.network.KillSlowly(host(leader), test.takes)
			c.Kill(leader)
			rest := others(c.engines, leader)
			next := rest[awaitLeader(rest)]
			if d := time.Since(killed); d > test.takes+50*time.Millisecond {
				t.Errorf("%+v: another node leads only after %v", test, d)
			}
			state, _ := next.State()
			if state.Term != before.Term+1 {
				t.Errorf("term %d follows term %d: several nodes have campaigned", state.Term, before.Term)
			}
			appendAs(t, next, state.Term)
		})
	}
}

// Connections that are cut while the leader's process goes on do not cost it the leadership, whether they are
// those of one follower or of all.
func TestLeaderOnlyLosesConnections(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *memCluster, leader int, before raftstore.State) {
		for i := range 3 {
			if i != leader {
				c.network.Reset(host(i))
				time.Sleep(time.Second)
			}
		}
		c.network.Reset(host(leader))
		time.Sleep(time.Second)
		appendAs(t, c.engines[leader], before.Term)
	})
}

// A follower that cannot reach the leader any more does not depose it as long as another follower can.
func TestLeaderRefusesOneFollower(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *memCluster, leader int, before raftstore.State) {
		c.network.Refuse(host((leader+1)%3), host(leader))
		time.Sleep(2 * time.Second)
		appendAs(t, c.engines[leader], before.Term)
	})
}

// A node without a vote does not campaign, although it may notice the end of the leader first. Its campaign would
// only raise the term, and depose the next leader.
func TestNonvoterDoesNotCampaign(t *testing.T) {
	for range 20 { // which node notices it first is a matter of luck
		synctest.Test(t, testNonvoterDoesNotCampaign)
	}
}

func testNonvoterDoesNotCampaign(t *testing.T) {
	c := newMemCluster(t, 4).(*memCluster)
	c.tune = func(_ int, cfg *hraft.Config) { cfg.Bootstrap[0].Voter = false }
	for i := range 4 {
		if _, err := c.Start(i, noopMachine{}); err != nil {
			t.Fatal(err)
		}
	}
	leader := awaitLeader(c.engines)
	before, _ := c.engines[leader].State()
	appendAs(t, c.engines[leader], before.Term)
	time.Sleep(time.Second)
	killed := time.Now()
	c.Kill(leader)
	rest := others(c.engines, leader)
	next := rest[awaitLeader(rest)]
	if d := time.Since(killed); d > 50*time.Millisecond {
		t.Errorf("another node leads only after %v", d)
	}
	if next == c.engines[0] {
		t.Error("the node without a vote leads")
	}
	time.Sleep(time.Second)
	if state, _ := next.State(); !state.Leader || state.Term != before.Term+1 {
		t.Errorf("after term %d, the next leader is in state %+v", before.Term, state)
	}
	closeAll(t, rest)
}

// Two followers cannot reach the leader, one after the other. The first one hears it again by then, so that
// there is no majority against the leader.
func TestOldAlarmDoesNotCount(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *memCluster, leader int, before raftstore.State) {
		for i := range 3 {
			if i == leader {
				continue
			}
			c.network.Refuse(host(i), host(leader))
			time.Sleep(50 * time.Millisecond)
			c.network.Heal()
			time.Sleep(time.Second)
		}
		appendAs(t, c.engines[leader], before.Term)
	})
}

// After all nodes have restarted, one of them leads long before the heartbeat timeout.
func TestColdStart(t *testing.T) {
	for _, nodes := range []int{1, 3, 5} {
		withCluster(t, nodes, func(t *testing.T, c *memCluster, _ int, _ raftstore.State) {
			c.tune = func(_ int, cfg *hraft.Config) { cfg.HeartbeatTimeout, cfg.ElectionTimeout = time.Minute, time.Minute }
			for i := range nodes {
				c.Kill(i)
			}
			for i := range nodes {
				time.Sleep(time.Second)
				if _, err := c.Start(i, noopMachine{}); err != nil {
					t.Fatal(err)
				}
			}
			began := time.Now()
			leader := c.engines[awaitLeader(c.engines)]
			if d := time.Since(began); d > 200*time.Millisecond {
				t.Errorf("one of %d nodes leads only after %v", nodes, d)
			}
			state, _ := leader.State()
			appendAs(t, leader, state.Term)
		})
	}
}

// A restarted node does not disturb a leader that it has not heard from yet.
func TestRestartKeepsTheLeader(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *memCluster, leader int, before raftstore.State) {
		follower := (leader + 1) % 3
		c.Kill(follower)
		c.network.Cut(host(leader), host(follower))
		if _, err := c.Start(follower, noopMachine{}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		for i, e := range c.engines {
			if state, _ := e.State(); state.Term != before.Term || state.Leader != (i == leader) {
				t.Errorf("node %d is in the state %+v, after %+v", i, state, before)
			}
		}
	})
}
