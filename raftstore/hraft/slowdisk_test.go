package hraft_test

import (
	"io"
	"sync/atomic"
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

// startWithLateFollower starts three nodes, and restarts a follower after the leader has deleted the entries that it lacks.
func startWithLateFollower(t *testing.T, c *memCluster) (leader, late, third int) {
	t.Helper()
	for i := range 3 {
		if _, err := c.Start(i, new(largeMachine)); err != nil {
			t.Fatal(err)
		}
	}
	leader = awaitLeader(c.engines)
	state, _ := c.engines[leader].State()
	late, third = (leader+1)%3, (leader+2)%3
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
	return leader, late, third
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
		_, late, third := startWithLateFollower(t, c)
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

// A follower loses power after it has received a snapshot, but before it responds. Nothing closes the snapshot's
// connection. The leader must still resume replication at once, because it needs this follower for a majority.
func TestFollowerLostWithinSnapshot(t *testing.T) {
	for _, outage := range []time.Duration{10 * time.Millisecond, 5 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			c := newMemCluster(t, 3).(*memCluster)
			restoring := make(chan struct{}, 10)
			c.tune = func(_ int, cfg *hraft.Config) {
				cfg.Machine = &slowRestoreMachine{restoring: restoring}
			}
			leader, late, third := startWithLateFollower(t, c)
			state, _ := c.engines[leader].State()
			<-restoring
			c.network.PowerOff(host(late))
			c.Kill(late)
			time.Sleep(outage)
			began := time.Now()
			if _, err := c.Start(late, new(largeMachine)); err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Second) // the follower responds to heartbeats again
			c.Kill(third)
			appendAs(t, c.engines[leader], state.Term)
			if took := time.Since(began); took > 5*time.Second {
				t.Errorf("after an outage of %v, the cluster took %v to commit an entry", outage, took)
			}
			closeAll(t, []*hraft.Engine{c.engines[leader], c.engines[late]})
		})
	}
}

// A slowRestoreMachine reports when it starts to restore a snapshot, which takes 100 ms.
type slowRestoreMachine struct {
	largeMachine
	restoring chan<- struct{}
}

func (m *slowRestoreMachine) Restore(source io.Reader) error {
	m.restoring <- struct{}{}
	time.Sleep(100 * time.Millisecond)
	return m.largeMachine.Restore(source)
}

// Heartbeats fail while a snapshot's connection is intact. The leader still sends the snapshot only once.
func TestSnapshotSurvivesFailedHeartbeats(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newMemCluster(t, 3).(*memCluster)
		var transfers atomic.Int32
		c.tune = func(_ int, cfg *hraft.Config) {
			cfg.Transport = &flakyTransport{NetworkTransport: hraft.NewTransport(cfg.Stream), transfers: &transfers}
			cfg.Stream = nil
		}
		leader, late, third := startWithLateFollower(t, c)
		state, _ := c.engines[leader].State()
		time.Sleep(time.Minute)
		c.Kill(third)
		appendAs(t, c.engines[leader], state.Term)
		if n := transfers.Load(); n != 1 {
			t.Errorf("the leader sent the snapshot %d times", n)
		}
		closeAll(t, []*hraft.Engine{c.engines[leader], c.engines[late]})
	})
}

// A flakyTransport takes 16 s to send the snapshot of a largeMachine. Meanwhile, one heartbeat per second fails.
type flakyTransport struct {
	*raft.NetworkTransport
	transfers *atomic.Int32
	failNext  atomic.Pointer[raft.ServerID]
}

func (f *flakyTransport) InstallSnapshot(id raft.ServerID, to raft.ServerAddress, a *raft.InstallSnapshotRequest,
	r *raft.InstallSnapshotResponse, data io.Reader,
) error {
	f.transfers.Add(1)
	var parts []io.Reader
	for range 16 {
		parts = append(parts, io.LimitReader(data, 256<<10), pauseReader(func() {
			f.failNext.Store(&id)
			time.Sleep(time.Second)
		}))
	}
	return f.NetworkTransport.InstallSnapshot(id, to, a, r, io.MultiReader(append(parts, data)...))
}

func (f *flakyTransport) AppendEntries(id raft.ServerID, to raft.ServerAddress, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	if target := f.failNext.Load(); target != nil && *target == id && a.PrevLogEntry == 0 && f.failNext.CompareAndSwap(target, nil) {
		return io.ErrUnexpectedEOF
	}
	return f.NetworkTransport.AppendEntries(id, to, a, r)
}
