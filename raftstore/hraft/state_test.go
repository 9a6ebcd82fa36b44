package hraft

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft/hrafttest"
	"coordd.dev/raftstore/internal/latest"
)

// The process is suspended while the node is catching up. Afterwards the node must also apply what was
// committed meanwhile.
func TestStoppedWhileCatchingUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const term = 2
		c := new(catchUpTracker)
		hear := func(committed uint64) {
			c.observe(&raft.AppendEntriesRequest{Term: term, LeaderCommitIndex: committed})
		}
		up := func(applied uint64) bool {
			return c.update(raftstore.State{Term: term}, position{applied, term})
		}
		hear(100)
		hear(100)
		if up(99) {
			t.Error("the node counts as caught up without the last entry")
		}
		time.Sleep(time.Minute) // the process is stopped
		hear(2000)
		if up(100) {
			t.Error("the node counts as caught up with entry 100, although entry 2000 is committed")
		}
		time.Sleep(staleMessageWindow)
		hear(2000)
		hear(2000)
		if !up(2000) {
			t.Error("the node has all entries, but does not count as caught up")
		}
	})
}

// The process of a leader is suspended. It hears of the next leader before it notices that it has lost
// the leadership, and lacks the entries that were committed since.
func TestStoppedLeaderHasToCatchUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := new(catchUpTracker)
		led := raftstore.State{Term: 2, Leader: true}
		if !c.update(led, position{100, 2}) {
			t.Fatal("the leader has not caught up")
		}
		time.Sleep(time.Minute)
		c.observe(&raft.AppendEntriesRequest{Term: 3})
		if c.update(led, position{100, 2}) {
			t.Error("the old leader counts as caught up with entry 100, although there is a new leader")
		}
		time.Sleep(staleMessageWindow)
		for range 2 {
			c.observe(&raft.AppendEntriesRequest{Term: 3, LeaderCommitIndex: 2000})
		}
		if c.update(raftstore.State{Term: 3}, position{100, 2}) || !c.update(raftstore.State{Term: 3}, position{2000, 3}) {
			t.Error("the node does not count as caught up exactly from entry 2000 on")
		}
		if !c.update(raftstore.State{Term: 4, Leader: true}, position{2001, 4}) {
			t.Error("the leader of term 4 does not count as caught up")
		}
	})
}

// A node whose disk pauses still hears its leader, and lacks nothing once the write has ended.
func TestPausingDiskStaysCaughtUp(t *testing.T) {
	const pause = 5 * time.Second
	synctest.Test(t, func(t *testing.T) {
		withFollowerConfig(t, new(hrafttest.Disk), func(f *follower, cfg *Config) {
			cfg.LogStore, cfg.StallLimit = slowLog{f.stores, pause}, 2*pause
		}, func(f *follower) {
			for entry := uint64(2); entry < 8; entry++ {
				appended := f.append(entry, entry)
				for range pause / time.Second {
					time.Sleep(time.Second)
					f.wantAppended(f.sendHeartbeat("n1", 2))
				}
				f.wantAppended(appended)
				synctest.Wait()
				if state, _ := f.State(); entry > 3 && !state.CaughtUp {
					t.Errorf("after entry %d the node does not count as caught up", entry)
				}
			}
		})
	})
}

// After a pause, the first message of the leader ends the silence. The node must not count as caught up in the
// moment before its new state is published.
func TestNodeIsBehindAsSoonAsAPauseEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := &Engine{state: latest.New(raftstore.State{CaughtUp: true}), catchUp: &catchUpTracker{caughtUp: true, lastMessage: time.Now()}}
		if state, _ := e.State(); !state.CaughtUp {
			t.Error("the node is behind before its pause")
		}
		time.Sleep(time.Minute)
		e.catchUp.observe(new(raft.AppendEntriesRequest))
		if state, _ := e.State(); state.CaughtUp {
			t.Error("the node counts as caught up after its pause")
		}
	})
}
