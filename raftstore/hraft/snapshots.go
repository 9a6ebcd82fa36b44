package hraft

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/platform/durable"
	"coordd.dev/internal/platform/failpoint"
)

// A positionedStore is a snapshot store that exposes only the newest snapshot. The readers that it
// returns carry the snapshot's log position, because raft passes only the reader to the FSM.
type positionedStore struct {
	raft.SnapshotStore
	onUnreadable func(error) // called with the error if a snapshot cannot be opened
}

// List implements [raft.SnapshotStore]. It returns only the newest snapshot, so that raft cannot fall
// back to an older one if the newest is corrupt. Falling back is unsafe, because the entries after the
// older snapshot might already have been deleted. The node could then vote as if it had never
// acknowledged those entries.
func (s positionedStore) List() ([]*raft.SnapshotMeta, error) {
	metas, err := s.SnapshotStore.List()
	if err != nil {
		return nil, err // raft adds the context
	}
	return metas[:min(1, len(metas))], nil
}

// Open implements [raft.SnapshotStore].
func (s positionedStore) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, source, err := s.SnapshotStore.Open(id)
	if err != nil {
		err = fmt.Errorf("open snapshot %s: %w", id, wrapDamage(err))
		s.onUnreadable(err)
		return nil, nil, err
	}
	return meta, positionedReader{source, position{meta.Index, meta.Term}}, nil
}

type positionedReader struct {
	io.ReadCloser
	at position
}

// positionOf finds the positionedReader inside the reader that raft passes to the FSM.
func positionOf(source io.ReadCloser) position {
	for {
		switch r := source.(type) {
		case positionedReader:
			return r.at
		case raft.ReadCloserWrapper:
			source = r.WrappedReadCloser()
		default:
			return position{}
		}
	}
}

// newestPosition returns the position of the newest snapshot's last entry.
func newestPosition(snapshots raft.SnapshotStore) (position, error) {
	metas, err := snapshots.List()
	if err != nil || len(metas) == 0 {
		return position{}, err
	}
	return position{metas[0].Index, metas[0].Term}, nil
}

// deleteStaleLog deletes a log that is inconsistent with the newest snapshot. Such a log remains if the process
// exited after installing a leader's snapshot, but before raft deleted the old log. If the stale log ends before the
// snapshot, raft cannot append to it. If the stale log reaches the snapshot's index, its entry at that index has the
// wrong term, and raft would send that entry to other nodes.
func deleteStaleLog(log raft.LogStore, snapshots raft.SnapshotStore) error {
	at, err := newestPosition(snapshots)
	if err != nil {
		return fmt.Errorf("list snapshots: %w", err)
	}
	first, err := log.FirstIndex()
	if err != nil {
		return fmt.Errorf("read first index of log: %w", err)
	}
	last, err := log.LastIndex()
	if err != nil {
		return fmt.Errorf("read last index of log: %w", err)
	}
	if last == 0 || at.index < first {
		return nil
	}
	if at.index <= last {
		var l raft.Log
		if err := log.GetLog(at.index, &l); err != nil {
			return fmt.Errorf("read log entry %d: %w", at.index, err)
		}
		if l.Term == at.term {
			return nil
		}
	}
	if err := log.DeleteRange(first, last); err != nil {
		return fmt.Errorf("delete log entries %d to %d before the snapshot at entry %d: %w", first, last, at.index, err)
	}
	return nil
}

// The libraries create files that all users can read. This package restricts them to the owner.
const (
	dirMode  = 0o700
	fileMode = 0o600
)

// A snapshotFileStore wraps raft's file-based snapshot store. It restricts access to the files and
// syncs them.
type snapshotFileStore struct {
	raft.SnapshotStore
	dir  string
	free func() int64 // see freeSpace
}

// List implements [raft.SnapshotStore]. It replaces raft's method, which skips a snapshot that it cannot
// read, so that an unreadable snapshot would look like a lost one.
func (s snapshotFileStore) List() ([]*raft.SnapshotMeta, error) { return listSnapshots(s.dir) }

// listSnapshots returns the metadata of the complete snapshots in dir, newest first. It skips a snapshot
// whose metadata is missing or corrupt; diskLog.verify notices if the node needs it.
func listSnapshots(dir string) ([]*raft.SnapshotMeta, error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, err
	}
	var metas []*raft.SnapshotMeta
	for _, e := range entries {
		if !e.IsDir() || strings.HasSuffix(e.Name(), unfinishedSuffix) {
			continue
		}
		b, err := os.ReadFile(filepath.Join(dir, e.Name(), "meta.json"))
		if isSystemError(err) {
			return nil, err
		}
		if meta := new(raft.SnapshotMeta); json.Unmarshal(b, meta) == nil && meta.ID == e.Name() {
			metas = append(metas, meta)
		}
	}
	slices.SortFunc(metas, func(a, b *raft.SnapshotMeta) int {
		return cmp.Or(cmp.Compare(b.Term, a.Term), cmp.Compare(b.Index, a.Index), cmp.Compare(b.ID, a.ID))
	})
	return metas, nil
}

// snapshotReserve is the disk space that a snapshot leaves free, so that it does not cause a log write
// to fail.
const snapshotReserve = 4 << 20

// MakeRoom implements [BoundedStore].
func (s snapshotFileStore) MakeRoom(size int64) (missing int64) {
	return s.reclaim(size + snapshotReserve)
}

