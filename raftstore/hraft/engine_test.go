package hraft_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/hraft"
	"coordd.dev/raftstore/hraft/hrafttest"
)

// Open reports all errors of a Config at once.
func TestConfig(t *testing.T) {
	_, err := hraft.Open(hraft.Config{})
	for _, field := range []string{"LocalID", "Machine", "Stream", "LogStore", "StableStore", "SnapshotStore"} {
		if err == nil || !strings.Contains(err.Error(), field) {
			t.Errorf("the error does not name %s: %v", field, err)
		}
	}
	_, err = hraft.Open(hraft.Config{LocalID: "n", LeaseTimeout: time.Second})
	if err == nil || !strings.Contains(err.Error(), "LeaderLeaseTimeout") {
		t.Errorf("a lease longer than the heartbeat timeout: %v", err)
	}
}

// singleNode returns the configuration of a cluster with one node.
func singleNode(t *testing.T, disk *hrafttest.Disk) hraft.Config {
	stream, err := hrafttest.NewNetwork().Stream("n0:1")
	if err != nil {
		t.Fatal(err)
	}
	stores := disk.Open()
	return hraft.Config{
		LocalID:       "n0",
		Machine:       noopMachine{},
		Stream:        stream,
		LogStore:      stores,
		StableStore:   stores,
		SnapshotStore: stores,
		Bootstrap:     []raftstore.Member{{ID: "n0", Address: "n0:1", Voter: true}},
		Logger:        testLogger(0),
	}
}

// awaitState waits for a state that want accepts.
func awaitState(e *hraft.Engine, want func(raftstore.State) bool) raftstore.State {
	for {
		state, changed := e.State()
		if want(state) {
			return state
		}
		<-changed
	}
}

func isLeader(s raftstore.State) bool { return s.Leader }

// A closed engine refuses entries and has no leader. Close may be called twice.
func TestClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e, err := hraft.Open(singleNode(t, new(hrafttest.Disk)))
		if err != nil {
			t.Fatal(err)
		}
		awaitState(e, isLeader)
		if err := errors.Join(e.Close(), e.Close()); err != nil {
			t.Errorf("close: %v", err)
		}
		if _, _, err := e.Append(t.Context(), nil); !errors.Is(err, raftstore.ErrNotLeader) {
			t.Errorf("append: %v", err)
		}
		if state, _ := e.State(); state.Leader || state.LeaderID != "" {
			t.Errorf("state: %+v", state)
		}
		if e.Name() != "raft" || e.Err() != nil {
			t.Errorf("%s: %v", e.Name(), e.Err())
		}
	})
}

// Open finishes a bootstrap that was killed between its two writes.
func TestBootstrapCutShort(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := new(hrafttest.Disk)
		if err := disk.Open().SetUint64([]byte("CurrentTerm"), 1); err != nil {
			t.Fatal(err)
		}
		for range 2 { // the second time there is nothing left to do
			e, err := hraft.Open(singleNode(t, disk))
			if err != nil {
				t.Fatal(err)
			}
			awaitState(e, isLeader)
			if n := len(e.Members()); n != 1 {
				t.Errorf("the cluster has %d members, want 1", n)
			}
			if err := e.Close(); err != nil {
				t.Error(err)
			}
		}
	})
}

// A faultyStore fails while logs or stable is true.
type faultyStore struct {
	*hrafttest.Stores
	logs, stable atomic.Bool
}

var errDisk = errors.New("disk is broken")

func (f *faultyStore) StoreLogs(logs []*raft.Log) error {
	if f.logs.Load() {
		return errDisk
	}
	return f.Stores.StoreLogs(logs)
}

func (f *faultyStore) StoreLog(l *raft.Log) error { return f.StoreLogs([]*raft.Log{l}) }

func (f *faultyStore) SetUint64(key []byte, value uint64) error {
	if f.stable.Load() {
		return errDisk
	}
	return f.Stores.SetUint64(key, value)
}

// The first error of a disk stops the node, even if the disk works again. The node gives up the
// leadership, reports the error, and the entry in flight has an unknown outcome.
func TestDiskFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := singleNode(t, new(hrafttest.Disk))
		stores := &faultyStore{Stores: cfg.LogStore.(*hrafttest.Stores)}
		cfg.LogStore, cfg.StableStore = stores, stores
		e, err := hraft.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		l := raftstore.NewLog(e, raftstore.Config{})
		awaitState(e, isLeader)
		if _, _, err := propose(t, l); err != nil {
			t.Fatalf("propose: %v", err)
		}
		stores.logs.Store(true)
		if _, _, err := propose(t, l); !errors.Is(err, raftstore.ErrUnknown) {
			t.Errorf("propose on a broken disk: %v", err)
		}
		<-e.Failed()
		if err := e.Err(); !errors.Is(err, errDisk) {
			t.Errorf("the node failed with %v", err)
		}
		stores.logs.Store(false)
		time.Sleep(time.Minute)
		if _, _, err := propose(t, l); !errors.Is(err, raftstore.ErrNotLeader) {
			t.Errorf("propose after the failure: %v", err)
		}
		if err := errors.Join(l.Close(), e.Close()); err != nil {
			t.Error(err)
		}
	})
}

