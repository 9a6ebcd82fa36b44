package etcd

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"path/filepath"
	"slices"

	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3"
	"go.uber.org/zap"

	"coordd.dev/internal/durable"
)

// This file puts a member's data in order before etcd reads them (invariant 4). etcd has two gaps
// there: it takes all that it can read for synced, and it does not sync all directories.

const (
	blockSize = 1 << 20 // of reads and writes

	// metaPagesSize is the size of the two pages at the start of a database that describe its
	// content. A page has at most 64 KiB.
	metaPagesSize = 128 << 10
)

// rewriteUnsynced writes the data again that may be only in the kernel's memory, and syncs them.
// That is so if the previous process was killed, or if a sync failed: after a failed sync the
// kernel takes the data for written. Without this, a member could continue from entries that the
// next power failure takes away.
//
// Two parts of the data can be concerned. One is the last file of the log, because a failed sync
// ends the member. The other is the meta pages of the database, which are written last and in a
// sync of their own.
func rewriteUnsynced(dir string) error {
	logs, err := filepath.Glob(filepath.Join(datadir.ToWALDir(dir), "*.wal"))
	if err != nil {
		return fmt.Errorf("find log: %w", err)
	}
	if len(logs) > 0 {
		err = rewriteFile(slices.Max(logs), math.MaxInt64)
	}
	if err := errors.Join(err, rewriteFile(datadir.ToBackendFileName(dir), metaPagesSize)); err != nil {
		return fmt.Errorf("rewrite data that may not be on disk: %w", err)
	}
	return nil
}

// rewriteFile writes the first limit bytes of a file to the same place again and syncs the file, if
// it exists. It leaves out blocks of zeros, so that a sparse file stays sparse.
func rewriteFile(path string, limit int64) (err error) {
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, file.Close()) }()
	block, zeros := make([]byte, blockSize), make([]byte, blockSize)
	for offset := int64(0); offset < limit; offset += blockSize {
		n, readErr := file.ReadAt(block[:min(blockSize, limit-offset)], offset)
		if readErr != nil && !errors.Is(readErr, io.EOF) {
			return readErr
		}
		if !bytes.Equal(block[:n], zeros[:n]) {
			if _, err := file.WriteAt(block[:n], offset); err != nil {
				return err
			}
		}
		if readErr != nil {
			break
		}
	}
	return file.Sync()
}

// installDatabase repeats the installation of a database that this member got from the leader. It
// does so if that database still lies beside the old one and has everything that the log does not
// have.
//
// etcd renames the new database over the old one without syncing the directory. While it closes the
// old one, it also writes the index of the new one into it. After a power failure the old database
// may be there again, with that index. etcd would take it for the newer one, and this member's
// state would lack entries that all others have.
func installDatabase(dir string, logger *zap.Logger) error {
	received, err := filepath.Glob(filepath.Join(datadir.ToSnapDir(dir), "*.snap.db"))
	if err != nil || len(received) == 0 || !wal.Exist(datadir.ToWALDir(dir)) {
		return err
	}
	snapshots, err := wal.ValidSnapshotEntries(logger, datadir.ToWALDir(dir))
	if err != nil {
		return fmt.Errorf("read log snapshots: %w", err)
	}
	// A database whose snapshot is not in the log was received but never installed.
	for _, s := range slices.Backward(snapshots) {
		database := filepath.Join(datadir.ToSnapDir(dir), fmt.Sprintf("%016x.snap.db", s.GetIndex()))
		if !slices.Contains(received, database) {
			continue
		}
		applied, err := appliedIndex(database, logger)
		if err != nil {
			return err
		}
		if newest := snapshots[len(snapshots)-1]; applied < newest.GetIndex() { // the log is read from there on
			continue // an older database that was received once more
		}
		if err := os.Rename(database, datadir.ToBackendFileName(dir)); err != nil {
			return err
		}
		return durable.SyncDir(datadir.ToSnapDir(dir))
	}
	return nil
}

// appliedIndex returns the index of the last log entry that is in a database.
func appliedIndex(database string, logger *zap.Logger) (uint64, error) {
	b := backend.NewDefaultBackend(logger, database)
	applied, _ := schema.ReadConsistentIndex(b.ReadTx())
	if err := b.Close(); err != nil {
		return 0, fmt.Errorf("close database: %w", err)
	}
	return applied, nil
}

// syncDirs syncs the directory and all directories below it. etcd syncs the content of its files
// but not all directories that it creates, so that a power failure could remove a new member's
// files altogether.
func syncDirs(dir string) error {
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || !e.IsDir() {
			return err
		}
		return durable.SyncDir(path)
	})
	if err := errors.Join(err, durable.SyncDir(filepath.Dir(dir))); err != nil {
		return fmt.Errorf("sync directories: %w", err)
	}
	return nil
}

// commitLog marks all entries of the log as committed, for StartNewCluster. etcd itself would drop
// the entries of which this member has not heard yet that they are.
func commitLog(dir string, logger *zap.Logger) error {
	walDir := datadir.ToWALDir(dir)
	snapshots, err := wal.ValidSnapshotEntries(logger, walDir)
	if err != nil {
		return fmt.Errorf("read log snapshots: %w", err)
	}
	from := new(walpb.Snapshot)
	if len(snapshots) > 0 {
		from = snapshots[len(snapshots)-1]
	}
	for repaired := false; ; repaired = true {
		err := commitLogFrom(walDir, from, logger)
		if !errors.Is(err, io.ErrUnexpectedEOF) || repaired || !wal.Repair(logger, walDir) {
			return err
		}
	}
}

func commitLogFrom(walDir string, from *walpb.Snapshot, logger *zap.Logger) (err error) {
	w, err := wal.Open(logger, walDir, from)
	if err != nil {
		return fmt.Errorf("open log: %w", err)
	}
	defer func() { err = errors.Join(err, w.Close()) }()
	_, state, entries, err := w.ReadAll()
	if err != nil {
		return fmt.Errorf("read log: %w", err)
	}
	if len(entries) == 0 {
		return nil
	}
	last := entries[len(entries)-1].GetIndex()
	state.Commit = &last
	if err := w.Save(state, nil); err != nil {
		return fmt.Errorf("commit log: %w", err)
	}
	return nil
}

// Unstarted reports whether dir belongs to a member that crashed during its first start, before it stored any
// Raft state. It returns false for a damaged log, which Start reports.
func Unstarted(dir string) bool {
	state, err := wal.Verify(zap.NewNop(), datadir.ToWALDir(dir), new(walpb.Snapshot))
	return err == nil && raft.IsEmptyHardState(state)
}

// DiscardUnstarted deletes the data of an [Unstarted] member. etcd creates its log before it writes the first
// configuration, and would restart with no members. Such a member has neither voted nor acknowledged an entry,
// so it can safely start over.
func DiscardUnstarted(dir string) error {
	if !Unstarted(dir) {
		return nil
	}
	for _, part := range []string{datadir.ToSnapDir(dir), datadir.ToWALDir(dir)} { // the log last, in case of another crash
		if err := os.RemoveAll(part); err != nil {
			return fmt.Errorf("discard an incomplete etcd member: %w", err)
		}
	}
	return nil
}
