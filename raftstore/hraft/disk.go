//go:build !windows

package hraft

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"runtime/debug"
	"sync/atomic"
	"syscall"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"

	"coordd.dev/internal/platform/durable"
)

// keptSnapshots is the number of snapshots on disk. A node starts only from the newest one. The
// previous one is kept for manual recovery in case the newest is corrupt. It is deleted when the next
// snapshot begins, or when the disk is full.
const keptSnapshots = 2

// A Disk holds a node's persistent Raft state in a directory. It uses raft-wal for the log store and
// stable store, and plain files for snapshots.
type Disk struct {
	LogStore      raft.LogStore
	StableStore   raft.StableStore
	SnapshotStore raft.SnapshotStore

	dir     string
	wal     *wal.WAL
	endMark *endMark
	lock    *os.File
}

// OpenDisk opens the stores in dir, creating the directory if necessary. The log is stored in wal/ and
// snapshots in snapshots/. A file named "written" records the position of the last log entry. The
// logger may be nil.
//
// OpenDisk fails immediately if another process has the directory open. It returns [ErrDamaged] if
// data is missing or corrupt, but not if a file is unreadable. If any data requires a newer version of
// coordd, OpenDisk leaves the directory unchanged and returns an error wrapping [raftstore.ErrNewerFormat].
func OpenDisk(dir string, logger *slog.Logger) (*Disk, error) {
	return openDisk(dir, logger, func() int64 { return freeSpace(dir) })
}

func openDisk(dir string, logger *slog.Logger, free func() int64) (_ *Disk, err error) {
	if logger == nil {
		logger = slog.New(slog.DiscardHandler)
	}
	if err := checkFormats(dir); err != nil {
		return nil, fmt.Errorf("open disk: %w", err)
	}
	d := &Disk{dir: dir}
	walDir, snapDir := filepath.Join(dir, "wal"), filepath.Join(dir, "snapshots")
	for _, dir := range []string{walDir, snapDir} {
		if err := os.MkdirAll(dir, dirMode); err != nil {
			return nil, fmt.Errorf("open disk: %w", err)
		}
	}
	// Sync the directory entries of the new directories. The log's files are created and synced by the
	// first write.
	for _, dir := range []string{dir, filepath.Dir(filepath.Clean(dir))} {
		if err := durable.SyncDir(dir); err != nil {
			return nil, fmt.Errorf("open disk: %w", err)
		}
	}
	if d.lock, err = lockFile(filepath.Join(dir, "lock")); err != nil {
		return nil, fmt.Errorf("open disk: %w", err)
	}
	if err := removeUnfinished(snapDir, ""); err != nil {
		return nil, errors.Join(fmt.Errorf("open disk: %w", err), d.Close())
	}
	files, err := raft.NewFileSnapshotStoreWithLogger(dir, keptSnapshots, newHCLog(logger))
	if err != nil {
		return nil, errors.Join(fmt.Errorf("open snapshots: %w", err), d.Close())
	}
	snapshots := snapshotFileStore{files, snapDir, free}
	d.SnapshotStore = snapshots
	if err := d.openLog(dir, walDir, snapshots, logger); err != nil {
		return nil, errors.Join(fmt.Errorf("open log: %w", confirmDamage(dir, err)), d.Close())
	}
	return d, nil
}

// NewDisk returns a Disk backed by the given stores, such as the in-memory stores from package
// hrafttest. Like [OpenDisk], it wraps the stable store so that votes are written atomically.
func NewDisk(log raft.LogStore, stable raft.StableStore, snapshots raft.SnapshotStore) (*Disk, error) {
	votes, err := openVoteStore(stable, false)
	if err != nil {
		return nil, fmt.Errorf("open disk: %w", err)
	}
	return &Disk{LogStore: log, StableStore: votes, SnapshotStore: snapshots}, nil
}