// propose proposes a command once the log leads, or the engine has failed.
func propose(t *testing.T, l *raftstore.Log) (uint64, any, error) {
	for {
		lead, changed := l.Leadership()
		select {
		case <-l.Engine().Failed():
			return l.Propose(t.Context(), []byte("c"))
		default:
		}
		if lead.Leading {
			return l.Propose(t.Context(), []byte("c"))
		}
		<-changed
	}
}

// If the term cannot be written, the node fails. raft alone would panic.
func TestTermCannotBeWritten(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg := singleNode(t, new(hrafttest.Disk))
		stores := &faultyStore{Stores: cfg.LogStore.(*hrafttest.Stores)}
		cfg.LogStore, cfg.StableStore = stores, stores
		e, err := hraft.Open(cfg)
		if err != nil {
			t.Fatal(err)
		}
		stores.stable.Store(true) // before the first election
		<-e.Failed()
		if err := e.Err(); !errors.Is(err, errDisk) {
			t.Errorf("the node failed with %v", err)
		}
		if err := e.Close(); err != nil {
			t.Error(err)
		}
		cfg = singleNode(t, new(hrafttest.Disk))
		stores = &faultyStore{Stores: cfg.LogStore.(*hrafttest.Stores)}
		stores.stable.Store(true)
		cfg.LogStore, cfg.StableStore, cfg.Bootstrap = stores, stores, nil
		if _, err := hraft.Open(cfg); !errors.Is(err, errDisk) {
			t.Errorf("open: %v", err)
		}
	})
}

// An entryCounter is a Machine that counts the entries it applied. Its snapshots have the number.
type entryCounter struct {
	noopMachine
	applied, restored atomic.Int64
}

func (r *entryCounter) Apply(index uint64, e raftstore.Entry) ([]any, error) {
	r.applied.Add(1)
	return r.noopMachine.Apply(index, e)
}

func (r *entryCounter) Snapshot() raftstore.Snapshot { return countSnapshot(r.applied.Load()) }

func (r *entryCounter) Restore(source io.Reader) error {
	var n int64
	if err := binary.Read(source, binary.LittleEndian, &n); err != nil {
		return err
	}
	r.applied.Store(n)
	r.restored.Store(n)
	return nil
}

type countSnapshot int64

func (c countSnapshot) Persist(w io.Writer) error {
	return binary.Write(w, binary.LittleEndian, int64(c))
}

// runNode opens a cluster of one node and calls do with it.
func runNode(t *testing.T, cfg hraft.Config, do func(*hraft.Engine, *raftstore.Log)) {
	t.Helper()
	e, err := hraft.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	l := raftstore.NewLog(e, raftstore.Config{})
	do(e, l)
	if err := errors.Join(l.Close(), e.Close()); err != nil {
		t.Error(err)
	}
}

// Large entries cause a snapshot long before their number does.
func TestSnapshotBySize(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := new(hrafttest.Disk)
		cfg := singleNode(t, disk)
		cfg.Machine, cfg.SnapshotBytes, cfg.SnapshotInterval = new(entryCounter), 1<<20, time.Hour
		runNode(t, cfg, func(_ *hraft.Engine, l *raftstore.Log) {
			if _, _, err := propose(t, l); err != nil {
				t.Fatal(err)
			}
			for range 25 {
				if _, _, err := l.Propose(t.Context(), make([]byte, 100<<10)); err != nil {
					t.Fatal(err)
				}
				synctest.Wait()
			}
		})
		if snapshots, err := disk.Open().List(); err != nil || len(snapshots) != 2 {
			t.Errorf("there are %d snapshots, want 2: %v", len(snapshots), err)
		}
	})
}

// A loader is a raftstore.Loader.
type loader struct {
	entryCounter
	done atomic.Bool
}

func (l *loader) Loading() bool { return !l.done.Load() }

