package hraft

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/raft"
)

// createSink begins a snapshot on a new disk.
func createSink(t *testing.T) (*Disk, *syncingSink) {
	t.Helper()
	disk, err := OpenDisk(t.TempDir(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := disk.Close(); err != nil {
			t.Error(err)
		}
	})
	_, transport := raft.NewInmemTransport("")
	sink, err := disk.SnapshotStore.Create(raft.SnapshotVersionMax, 7, 3, raft.Configuration{}, 1, transport)
	if err != nil {
		t.Fatal(err)
	}
	steady, ok := sink.(*syncingSink)
	if !ok {
		t.Fatalf("the sink is a %T", sink)
	}
	return disk, steady
}

// A snapshot that was synced while it was written has the right content.
func TestSyncingSink(t *testing.T) {
	disk, sink := createSink(t)
	want := make([]byte, 5*syncBytes/2)
	_, _ = rand.Read(want) // rand.Read never fails
	if _, err := io.CopyBuffer(struct{ io.Writer }{sink}, struct{ io.Reader }{bytes.NewReader(want)}, make([]byte, 1000)); err != nil {
		t.Fatal(err)
	}
	for range 2 { // raft may call it twice
		if err := sink.Close(); err != nil {
			t.Fatal(err)
		}
	}
	_, source, err := disk.SnapshotStore.Open(sink.ID())
	if err != nil {
		t.Fatal(err)
	}
	defer source.Close()
	if got, err := io.ReadAll(source); err != nil || !bytes.Equal(got, want) {
		t.Errorf("the snapshot has %d bytes, want %d: %v", len(got), len(want), err)
	}
}

// The sink syncs after every syncBytes, and returns an error of the sync.
func TestSyncingSinkSyncs(t *testing.T) {
	_, sink := createSink(t)
	if err := sink.file.Close(); err != nil {
		t.Fatal(err)
	}
	half := make([]byte, syncBytes/2)
	for i := range 4 {
		if _, err := sink.Write(half); (err != nil) != (i%2 == 1) {
			t.Errorf("write %d: %v", i, err)
		}
	}
	if err := sink.Cancel(); err != nil {
		t.Error(err)
	}
	if err := sink.Cancel(); err != nil {
		t.Error(err)
	}
}

// A failingSink is a sink of raft that cannot finish, as on a full disk.
type failingSink struct{ raft.SnapshotSink }

var errFull = errors.New("no space left on device")

func (failingSink) Close() error  { return errFull }
func (failingSink) Cancel() error { return errFull }

// A snapshot that cannot be finished leaves no files behind.
func TestFailedSinkIsRemoved(t *testing.T) {
	for name, end := range map[string]func(*syncingSink) error{
		"close": (*syncingSink).Close, "cancel": (*syncingSink).Cancel,
	} {
		t.Run(name, func(t *testing.T) {
			_, sink := createSink(t)
			sink.SnapshotSink = failingSink{sink.SnapshotSink}
			if err := end(sink); !errors.Is(err, errFull) {
				t.Error(err)
			}
			if _, err := os.Stat(sink.dir); !errors.Is(err, fs.ErrNotExist) {
				t.Errorf("the directory of the snapshot still exists: %v", err)
			}
		})
	}
}

// OpenDisk removes the unfinished snapshot of a killed process, and keeps the finished one.
func TestOpenDiskRemovesUnfinishedSnapshots(t *testing.T) {
	dir := t.TempDir()
	disk, err := OpenDisk(dir, nil)
	if err != nil {
		t.Fatal(err)
	}
	_, transport := raft.NewInmemTransport("")
	for index := range uint64(2) {
		sink, err := disk.SnapshotStore.Create(raft.SnapshotVersionMax, 1+index, 3, raft.Configuration{}, 1, transport)
		if err != nil {
			t.Fatal(err)
		}
		if index == 0 {
			err = sink.Close()
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := disk.Close(); err != nil {
		t.Fatal(err)
	}
	if disk, err = OpenDisk(dir, nil); err != nil {
		t.Fatal(err)
	}
	defer disk.Close()
	left, err := os.ReadDir(filepath.Join(dir, "snapshots"))
	if err != nil || len(left) != 1 || strings.HasSuffix(left[0].Name(), unfinishedSuffix) {
		t.Errorf("the snapshots are %v, %v; want only the finished one", left, err)
	}
}

// The disk never has more than two snapshots, including the one that is being written.
func TestOlderSnapshotMakesRoom(t *testing.T) {
	disk, first := createSink(t)
	_, transport := raft.NewInmemTransport("")
	var sink raft.SnapshotSink = first
	for index := uint64(8); index <= 9; index++ {
		err := sink.Close()
		if err == nil {
			sink, err = disk.SnapshotStore.Create(raft.SnapshotVersionMax, index, 3, raft.Configuration{}, 1, transport)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if metas, err := disk.SnapshotStore.List(); err != nil || len(metas) != 1 || metas[0].Index != 8 {
		t.Errorf("got snapshots %v, %v, want only that at entry 8", metas, err)
	}
	if err := sink.Cancel(); err != nil {
		t.Error(err)
	}
}
