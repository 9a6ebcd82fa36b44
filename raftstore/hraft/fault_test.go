package hraft_test

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// Fault 7: some futures of raft never complete, because the timeout of Apply is only for the queue.
// Append returns when its ctx ends.
func TestFault7LostFuture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withHangingLeader(t, 24*time.Hour, func(leader *hraft.Engine, _ []*hraft.Engine) {
			lost := make(chan error, 1)
			go func() { lost <- leader.Raft().Apply(nil, time.Millisecond).Error() }()
			within, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			if _, _, err := leader.Append(within, nil); !errors.Is(err, raftstore.ErrUnknown) {
				t.Errorf("append: %v", err)
			}
			time.Sleep(time.Minute)
			select {
			case err := <-lost:
				t.Errorf("raft alone completed the future: %v", err)
			default:
			}
		})
	})
}

// A slowMachine takes a minute for each entry.
type slowMachine struct{ noopMachine }

func (m slowMachine) Apply(index uint64, e raftstore.Entry) ([]any, error) {
	time.Sleep(time.Minute)
	return m.noopMachine.Apply(index, e)
}

// When raft shuts down, it abandons the calls that wait for its main loop or for the Machine. Their callers return,
// and no goroutine stays behind, which the bubble would report.
func TestCloseEndsAbandonedCalls(t *testing.T) {
	for _, slow := range []string{"disk", "machine"} {
		synctest.Test(t, func(t *testing.T) {
			cfg := singleNode(t, new(hrafttest.Disk))
			cfg.Machine, cfg.StallLimit = slowMachine{}, time.Hour
			if slow == "disk" {
				cfg.LogStore = &slowDisk{Stores: cfg.LogStore.(*hrafttest.Stores), write: time.Minute}
			}
			e, err := hraft.Open(cfg)
			if err != nil {
				t.Fatal(err)
			}
			state := awaitState(e, isLeader)
			var callers sync.WaitGroup
			for range 30 { // raft chooses at random between the next call and its end
				callers.Go(func() {
					if _, _, err := e.Append(t.Context(), raftstore.AppendEntry(nil, raftstore.Entry{Term: state.Term})); err != nil && !errors.Is(err, raftstore.ErrUnknown) {
						t.Errorf("slow %s: %v", slow, err)
					}
				})
				synctest.Wait()
			}
			closeAll(t, []*hraft.Engine{e})
			callers.Wait()
		})
	}
}

// No wrapper notices that a node's disk was replaced by an old copy, because everything on the copy is
// consistent. The node has forgotten an entry that it had acknowledged, and elects a node that never
// had the entry, which is then lost. Package peer notices this if that node remembers a later entry of
// the first one. Here it was cut off and does not. docs/recovery.md describes the case.
func TestOldCopyLosesEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemCluster(t, 3).(*memCluster)
		machines := make([]*entryCounter, 3)
		start := func(i int) {
			t.Helper()
			machines[i] = new(entryCounter)
			if _, err := c.Start(i, machines[i]); err != nil {
				t.Fatal(err)
			}
		}
		for i := range 3 {
			start(i)
		}
		n := awaitLeader(c.engines)
		behind, restored := (n+1)%3, (n+2)%3
		appends := func(e *hraft.Engine) {
			t.Helper()
			state, _ := e.State()
			if _, _, err := e.Append(t.Context(), raftstore.AppendEntry(nil, raftstore.Entry{Term: state.Term})); err != nil {
				t.Fatal(err)
			}
		}
		appends(c.engines[n])
		time.Sleep(time.Second) // of the bubble's time: all nodes have the entry
		before := c.disks[restored].Copy()
		c.Partition([]int{n, restored}, []int{behind})
		appends(c.engines[n]) // acknowledged by two of the three nodes
		c.Kill(restored)
		c.Kill(n)
		c.Heal()
		c.disks[restored] = before
		start(restored)
		dead := c.engines[n]
		c.engines[n] = c.engines[behind]
		appends(c.engines[awaitLeader(c.engines)])
		time.Sleep(time.Second)
		if got := machines[behind].applied.Load(); got != 2 {
			t.Errorf("the node applied %d entries, want 2: the second of three should be lost", got)
		}
		c.engines[n] = dead
		for _, e := range c.engines {
			if err := e.Close(); err != nil {
				t.Error(err)
			}
		}
	})
}

// A damagedFirstStore cannot open the first snapshot that is read.
type damagedFirstStore struct {
	*hrafttest.Stores
	first string
}

func (s *damagedFirstStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	if s.first == "" {
		s.first = id
	}
	if id == s.first {
		return nil, nil, errors.New("CRC mismatch")
	}
	return s.Stores.Open(id)
}

// The newest snapshot of a leader is damaged, and a follower needs one. The leader takes another as
// soon as the log has a new entry. Without this, the follower would wait until the log has grown by
// 16,384 entries.
func TestDamagedSnapshotOfALeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemCluster(t, 3).(*memCluster)
		c.tune = func(_ int, cfg *hraft.Config) {
			cfg.SnapshotStore = &damagedFirstStore{Stores: cfg.SnapshotStore.(*hrafttest.Stores)}
		}
		machines := make([]*entryCounter, 3)
		start := func(i int) {
			t.Helper()
			machines[i] = new(entryCounter)
			if _, err := c.Start(i, machines[i]); err != nil {
				t.Fatal(err)
			}
		}
		for i := range 3 {
			start(i)
		}
		n := awaitLeader(c.engines)
		late := (n + 1) % 3
		c.Kill(late)
		state, _ := c.engines[n].State()
		appends := func() {
			t.Helper()
			if _, _, err := c.engines[n].Append(t.Context(), raftstore.AppendEntry(nil, raftstore.Entry{Term: state.Term})); err != nil {
				t.Fatal(err)
			}
		}
		for range 20 { // eight stay in the log
			appends()
		}
		if err := c.engines[n].Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		appends()
		start(late)
		for machines[late].applied.Load() < 21 {
			time.Sleep(time.Second)
		}
		for _, e := range c.engines {
			if err := e.Close(); err != nil {
				t.Error(err)
			}
		}
	})
}

