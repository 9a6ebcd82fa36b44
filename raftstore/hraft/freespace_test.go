//go:build !windows

package hraft

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/testenv"
)

// openTightDisk opens a Disk that reports *free bytes of free space.
func openTightDisk(t *testing.T, dir string, free *int64) *Disk {
	t.Helper()
	disk, err := openDisk(dir, nil, func() int64 { return *free })
	testenv.Must(t, err)
	t.Cleanup(func() { _ = disk.Close() }) // a test may have closed it
	return disk
}

// The log uses its preallocated space although the disk is full, even after a restart.
func TestLogRoom(t *testing.T) {
	dir, free := t.TempDir(), int64(1<<30)
	disk := openTightDisk(t, dir, &free)
	testenv.Must(t, checksumLog{disk.LogStore}.StoreLog(&raft.Log{Index: 1, Term: 1, Data: make([]byte, 3<<19)}))
	for range 2 {
		for _, test := range []struct{ free, size, missing int64 }{{0, 58, 0}, {0, 59, 75}, {70, 59, 5}, {75, 59, 0}} { // MiB
			free = test.free << 20
			if missing := makeRoom(disk.LogStore, test.size<<20); missing != test.missing<<20 {
				t.Errorf("%+v: %d bytes are missing", test, missing)
			}
		}
		testenv.Must(t, disk.Close())
		disk = openTightDisk(t, dir, &free)
	}
}

// Without room for a whole segment, the log takes only what it writes.
func TestSegmentIsNotPreallocated(t *testing.T) {
	dir, free := t.TempDir(), int64(70<<20)
	disk := openTightDisk(t, dir, &free)
	for index := range uint64(2) {
		testenv.Must(t, checksumLog{disk.LogStore}.StoreLog(&raft.Log{Index: index + 1, Term: 1}), disk.Close())
		disk = openTightDisk(t, dir, &free) // verifies the log
	}
	free = logReserve
	if size, missing := disk.Size(), makeRoom(disk.LogStore, 1); size > 1<<20 || missing != 1 {
		t.Errorf("the files have %d bytes, and %d bytes are missing", size, missing)
	}
}

func TestFullDiskKeepsOnlyTheNewestSnapshot(t *testing.T) {
	free := int64(1 << 30)
	disk := openTightDisk(t, t.TempDir(), &free)
	_, transport := raft.NewInmemTransport("")
	for index := range uint64(2) {
		sink, err := disk.SnapshotStore.Create(raft.SnapshotVersionMax, index+1, 1, raft.Configuration{}, 1, transport)
		testenv.Must(t, err)
		testenv.Must(t, sink.Close())
	}
	for size, want := range []int{2, 1} {
		free = snapshotReserve
		missing := makeRoom(disk.SnapshotStore, int64(size))
		if metas, err := disk.SnapshotStore.List(); err != nil || len(metas) != want || metas[0].Index != 2 || missing != int64(size) {
			t.Errorf("%d bytes: %d are missing, and there are %d snapshots: %v", size, missing, len(metas), err)
		}
	}
}

func TestSnapshotLeavesRoomForTheLog(t *testing.T) {
	_, sink := createSink(t)
	for _, test := range []struct {
		free int64
		want error
	}{{snapshotReserve, nil}, {snapshotReserve - 1, ErrDiskFull}} {
		sink.free = func() int64 { return test.free }
		if _, err := sink.Write(make([]byte, syncBytes)); !errors.Is(err, test.want) {
			t.Errorf("%+v: %v", test, err)
		}
	}
	testenv.Must(t, sink.Cancel())
}

// raft does not close the file of a sink that fails, so the file must be emptied to free its space.
func TestFailedSinkFreesItsSpace(t *testing.T) {
	for name, named := range map[string]bool{"unfinished": false, "failed after the rename": true} {
		_, sink := createSink(t)
		_, err := sink.Write(make([]byte, syncBytes))
		testenv.Must(t, err)
		leaked, err := os.Open(sink.file.Name())
		testenv.Must(t, err)
		if named {
			testenv.Must(t, sink.SnapshotSink.Close())
		}
		sink.SnapshotSink = failingSink{sink.SnapshotSink}
		_ = sink.Close() // see TestFailedSinkIsRemoved
		info, err := leaked.Stat()
		testenv.Must(t, err, leaked.Close())
		if (info.Size() > 0) != named {
			t.Errorf("%s: the file has %d bytes", name, info.Size())
		}
	}
}

// A failingStore fails after it has created the directory of a snapshot, as raft's store does on a full disk.
type failingStore struct{ raft.SnapshotStore }

func (s failingStore) Create(v raft.SnapshotVersion, index, term uint64, c raft.Configuration, at uint64, trans raft.Transport) (raft.SnapshotSink, error) {
	_, err := s.SnapshotStore.Create(v, index, term, c, at, trans)
	return nil, errors.Join(err, errFull)
}

func TestFailedCreateIsRemoved(t *testing.T) {
	disk, other := createSink(t)
	store := disk.SnapshotStore.(snapshotFileStore)
	store.SnapshotStore = failingStore{store.SnapshotStore}
	_, transport := raft.NewInmemTransport("")
	if _, err := store.Create(raft.SnapshotVersionMax, 70, 3, raft.Configuration{}, 1, transport); !errors.Is(err, errFull) {
		t.Fatal(err)
	}
	if left, _ := filepath.Glob(filepath.Join(store.dir, "*")); len(left) != 1 || left[0] != other.dir {
		t.Errorf("the store contains %q", left)
	}
	testenv.Must(t, other.Cancel())
}

func TestFullDiskIsNotDamage(t *testing.T) {
	if err := wrapDamage(fmt.Errorf("file sync error: %s", syscall.ENOSPC.Error())); errors.Is(err, ErrDamaged) {
		t.Error(err)
	}
}
