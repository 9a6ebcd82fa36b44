package node

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/internal/server"
	"coordd.dev/raftstore"
)

// The engines write to open files, and these writes still succeed after the files were deleted. Without the check in
// this file, a node would keep confirming writes that its next restart loses.

const (
	dataCheckInterval = time.Second // the check polls, so it adds nothing to a commit

	// lastTransferTimeout limits the attempt of a leader without data to hand over its leadership.
	lastTransferTimeout = time.Second
)

// A dataWatch notices if the data directory, or an essential part of it, is deleted or replaced.
type dataWatch struct {
	pinned     []*os.File // must stay the same files; they are kept open, so that their inode numbers are not reused
	required   []string   // must exist, but are replaced in normal operation
	series     []*series
	stopEngine func() error
}

// A series is a directory whose files come and go, such as the segments of a log. Once it has had one, it always does.
type series struct {
	dir, pattern string
	begun        atomic.Bool
}

// openDataWatch starts to track the files of the running engine. Nodes of an external etcd have none.
func (n *Node) openDataWatch(stopEngine func() error) (*dataWatch, error) {
	w := &dataWatch{stopEngine: stopEngine}
	if n.cfg.usesExternalEtcd() {
		return w, nil
	}
	dir, logDir := n.identity.RaftDir(), "wal"
	pinned := []string{".", logDir, "wal/wal-meta.db", "written"}
	w.required = []string{n.identity.RecordFile()}
	w.series = []*series{{dir: filepath.Join(dir, "snapshots"), pattern: "*-*[0-9]"}}
	if n.cfg.Engine == EngineEtcd {
		dir, logDir = n.identity.EtcdDir(), "member/wal"
		pinned, w.series = []string{".", logDir}, nil
		w.required = append(w.required, filepath.Join(dir, "member/snap/db"))
	}
	w.series = append(w.series, &series{dir: filepath.Join(dir, logDir), pattern: "*.wal"})
	for _, name := range pinned {
		f, err := os.Open(filepath.Join(dir, name))
		if errors.Is(err, fs.ErrNotExist) {
			continue // Ports.OpenDisk may keep the data elsewhere
		}
		if err != nil {
			w.close()
			return nil, fmt.Errorf("watch data directory: %w", err)
		}
		w.pinned = append(w.pinned, f)
	}
	_ = w.check() // notes which series have begun; run reports any error
	return w, nil
}

func (w *dataWatch) close() {
	for _, f := range w.pinned {
		_ = f.Close() // nothing was written
	}
}

// run returns an error as soon as the data is gone, and nil when ctx is cancelled.
func (w *dataWatch) run(ctx context.Context) error {
	for sleep.For(ctx, dataCheckInterval) {
		if err := w.check(); err != nil {
			return err
		}
	}
	return nil
}

// check returns an error that wraps server.ErrDataGone if a file is known to be missing or replaced. It ignores files
// that it cannot examine.
func (w *dataWatch) check() error {
	isMissing := func(err error) bool { return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR) }
	for _, f := range w.pinned {
		now, err := os.Stat(f.Name())
		if isMissing(err) {
			return fmt.Errorf("%w: %s has disappeared", server.ErrDataGone, f.Name())
		}
		if own, ownErr := f.Stat(); err == nil && ownErr == nil && !os.SameFile(own, now) {
			return fmt.Errorf("%w: %s is not the one that this node opened", server.ErrDataGone, f.Name())
		}
	}
	for _, path := range w.required {
		if _, err := os.Stat(path); isMissing(err) {
			return fmt.Errorf("%w: %s has disappeared", server.ErrDataGone, path)
		}
	}
	for _, s := range w.series {
		entries, err := os.ReadDir(s.dir)
		matches := func(e fs.DirEntry) bool { ok, _ := filepath.Match(s.pattern, e.Name()); return ok }
		if slices.ContainsFunc(entries, matches) {
			s.begun.Store(true)
		} else if s.begun.Load() && (err == nil || isMissing(err)) {
			return fmt.Errorf("%w: the files in %s have disappeared", server.ErrDataGone, s.dir)
		}
	}
	return nil
}

// outliveData keeps a failed node running if its data is gone, because its memory may hold the last copy of the state.
// It stops the engine, so that the node neither votes nor confirms writes, and returns when ctx is cancelled. The
// failure need not come from the dataWatch: a write may have failed first. If the data is still there, outliveData
// returns failure at once.
func (n *Node) outliveData(ctx context.Context, engine raftstore.Engine, failure error) error {
	gone := failure
	if !errors.Is(gone, server.ErrDataGone) {
		if gone = n.data.check(); gone == nil {
			return failure
		}
	}
	why := fmt.Errorf("%w. Unless the other nodes have a quorum, do not stop this one before you have saved its state with coordctl snapshot save; "+
		`see "A deleted data directory" in docs/recovery.md`, gone)
	n.health.setEngine(why)
	n.blocked.set(why)
	if state, _ := engine.State(); state.Leader && len(engine.Members()) > 1 {
		transfer, cancel := context.WithTimeout(ctx, lastTransferTimeout)
		_ = engine.Transfer(transfer, "") // if it fails, the others elect a leader
		cancel()
	}
	_ = n.data.stopEngine() // the errors concern files that are gone
	for {
		n.logger.Error("not ready", "why", why)
		if !sleep.For(ctx, repeatAfter) {
			return gone
		}
	}
}
