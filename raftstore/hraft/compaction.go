package hraft

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/internal/trigger"
)

// This file decides when to take a snapshot and how much of the log to retain. See "Disk use" in the
// package documentation.

const (
	// sizeChecks sets how often a postponed snapshot is reconsidered: each time the log grows by
	// Config.SnapshotBytes/sizeChecks.
	sizeChecks = 16

	// catchUpFactor is the factor by which the log may exceed its usual size limit while a follower catches up. The
	// log must not grow without bound, because the follower might be permanently slower than the leader.
	catchUpFactor = 4

	// spareBytes is the disk space reserved for new log segments. A snapshot is postponed only if this much space
	// would remain free.
	spareBytes = 256 << 20
)

// takeSnapshots takes all automatic snapshots. raft's own trigger is disabled, because it only counts
// entries.
func (e *Engine) takeSnapshots(ctx context.Context) {
	interval := func() time.Duration { return e.cfg.SnapshotInterval + rand.N(e.cfg.SnapshotInterval) }
	timer := time.NewTimer(interval())
	defer timer.Stop()
	var err error // result of the last attempt
	for {
		due := true
		select {
		case <-e.snapshotDue:
		case <-e.logGrew:
			due = e.needsSnapshot()
		case <-timer.C:
			timer.Reset(interval())
			due = err != nil || e.needsSnapshot()
		case <-e.failure.failed:
			return
		case <-e.closeStarted:
			return
		}
		if !due {
			continue
		}
		if err = e.Snapshot(ctx); err != nil {
			e.cfg.Logger.Warn("snapshot failed; will retry later", "error", err)
		}
		timer.Reset(interval())
	}
}

// checkLogSize wakes takeSnapshots if a snapshot may have become due. added is the size of the entries
// that were just applied.
func (e *Engine) checkLogSize(added int64) {
	if raftstore.IsLoading(e.cfg.Machine) {
		e.wasLoading = true
		return
	}
	limit := e.cfg.snapshotBytes()
	excess, step := e.fsm.growth().Bytes-limit, max(1, limit/sizeChecks)
	if excess >= 0 && (excess%step < added || e.wasLoading) {
		signal(e.logGrew)
	}
	e.wasLoading = false
}

func (e *Engine) needsSnapshot() bool {
	grown, limits := e.fsm.growth(), trigger.Thresholds{Entries: e.cfg.SnapshotEntries, Bytes: e.cfg.snapshotBytes()}
	if !limits.Reached(grown) || raftstore.IsLoading(e.cfg.Machine) {
		return false
	}
	if metas, err := e.cfg.SnapshotStore.List(); err == nil && len(metas) > 0 {
		e.snapshotSize.Store(metas[0].Size)
	}
	size := e.snapshotSize.Load()
	if !e.hasRoom(size + grown.Bytes) {
		return true
	}
	if e.transport.installs.active() {
		return grown.Bytes/catchUpFactor >= max(limits.Bytes, size)
	}
	return !limits.Premature(grown, size)
}

// hasRoom reports whether the disk can hold a snapshot of the given size, plus twice that size for the
// entries that arrive while it is being written.
func (e *Engine) hasRoom(size int64) bool {
	return e.cfg.Free != nil && e.cfg.Free() >= 3*size+spareBytes
}

// snapshotIsUrgent reports whether the snapshot in progress must be written at full speed, because the
// log is growing quickly and cannot be compacted until the snapshot is complete.
func (e *Engine) snapshotIsUrgent() bool {
	grown, size, limit := e.fsm.growth().Bytes, e.snapshotSize.Load(), e.cfg.snapshotBytes()
	if grown > max(limit, size)/2 {
		return true
	}
	return e.cfg.Free != nil && grown > limit/sizeChecks && !e.hasRoom(size+grown)
}

// limitTrailing tells raft how many entries to retain when it compacts the log. It reads their sizes
// from the log, so it needs no state that a restart would lose.
func (e *Engine) limitTrailing(log raft.LogStore) {
	var count uint64
	for last, size := e.raft.LastIndex(), int64(0); count < min(last, e.cfg.TrailingEntries); count++ {
		var l raft.Log
		if e.log.awaitWritten(last) != nil || log.GetLog(last-count, &l) != nil {
			break
		}
		if size += int64(len(l.Data)); size > e.cfg.trailingBytes() {
			break
		}
	}
	e.timeouts.setTrailingLogs(max(1, count)) // fast failover needs the last entry; see countConsents
}

// An installTracker records whether any follower is installing a snapshot or fetching the entries after it. If the
// leader compacted its log during either step, the follower would have to start over.
type installTracker struct {
	mu      sync.Mutex
	sending int       // snapshots in transit
	until   time.Time // a follower counts as catching up until this time; each sign of progress extends it
}

func (i *installTracker) begin() {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.sending++
}

func (i *installTracker) end(installed bool) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.sending--
	if installed {
		i.until = time.Now().Add(rpcTimeout)
	}
}

// progress records that a follower has stored entries but is still behind.
func (i *installTracker) progress() {
	i.mu.Lock()
	defer i.mu.Unlock()
	if now := time.Now(); now.Before(i.until) {
		i.until = now.Add(rpcTimeout)
	}
}

func (i *installTracker) active() bool {
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.sending > 0 || time.Now().Before(i.until)
}