// openLog opens the log and verifies it.
func (d *Disk) openLog(dir, walDir string, snapshots snapshotFileStore, logger *slog.Logger) error {
	snapshot, err := newestPosition(snapshots)
	if err != nil {
		return err
	}
	meta := filepath.Join(walDir, metadb.FileName)
	_, err = os.Stat(meta)
	if isSystemError(err) {
		return err
	}
	none := err != nil
	if d.endMark, err = openEndMark(filepath.Join(dir, "written"), none && snapshot.index == 0); err != nil {
		return err
	}
	if none && d.endMark.last.index > 0 { // raft-wal would create a new log and delete the remaining files
		return fmt.Errorf("%w: %s is missing", ErrDamaged, meta)
	}
	createFailure, preallocated := newFailure(), new(atomic.Int64)
	known := d.endMark.last.index
	if known <= snapshot.index {
		known = 0 // the log may be empty, because the snapshot may have replaced it
	}
	// Keep a reference to the database in order to close it. After an error, wal.Open leaves it open and locked.
	var db metadb.BoltMetaDB
	err = wrapLogDamage(recoverDamage(func() (err error) {
		d.wal, err = wal.Open(walDir,
			wal.WithMetaStore(&db),
			wal.WithLogger(newHCLog(logger)),
			wal.WithSegmentFiler(segment.NewFiler(walDir, segmentFS{walfs.New(), createFailure, known, snapshots.free, preallocated})))
		return err
	}))
	if err != nil {
		return errors.Join(err, db.Close())
	}
	if err := os.Chmod(meta, fileMode); err != nil {
		return err
	}
	// raft-wal syncs a new file's directory entry only after the first write to the file. If the process
	// was killed before then, the entry is not synced, but raft-wal continues to use the file.
	if err := durable.SyncDir(walDir); err != nil {
		return err
	}
	log := &diskLog{WAL: d.wal, endMark: d.endMark, snapshots: snapshots, createFailure: createFailure, preallocated: preallocated}
	if err := log.verify(); err != nil {
		return err
	}
	d.LogStore = log
	d.StableStore, err = openVoteStore(d.wal, d.endMark.last.index > 0)
	return err
}

// LastIndex returns the last index in the log or in the latest snapshot, whichever is greater.
func (d *Disk) LastIndex() (uint64, error) {
	last, err := d.LogStore.LastIndex()
	if err != nil {
		return 0, fmt.Errorf("find the log's end: %w", err)
	}
	snapshot, err := newestPosition(d.SnapshotStore)
	if err != nil {
		return 0, fmt.Errorf("find the log's end: %w", err)
	}
	return max(last, snapshot.index), nil
}

// Size returns the total size in bytes of the files in the directory.
func (d *Disk) Size() int64 {
	var size int64
	_ = filepath.WalkDir(d.dir, func(_ string, e fs.DirEntry, err error) error {
		if err != nil {
			return nil // the file was deleted concurrently
		}
		if info, err := e.Info(); err == nil && info.Mode().IsRegular() {
			size += info.Size()
		}
		return nil
	})
	return size
}

// Close closes the Disk's files. There is nothing to flush, because all data has already been synced.
// Close the Engine before closing its Disk.
func (d *Disk) Close() error {
	var errs []error
	if d.wal != nil {
		errs = append(errs, d.wal.Close())
	}
	if d.endMark != nil {
		errs = append(errs, d.endMark.close())
	}
	if d.lock != nil {
		errs = append(errs, d.lock.Close())
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("close disk: %w", err)
	}
	return nil
}

// lockFile locks the directory, because two processes that share it would corrupt the data. Without
// this lock, raft-wal would silently block until the other process exits.
func lockFile(name string) (*os.File, error) {
	f, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, fileMode)
	if err != nil {
		return nil, err
	}
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("%s: another process has this directory open: %w", name, err)
	}
	return f, nil
}

// wrapLogDamage is like wrapDamage, but for raft-wal errors. It does not treat a closed log as corrupt.
func wrapLogDamage(err error) error {
	if errors.Is(err, wal.ErrClosed) {
		return err
	}
	return wrapDamage(err)
}

// recoverDamage calls the given function and converts a panic to ErrDamaged. Corrupt data can make the libraries read
// past the end of a buffer or a memory-mapped file.
func recoverDamage(do func() error) (err error) {
	faults := debug.SetPanicOnFault(true) // affects only this goroutine
	defer func() {
		debug.SetPanicOnFault(faults)
		if r := recover(); r != nil {
			err = fmt.Errorf("%w: %v", ErrDamaged, r)
		}
	}()
	return do()
}