// A hangingStore blocks all writes of its log while the test has put a value into held.
type hangingStore struct {
	*hrafttest.Stores
	held chan struct{} // holds one value; a mutex would stop the bubble's clock
}

func (h *hangingStore) StoreLogs(logs []*raft.Log) error {
	h.held <- struct{}{}
	defer func() { <-h.held }()
	return h.Stores.StoreLogs(logs)
}

func (h *hangingStore) StoreLog(l *raft.Log) error { return h.StoreLogs([]*raft.Log{l}) }

// withHangingLeader starts three nodes and calls do while the disk of the leader hangs with an entry to
// write.
func withHangingLeader(t *testing.T, limit time.Duration, do func(leader *hraft.Engine, others []*hraft.Engine)) {
	c := newMemCluster(t, 3).(*memCluster)
	stores := make([]*hangingStore, 3)
	c.tune = func(i int, cfg *hraft.Config) {
		stores[i] = &hangingStore{cfg.LogStore.(*hrafttest.Stores), make(chan struct{}, 1)}
		cfg.LogStore, cfg.StallLimit = stores[i], limit
	}
	for i := range 3 {
		if _, err := c.Start(i, noopMachine{}); err != nil {
			t.Fatal(err)
		}
	}
	n := awaitLeader(c.engines)
	var others []*hraft.Engine
	for i, e := range c.engines {
		if i != n {
			others = append(others, e)
		}
	}
	stores[n].held <- struct{}{}
	go func() { // returns when the engine is closed
		state, _ := c.engines[n].State()
		_, _, _ = c.engines[n].Append(t.Context(), raftstore.AppendEntry(nil, raftstore.Entry{Term: state.Term}))
	}()
	do(c.engines[n], others)
	<-stores[n].held
	for _, e := range c.engines {
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	}
}

// awaitLeader waits until one of the engines leads, and returns its number.
func awaitLeader(engines []*hraft.Engine) int {
	for {
		for i, e := range engines {
			if state, _ := e.State(); state.Leader {
				return i
			}
		}
		time.Sleep(10 * time.Millisecond)
	}
}

// Fault 4: a leader whose disk hangs keeps its leadership, because it still sends heartbeats. With
// StallLimit it fails and falls silent, and another node leads.
func TestFault4StalledDisk(t *testing.T) {
	t.Run("guarded", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			withHangingLeader(t, 0, func(leader *hraft.Engine, others []*hraft.Engine) {
				<-leader.Failed()
				if err := leader.Err(); err == nil || !strings.Contains(err.Error(), "write log: the disk has not responded for 2s") {
					t.Errorf("the node failed with %v", err)
				}
				next := others[awaitLeader(others)]
				state, _ := next.State()
				if _, _, err := next.Append(t.Context(), raftstore.AppendEntry(nil, raftstore.Entry{Term: state.Term})); err != nil {
					t.Errorf("append: %v", err)
				}
			})
			if took := time.Since(began); took > 10*time.Second { // of the bubble's time
				t.Errorf("it took %v until the next leader had committed an entry", took)
			}
		})
	})
	t.Run("without the guard", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			withHangingLeader(t, 24*time.Hour, func(leader *hraft.Engine, others []*hraft.Engine) {
				time.Sleep(time.Minute)
				if state, _ := leader.State(); !state.Leader || leader.Err() != nil {
					t.Errorf("without the limit the leader is in state %+v and failed with %v", state, leader.Err())
				}
				for _, e := range others {
					if state, _ := e.State(); state.Leader || state.LeaderID == "" {
						t.Errorf("another node is in state %+v", state)
					}
				}
			})
		})
	})
}

// Writes that are slow, but shorter than StallLimit, are no failure.
func TestSlowDiskIsNotStalled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		withHangingLeader(t, 0, func(leader *hraft.Engine, _ []*hraft.Engine) {
			time.Sleep(1500 * time.Millisecond)
			if err := leader.Err(); err != nil {
				t.Error(err)
			}
		})
	})
}

// The only node of a cluster waits for its disk, because no other one could take over.
func TestOnlyNodeOutlastsAStall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := singleNode(t, new(hrafttest.Disk))
		stores := &hangingStore{cfg.LogStore.(*hrafttest.Stores), make(chan struct{}, 1)}
		cfg.LogStore = stores
		runNode(t, cfg, func(e *hraft.Engine, l *raftstore.Log) {
			for _, stall := range []time.Duration{3 * time.Second, time.Minute} {
				if _, _, err := propose(t, l); err != nil {
					t.Fatal(err)
				}
				stores.held <- struct{}{}
				time.AfterFunc(stall, func() { <-stores.held })
				if _, _, err := propose(t, l); err != nil && !errors.Is(err, raftstore.ErrUnknown) {
					t.Error(err)
				}
				time.Sleep(stall)
			}
			if _, _, err := propose(t, l); err != nil || e.Err() != nil {
				t.Error(err, e.Err())
			}
		})
	})
}
