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
	"strings"

	"go.etcd.io/etcd/server/v3/storage/backend"
	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/schema"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/server/v3/storage/wal/walpb"
	"go.etcd.io/raft/v3"
	"go.uber.org/zap"

	"coordd.dev/internal/platform/durable"
)

// This file prepares a member's data before etcd reads it (invariant 4). It works around two problems: etcd
// assumes that any readable data has been synced, and it does not sync all directories.

const (
	blockSize = 1 << 20 // size of each read and write

	// metaPagesSize covers the two meta pages at the start of a database. A page is at most 64 KiB.
	metaPagesSize = 128 << 10
)

// filesIn returns the paths of the files in dir whose names have the given suffix. A missing directory has none. Unlike
// filepath.Glob, it reports other errors.
func filesIn(dir, suffix string) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, e := range entries {
		if strings.HasSuffix(e.Name(), suffix) {
			paths = append(paths, filepath.Join(dir, e.Name()))
		}
	}
	return paths, nil
}

// rewriteUnsynced rewrites and syncs the data that may exist only in the kernel's page cache. Such data remains if the
// previous process was killed. It also remains after a failed sync, because the kernel then marks the unwritten pages
// as clean. Without this step, a member could rely on entries that the next power failure would lose.
//
// Two parts of the data can be affected. One is the last WAL file; earlier files are safe because a failed sync stops
// the member. The other is the database's meta pages, which are written last and synced separately.
func rewriteUnsynced(dir string) error {
	logs, err := filesIn(datadir.ToWALDir(dir), ".wal")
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

// rewriteFile rewrites the first limit bytes of a file in place, and syncs the file. It skips blocks of zeros,
// so that a sparse file stays sparse. It does nothing if the file does not exist.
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

// installDatabase reinstalls a database that this member received from the leader. It does so if the received file
// still exists next to the old database, and contains all entries that precede the log.
//
// etcd renames the new database over the old one without syncing the directory. It also writes the new database's index
// into the old database when closing it. A power failure can therefore bring back the old database with the new index.
// etcd would mistake it for the new database, and this member's state would be missing entries that all other members
// have.
func installDatabase(dir string, logger *zap.Logger) error {
	received, err := filesIn(datadir.ToSnapDir(dir), ".snap.db")
	if err != nil || len(received) == 0 {
		return err
	}
	if hasData, err := HasData(dir); !hasData {
		return err
	}
	snapshots, err := wal.ValidSnapshotEntries(logger, datadir.ToWALDir(dir))
	if err != nil {
		return fmt.Errorf("read log snapshots: %w", err)
	}
	// Consider only databases whose snapshot is recorded in the log. Any others were received but never installed.
	for _, s := range slices.Backward(snapshots) {
		database := filepath.Join(datadir.ToSnapDir(dir), fmt.Sprintf("%016x.snap.db", s.GetIndex()))
		if !slices.Contains(received, database) {
			continue
		}
		applied, err := appliedIndex(database, logger)
		if err != nil {
			return err
		}
		if newest := snapshots[len(snapshots)-1]; applied < newest.GetIndex() { // the log is replayed from the newest snapshot
			continue // an outdated database that was received again
		}
		if err := os.Rename(database, datadir.ToBackendFileName(dir)); err != nil {
			return err
		}
		return durable.SyncDir(datadir.ToSnapDir(dir))
	}
	return nil
}

// appliedIndex returns the index of the last log entry that was applied to a database.
func appliedIndex(database string, logger *zap.Logger) (uint64, error) {
	b := backend.NewDefaultBackend(logger, database)
	applied, _ := schema.ReadConsistentIndex(b.ReadTx())
	if err := b.Close(); err != nil {
		return 0, fmt.Errorf("close database: %w", err)
	}
	return applied, nil
}

// syncDirs syncs dir, its subdirectories and its parent. etcd syncs the contents of its files, but not all the
// directories that it creates, so a power failure could otherwise lose a new member's files entirely.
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

// commitLog marks all entries in the log as committed, for StartNewCluster. Otherwise, etcd would drop the
// entries that this member does not yet know to be committed.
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
	for _, part := range []string{datadir.ToSnapDir(dir), datadir.ToWALDir(dir)} { // remove the log last, in case of another crash
		if err := os.RemoveAll(part); err != nil {
			return fmt.Errorf("discard an incomplete etcd member: %w", err)
		}
	}
	return nil
}
