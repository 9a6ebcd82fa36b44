package hraft_test

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// A slowDisk takes a fixed time for each write of the log, and to create a snapshot.
type slowDisk struct {
	*hrafttest.Stores
	write, snapshot time.Duration
}

func (s *slowDisk) StoreLogs(logs []*raft.Log) error {
	time.Sleep(s.write)
	return s.Stores.StoreLogs(logs)
}

func (s *slowDisk) StoreLog(l *raft.Log) error { return s.StoreLogs([]*raft.Log{l}) }

func (s *slowDisk) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, ci uint64, t raft.Transport) (raft.SnapshotSink, error) {
	time.Sleep(s.snapshot)
	return s.Stores.Create(v, index, term, c, ci, t)
}

// startSlow starts three nodes on slow disks, and returns the number of the leader.
func startSlow(t *testing.T, write, snapshot time.Duration) (c *memCluster, leader int) {
	c = newMemCluster(t, 3).(*memCluster)
	c.tune = withSlowDisk(write, snapshot)
	return c, startAll(t, c)
}

func withSlowDisk(write, snapshot time.Duration) func(int, *hraft.Config) {
	return func(_ int, cfg *hraft.Config) {
		disk := &slowDisk{cfg.LogStore.(*hrafttest.Stores), write, snapshot}
		cfg.LogStore, cfg.SnapshotStore = disk, disk
	}
}

// appendAs appends an entry in a term, and fails the test if the leader has lost that term.
func appendAs(t *testing.T, leader *hraft.Engine, term uint64) {
	t.Helper()
	if _, _, err := leader.Append(t.Context(), raftstore.AppendEntry(nil, raftstore.Entry{Term: term})); err != nil {
		t.Fatal(err)
	}
	if state, _ := leader.State(); !state.Leader || state.Term != term {
		t.Fatalf("the leader of term %d is now in state %+v", term, state)
	}
}

func closeAll(t *testing.T, engines []*hraft.Engine) {
	t.Helper()
	for _, e := range engines {
		if err := e.Close(); err != nil {
			t.Error(err)
		}
	}
}

// Each write takes many times the leader's lease. The leader keeps its leadership.
func TestSlowDisksKeepTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, n := startSlow(t, 1500*time.Millisecond, 0)
		state, _ := c.engines[n].State()
		for range 5 {
			appendAs(t, c.engines[n], state.Term)
		}
		closeAll(t, c.engines)
	})
}

// The only follower that is left installs a snapshot for a minute. The leader keeps its leadership.
func TestLongInstallKeepsTheLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c, n := startSlow(t, 0, time.Minute)
		state, _ := c.engines[n].State()
		late, dead := (n+1)%3, (n+2)%3
		c.Kill(late)
		for range 20 { // eight stay in the log
			appendAs(t, c.engines[n], state.Term)
		}
		if err := c.engines[n].Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		machine := new(entryCounter)
		if _, err := c.Start(late, machine); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second) // of the bubble's time: the snapshot is on its way
		c.Kill(dead)
		appendAs(t, c.engines[n], state.Term)
		if machine.applied.Load() == 0 {
			t.Error("the follower has applied no entry")
		}
		closeAll(t, []*hraft.Engine{c.engines[n], c.engines[late]})
	})
}

// A largeMachine has a snapshot that does not fit into the buffers of a connection.
type largeMachine struct{ entryCounter }

func (*largeMachine) Snapshot() raftstore.Snapshot { return largeSnapshot{} }

func (*largeMachine) Restore(source io.Reader) error {
	_, err := io.Copy(io.Discard, source)
	return err
}

type largeSnapshot struct{}

func (largeSnapshot) Persist(w io.Writer) error {
	_, err := w.Write(make([]byte, 4<<20))
	return err
}

// A pausingStore calls pause when half of a snapshot has been read.
type pausingStore struct {
	*hrafttest.Stores
	pause func()
}

func (s *pausingStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.Stores.Open(id)
	if err != nil {
		return nil, nil, err
	}
	half := io.MultiReader(io.LimitReader(r, meta.Size/2), pauseReader(s.pause), r)
	return meta, struct {
		io.Reader
		io.Closer
	}{half, r}, nil
}

type pauseReader func()

func (p pauseReader) Read([]byte) (int, error) {
	p()
	return 0, io.EOF
}

// The leader is cut off while it sends a snapshot. The follower gives up the snapshot, and elects a new
// leader together with the third node.
func TestLeaderLostWithinSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemCluster(t, 3).(*memCluster)
		halfSent := make(chan struct{}, 10)
		c.tune = func(_ int, cfg *hraft.Config) {
			cfg.SnapshotStore = &pausingStore{cfg.SnapshotStore.(*hrafttest.Stores), func() {
				halfSent <- struct{}{}
				time.Sleep(time.Second)
			}}
		}
		for i := range 3 {
			if _, err := c.Start(i, new(largeMachine)); err != nil {
				t.Fatal(err)
			}
		}
		leader := awaitLeader(c.engines)
		state, _ := c.engines[leader].State()
		late, third := (leader+1)%3, (leader+2)%3
		c.Kill(late)
		for range 20 { // eight stay in the log
			appendAs(t, c.engines[leader], state.Term)
		}
		if err := c.engines[leader].Snapshot(t.Context()); err != nil {
			t.Fatal(err)
		}
		if _, err := c.Start(late, new(largeMachine)); err != nil {
			t.Fatal(err)
		}
		<-halfSent
		c.Partition([]int{late, third})
		began := time.Now()
		for time.Since(began) < time.Minute {
			if s, _ := c.engines[third].State(); s.Leader {
				break
			}
			time.Sleep(10 * time.Millisecond)
		}
		if took := time.Since(began); took > 10*time.Second {
			t.Errorf("the other nodes had no leader after %v", took)
		}
		c.Heal()
		closeAll(t, c.engines)
	})
}
