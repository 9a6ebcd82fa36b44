package hraft

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/internal/platform/sleep"
	"coordd.dev/raftstore"
)

// This file keeps a node running while its disk is full. See "Full disks" in the package documentation.

const (
	// After a follower rejects a snapshot, it makes the leader wait at least minResendDelay before resending it. The
	// delay is longer for large snapshots, so that the wasted traffic stays below resendRate bytes per second.
	minResendDelay = time.Minute
	resendRate     = 1 << 20

	// A leader checks its disk space after every roomCheckBytes of log. If the disk is full, it tries to transfer
	// leadership at most once per handOverInterval.
	roomCheckBytes   = 64 << 10
	handOverInterval = 5 * time.Second

	// entryOverhead is the approximate space that the log uses for an entry in addition to its data.
	entryOverhead = 64
)

// ErrDiskFull means that a node lacks the space for entries or a snapshot from its leader.
var ErrDiskFull = errors.New("the disk is full")

// A BoundedStore is a log store or snapshot store that can tell in advance whether a write fits. The stores of
// [OpenDisk] implement it. Other stores are assumed to have room.
type BoundedStore interface {
	// MakeRoom returns how many more bytes must become free before size bytes can be stored, or 0 if they
	// fit. It may delete data that the node does not need.
	MakeRoom(size int64) (missing int64)
}

func makeRoom(store any, size int64) (missing int64) {
	if s, ok := store.(BoundedStore); ok {
		return s.MakeRoom(size)
	}
	return 0
}

// A spaceGate rejects a leader's requests if their data does not fit on this node's disk.
type spaceGate struct {
	log       raft.LogStore
	snapshots raft.SnapshotStore
	logger    *slog.Logger
	onReject  func()
	trouble   atomic.Pointer[error] // the last rejection; nil once a write has been admitted

	// These describe the last rejected snapshot. Only checkedTransport.run uses them.
	snapshotSize int64
	resendAt     time.Time
}

// admitEntries returns an error if the request must not be passed to raft for lack of space.
func (g *spaceGate) admitEntries(a *raft.AppendEntriesRequest, r *raft.Raft) error {
	switch last := r.LastIndex(); {
	case a.Term < r.CurrentTerm():
		return nil // raft rejects a request from an old term without writing
	case a.PrevLogEntry > last && len(a.Entries) == 0 && time.Now().Before(g.resendAt):
		// Rejecting this probe delays the next snapshot. The leader repeats the probe until it gets a response, and
		// only then resends the snapshot.
		return g.admit(g.snapshots, g.snapshotSize, "the leader's snapshot")
	case a.PrevLogEntry > last || len(a.Entries) == 0:
		return nil // raft writes nothing, and its response tells the leader whether to send a snapshot
	}
	var size int64
	for _, l := range a.Entries {
		size += int64(len(l.Data)) + entryOverhead
	}
	return g.admit(g.log, size, "new log entries")
}

// admitSnapshot returns an error if the snapshot must not be passed to raft for lack of space.
func (g *spaceGate) admitSnapshot(s *raft.InstallSnapshotRequest, r *raft.Raft) error {
	if s.Term < r.CurrentTerm() {
		return nil // raft rejects a request from an old term without writing
	}
	g.snapshotSize, g.resendAt = s.Size, time.Time{}
	err := g.admit(g.snapshots, s.Size, "the leader's snapshot")
	if err != nil {
		g.resendAt = time.Now().Add(max(minResendDelay, time.Duration(s.Size/resendRate)*time.Second))
	}
	return err
}

func (g *spaceGate) admit(store any, size int64, what string) error {
	missing := makeRoom(store, size)
	if missing == 0 {
		g.trouble.Store(nil)
		return nil
	}
	err := fmt.Errorf("%w, so this node cannot store %s: free up at least %d MiB on its disk, and it will continue automatically",
		ErrDiskFull, what, (missing+1<<20-1)>>20)
	if g.trouble.Swap(&err) == nil {
		g.logger.Warn("replication is paused", "why", err)
	}
	g.onReject()
	return err
}

// checkRoom wakes handOverWhenFull if the log has grown enough since the last check.
func (e *Engine) checkRoom(added int64) {
	if e.unchecked += added + entryOverhead; e.unchecked >= roomCheckBytes {
		e.unchecked = 0
		signal(e.roomUsed)
	}
}

// handOverWhenFull transfers leadership to another node before this node's log runs out of space.
func (e *Engine) handOverWhenFull(ctx context.Context) {
	for {
		select {
		case <-e.roomUsed:
		case <-ctx.Done():
			return
		}
		if e.raft.State() != raft.Leader || makeRoom(e.cfg.LogStore, 0) == 0 {
			continue
		}
		switch err := e.Transfer(ctx, ""); {
		case err == nil:
			e.cfg.Logger.Warn("handed over the leadership, because the disk is full: free up space")
		case !errors.Is(err, raftstore.ErrNotLeader):
			e.cfg.Logger.Warn("the disk is almost full and no other node can take over: free up space", "err", err)
		}
		if !sleep.For(ctx, handOverInterval) {
			return
		}
	}
}