// Neither the size nor the number of entries causes a snapshot while the machine loads a new state.
func TestSnapshotWaitsForLoader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cfg, m := singleNode(t, new(hrafttest.Disk)), new(loader)
		cfg.Machine, cfg.SnapshotBytes, cfg.SnapshotEntries, cfg.SnapshotInterval = m, 1, 1, time.Second
		runNode(t, cfg, func(e *hraft.Engine, l *raftstore.Log) {
			for _, done := range []bool{false, true} {
				m.done.Store(done)
				if _, _, err := propose(t, l); err != nil {
					t.Fatal(err)
				}
				time.Sleep(3 * cfg.SnapshotInterval)
				if at := e.Stats().Snapshot; (at > 0) != done {
					t.Errorf("loading is done: %t, but the snapshot is at entry %d", done, at)
				}
			}
		})
	})
}

// A damagedNewestStore flips a bit in the newest snapshot.
type damagedNewestStore struct{ *hrafttest.Stores }

func (s damagedNewestStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, r, err := s.Stores.Open(id)
	if metas, _ := s.List(); err == nil && id == metas[0].ID {
		data, _ := io.ReadAll(r)
		data[len(data)/2] ^= 1
		r = io.NopCloser(bytes.NewReader(data))
	}
	return meta, r, err
}

// A node does not start if its newest snapshot is damaged, even if there is an older one, or if its log
// has a gap.
func TestDamagedSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		disk := new(hrafttest.Disk)
		cfg := singleNode(t, disk)
		cfg.Machine, cfg.TrailingEntries = new(entryCounter), 1000
		runNode(t, cfg, func(e *hraft.Engine, l *raftstore.Log) {
			for range 20 {
				if _, _, err := propose(t, l); err != nil {
					t.Fatal(err)
				}
				if err := e.Snapshot(t.Context()); err != nil {
					t.Fatal(err)
				}
			}
		})
		damaged := singleNode(t, disk)
		damaged.Machine = new(entryCounter)
		damaged.SnapshotStore = damagedNewestStore{damaged.SnapshotStore.(*hrafttest.Stores)}
		if _, err := hraft.Open(damaged); !errors.Is(err, hraft.ErrDamaged) {
			t.Errorf("open with a damaged snapshot: %v", err)
		}
		gap := singleNode(t, disk)
		gap.Machine = new(entryCounter)
		gap.SnapshotStore = new(hrafttest.Disk).Open()
		if err := gap.LogStore.DeleteRange(1, 10); err != nil {
			t.Fatal(err)
		}
		if _, err := hraft.Open(gap); err == nil || !strings.Contains(err.Error(), "log not found") {
			t.Errorf("open with a gap: %v", err)
		}
		whole, machine := singleNode(t, disk), new(entryCounter)
		whole.Machine = machine
		runNode(t, whole, func(_ *hraft.Engine, l *raftstore.Log) {
			if _, _, err := propose(t, l); err != nil {
				t.Fatal(err)
			}
		})
		if machine.restored.Load() != 21 || machine.applied.Load() != 23 {
			t.Errorf("the machine restored %d entries and then had %d", machine.restored.Load(), machine.applied.Load())
		}
	})
}

// Only one process can open a directory, and only its owner can read the files.
func TestOpenDisk(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "deep", "data")
	d, err := hraft.OpenDisk(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	if second, err := hraft.OpenDisk(dir, nil); err == nil {
		t.Errorf("the directory could be opened twice; closing it returned %v", second.Close())
	}
	if err := d.StableStore.SetUint64([]byte("CurrentTerm"), 1); err != nil {
		t.Fatal(err)
	}
	data := raftstore.AppendEntry(nil, raftstore.Entry{Term: 1})
	if err := hraft.WithChecksums(d.LogStore).StoreLog(&raft.Log{Index: 1, Term: 1, Data: data}); err != nil {
		t.Fatal(err)
	}
	sink, err := d.SnapshotStore.Create(1, 1, 1, raft.Configuration{}, 0, nil)
	if err != nil {
		t.Fatal(err)
	}
	if err := sink.Close(); err != nil {
		t.Fatal(err)
	}
	err = filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := entry.Info()
		if err != nil {
			return err
		}
		if mode := info.Mode().Perm(); mode&0o077 != 0 {
			t.Errorf("%s has mode %o", path, mode)
		}
		return nil
	})
	if err != nil {
		t.Error(err)
	}
	for range 2 {
		if err := d.Close(); err != nil {
			t.Fatal(err)
		}
		if d, err = hraft.OpenDisk(dir, nil); err != nil {
			t.Fatal(err)
		}
		var l raft.Log
		if err := d.LogStore.GetLog(1, &l); err != nil || !bytes.Equal(l.Data, data) {
			t.Errorf("entry 1: %+v, %v", l, err)
		}
	}
	if err := d.Close(); err != nil {
		t.Fatal(err)
	}
	if _, err := hraft.OpenDisk(filepath.Join(dir, "lock"), nil); err == nil || errors.Is(err, os.ErrNotExist) {
		t.Errorf("the directory is a file: the error is %v", err)
	}
}