// reclaim deletes the older snapshot if fewer than size bytes are free, and returns how many more
// bytes are still needed.
func (s snapshotFileStore) reclaim(size int64) (missing int64) {
	if s.free() >= size {
		return 0
	}
	_ = s.removeOlder() // Create reports the error
	return max(0, size-s.free())
}

// Create implements [raft.SnapshotStore]. A snapshot is a directory with two files. The directory has
// a temporary name until the snapshot is complete.
func (s snapshotFileStore) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration,
	configurationIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	if err := s.removeOlder(); err != nil {
		return nil, fmt.Errorf("remove older snapshot: %w", err)
	}
	sink, err := s.SnapshotStore.Create(version, index, term, configuration, configurationIndex, trans)
	if err != nil {
		// raft leaves the temporary directory behind, so remove it. Remove only the directories for this term and
		// index, because a snapshot at another position may be in progress.
		return nil, errors.Join(err, removeUnfinished(s.dir, fmt.Sprintf("%d-%d-", term, index)))
	}
	dir := filepath.Join(s.dir, sink.ID()+unfinishedSuffix)
	for _, file := range []struct {
		name string
		mode os.FileMode
	}{{".", dirMode}, {"meta.json", fileMode}, {"state.bin", fileMode}} {
		if err := os.Chmod(filepath.Join(dir, file.name), file.mode); err != nil {
			_ = sink.Cancel()
			return nil, fmt.Errorf("create snapshot: %w", err)
		}
	}
	// raft syncs the snapshot's two files and the store's directory, but not the snapshot's own directory. Sync that
	// directory here, because raft deletes the log up to the snapshot once the snapshot is complete.
	if err := durable.SyncDir(dir); err != nil {
		_ = sink.Cancel()
		return nil, fmt.Errorf("create snapshot: %w", err)
	}
	f, err := os.OpenFile(filepath.Join(dir, "state.bin"), os.O_WRONLY, fileMode)
	if err != nil {
		_ = sink.Cancel()
		return nil, fmt.Errorf("create snapshot: %w", err)
	}
	return &syncingSink{SnapshotSink: sink, dir: dir, file: f, free: s.free}, nil
}

// removeOlder deletes all snapshots except the newest. raft would delete them only after the next one
// is complete, which requires space for an extra snapshot.
func (s snapshotFileStore) removeOlder() error {
	metas, err := s.List()
	if err != nil || len(metas) < 2 {
		return err
	}
	if err := durable.SyncDir(s.dir); err != nil { // a crash may have left the newest snapshot's directory entry unsynced
		return err
	}
	for _, meta := range metas[1:] {
		if err := os.RemoveAll(filepath.Join(s.dir, meta.ID)); err != nil {
			return err
		}
	}
	return nil
}

// unfinishedSuffix is the name suffix of incomplete snapshots.
const unfinishedSuffix = ".tmp"

// removeUnfinished deletes the incomplete snapshots whose names begin with prefix. raft never deletes
// them, and each may be as large as the whole state.
func removeUnfinished(dir, prefix string) error {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return fmt.Errorf("remove unfinished snapshots: %w", err)
	}
	for _, e := range entries {
		if !strings.HasSuffix(e.Name(), unfinishedSuffix) || !strings.HasPrefix(e.Name(), prefix) {
			continue
		}
		if err := os.RemoveAll(filepath.Join(dir, e.Name())); err != nil {
			return fmt.Errorf("remove unfinished snapshot: %w", err)
		}
	}
	return nil
}

// syncBytes is the number of snapshot bytes written between syncs.
const syncBytes = 1 << 20

// A syncingSink syncs a snapshot periodically while it is being written. A single sync at the end of
// a large snapshot would block log syncs on the same file system until the whole snapshot was on
// disk. No entry could be committed during that time.
type syncingSink struct {
	raft.SnapshotSink
	dir      string   // the snapshot's temporary directory, which Close renames
	file     *os.File // a second handle to the sink's file
	unsynced int      // bytes since the last sync
	free     func() int64
}

// Write implements [raft.SnapshotSink].
func (s *syncingSink) Write(b []byte) (int, error) {
	n, err := s.SnapshotSink.Write(b)
	if err != nil {
		return n, err // raft adds the context
	}
	if s.unsynced += n; s.unsynced >= syncBytes {
		s.unsynced = 0
		if err := s.file.Sync(); err != nil {
			return n, fmt.Errorf("sync snapshot: %w", err)
		}
		if s.free() < snapshotReserve {
			return n, ErrDiskFull
		}
	}
	runtime.Gosched()
	return n, nil
}

// Close implements [raft.SnapshotSink].
func (s *syncingSink) Close() error {
	defer s.file.Close() // fails harmlessly if raft calls both Close and Cancel
	failpoint.Here(failpoint.SnapshotWritten)
	err := s.removeOnError(s.SnapshotSink.Close())
	failpoint.Here(failpoint.SnapshotNamed)
	return err
}

// Cancel implements [raft.SnapshotSink].
func (s *syncingSink) Cancel() error {
	defer s.file.Close()
	return s.removeOnError(s.SnapshotSink.Cancel())
}

// removeOnError deletes the files that raft's sink leaves behind after an error. They may be what is
// filling the disk.
func (s *syncingSink) removeOnError(err error) error {
	if err == nil {
		return nil
	}
	if _, named := os.Stat(strings.TrimSuffix(s.dir, unfinishedSuffix)); errors.Is(named, fs.ErrNotExist) {
		_ = s.file.Truncate(0) // raft still has the file open, so deleting it alone would not free its space
	}
	return errors.Join(err, os.RemoveAll(s.dir))
}
