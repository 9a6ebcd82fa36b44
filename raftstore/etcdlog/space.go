package etcdlog

import (
	"cmp"
	"sync/atomic"
	"time"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/internal/trigger"
)

// This file keeps etcd's database below its quota. At the quota, etcd rejects the writes of all its clients
// until an operator intervenes.
//
// An entry occupies space until the log has been truncated and etcd has then compacted its history. With the
// documented auto-compaction, that is five to ten minutes after the truncation. Truncating needs a snapshot,
// which itself needs space. The engine therefore acts in stages as the database fills:
//
//	50%  Snapshots are taken early, while they still fit. The next snapshot counts toward this threshold.
//	75%  The caller should stop appending payloads (Stats.EtcdLimit).
//	80%  Other commands are rate-limited, so that usage stays below 95% until the next compaction.
//	90%  Only small snapshots may go beyond this level.
//
// A snapshot replaces older data. When etcd compacts that data, it frees at least as much space as the snapshot
// took. The next snapshot therefore fits unless the state has grown, so the engine counts any growth as used space.
const (
	earlySnapshotPercent = 50
	payloadPercent       = 75
	pacePercent          = 80
	snapshotPercent      = 90
	ceilingPercent       = 95

	// These limits apply to parts of the log, and are also percentages of the quota.
	maxLogPercent      = 7 // cap on Config.SnapshotBytes
	minLogPercent      = 2 // an early snapshot is taken only if it frees at least this much
	maxTrailingPercent = 2
	maxPreviousPercent = 5 // size limit for keeping the previous snapshot, which followers may still be reading

	historyLifetime = 10 * time.Minute
	minPace         = 16 << 10 // bytes per second; lets clients release their holds even above ceilingPercent

	// entryOverhead is the space that etcd uses for an entry in addition to its data: two keys with their
	// metadata, and later a tombstone.
	entryOverhead = 384

	// negligibleSnapshot is the size below which a snapshot is taken regardless of space.
	negligibleSnapshot = 256 << 10
)

// DefaultQuota is the quota that is assumed if neither etcd nor Config.Quota provides one, in bytes.
const DefaultQuota = 2 << 30

// A Sizer is a [raftstore.Machine] that can estimate the size of its next snapshot. For other machines, the
// engine assumes that it will be as large as the previous one.
type Sizer interface {
	// SnapshotSize returns the estimate in bytes. It may be called concurrently with the other methods.
	SnapshotSize() int64
}

// A space value describes the size and usage of etcd's database. All sizes are in bytes.
type space struct {
	quota     int64 // 0 if it is unknown
	inUse     int64 // space used by all clients, including history; 0 if it is unknown
	state     int64 // size of the next snapshot
	reclaimed bool  // etcd has compacted its history past the latest truncation
}

func (s space) percent(n int64) int64 { return cmp.Or(s.quota, DefaultQuota) / 100 * n }

// fitsSnapshot reports whether there is room for the next snapshot.
func (s space) fitsSnapshot() bool {
	return s.quota == 0 || s.state < negligibleSnapshot ||
		s.inUse+s.state <= s.percent(snapshotPercent) || s.inUse+2*s.state <= s.quota
}

// A spaceTracker keeps the estimate of etcd's usage current between measurements.
type spaceTracker struct {
	written  atomic.Int64  // total size of the entries applied and the chunks written
	saved    atomic.Int64  // size of the latest snapshot, or of the written part of one in progress
	request  chan struct{} // asks for a measurement; capacity 1
	measured chan struct{} // wakes the leader after a measurement; capacity 1
	failures int           // consecutive failed status requests; owned by updateStats
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default: // a signal is already pending
	}
}

// recordWrite accounts for bytes that were added to etcd.
func (e *Engine) recordWrite(n int) {
	if m := e.measurement.Load(); e.tracker.written.Add(int64(n))-m.written > m.space.percent(1) {
		signal(e.tracker.request)
	}
}

// space returns the latest measurement, adjusted for the writes since then.
func (e *Engine) space() space {
	m := e.measurement.Load()
	s := m.space
	if s.inUse > 0 {
		s.inUse += e.tracker.written.Load() - m.written
	}
	return s
}

// used returns the space in use plus the space set aside for the next snapshot, or 0 if etcd's usage is unknown.
func (e *Engine) used(s space) int64 {
	if s.inUse == 0 {
		return 0
	}
	return s.inUse + max(0, s.state-e.tracker.saved.Load())
}

var _ raftstore.Pacer = (*Engine)(nil)

// Pace implements [raftstore.Pacer]. There is no limit if etcd's quota is unknown.
func (e *Engine) Pace() (bytesPerSecond, overhead int64) {
	s := e.space()
	if used := e.used(s); s.quota > 0 && used > s.percent(pacePercent) {
		return max((s.percent(ceilingPercent)-used)/int64(historyLifetime/time.Second), minPace), entryOverhead
	}
	return 0, 0
}

// needsSnapshot reports whether to replace the latest snapshot, which has the given size.
func (e *Engine) needsSnapshot(s space, size int64) bool {
	limits := trigger.Thresholds{Entries: e.cfg.SnapshotEntries, Bytes: min(e.cfg.SnapshotBytes, s.percent(maxLogPercent))}
	grown := e.grown.Bytes + int64(e.grown.Entries)*entryOverhead
	early := s.inUse+s.state > s.percent(earlySnapshotPercent)
	shrunk := s.state < size/2 && size-s.state >= s.percent(minLogPercent)
	due := limits.Reached(e.grown) || shrunk || early && grown >= s.percent(minLogPercent)
	switch {
	case !due || raftstore.IsLoading(e.cfg.Machine):
		return false
	case s.state >= negligibleSnapshot && !s.reclaimed && grown < 4*s.state:
		// Wait for etcd to compact its history. Until then, replaced snapshots still occupy space, so frequent
		// snapshots would take up much of the history.
		return false
	}
	// The new entries count twice, because they may also enlarge the snapshot.
	lowDisk := e.cfg.Embedded != nil && size+2*e.grown.Bytes > e.free.Load()/2
	return early || shrunk || lowDisk || s.inUse == 0 || !limits.Premature(e.grown, size)
}
