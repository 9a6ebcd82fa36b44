package hraft_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
)

// A commitCounter counts the requests that carry a commit index. It can delay all others.
type commitCounter struct {
	*raft.NetworkTransport
	requests       atomic.Int64
	slowHeartbeats atomic.Bool
}

func (c *commitCounter) AppendEntries(id raft.ServerID, to raft.ServerAddress, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if a.LeaderCommitIndex > 0 {
		c.requests.Add(1)
	} else if c.slowHeartbeats.Load() {
		time.Sleep(time.Second)
	}
	return c.NetworkTransport.AppendEntries(id, to, a, r)
}

// An idle leader rarely repeats its commit index, but resumes as soon as a follower needs it.
func TestIdleLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const commitTimeout, idle = 20 * time.Millisecond, 3 * time.Second
		c := newMemCluster(t, 3).(*memCluster)
		var transports [3]*commitCounter
		var machines [3]sizedMachine
		c.tune = func(i int, cfg *hraft.Config) {
			transports[i] = &commitCounter{NetworkTransport: hraft.NewTransport(cfg.Stream)}
			cfg.Stream, cfg.Transport, cfg.Machine, cfg.CommitTimeout = nil, transports[i], &machines[i], commitTimeout
		}
		n := startAll(t, c)
		defer closeAll(t, c.engines)
		leader, follower := c.engines[n], (n+1)%3
		term := awaitState(leader, isLeader).Term
		time.Sleep(idle)

		transports[n].requests.Store(0)
		time.Sleep(idle)
		if got := transports[n].requests.Load(); got > 6 {
			t.Errorf("the leader sent its commit index %d times in %v", got, idle)
		}

		began, index := time.Now(), appendBytes(t, leader, 1)
		if d := time.Since(began); d > 0 {
			t.Errorf("the commit took %v", d)
		}
		time.Sleep(2 * commitTimeout)
		if got := machines[follower].last.Load(); got != index {
			t.Errorf("the follower has applied entry %d, want %d", got, index)
		}

		time.Sleep(idle)
		c.Kill(follower)
		restart(t, c, follower)
		began = time.Now()
		awaitState(c.engines[follower], func(s raftstore.State) bool { return s.CaughtUp })
		if d := time.Since(began); d > 200*time.Millisecond {
			t.Errorf("the restarted follower caught up after %v", d)
		}

		time.Sleep(idle)
		transports[n].slowHeartbeats.Store(true) // as if their connections had lost a packet
		time.Sleep(time.Second)
		appendAs(t, leader, term)
	})
}
