package etcdlog

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/internal/trigger"
)

// A manifest describes the stored snapshots. The zero value means that there are none.
type manifest struct {
	Index    uint64 `json:"index"` // the last entry in the snapshot
	Name     string `json:"name"`
	Chunks   int    `json:"chunks"`
	Bytes    int64  `json:"bytes"`
	CRC32C   uint32 `json:"crc32c"`             // checksum of the whole snapshot
	Previous string `json:"previous,omitempty"` // the name of the previous snapshot, if it was retained
}

// A position identifies a snapshot by its last entry and by the term in which it was taken.
type position struct{ index, term uint64 }

// name returns the prefix of the snapshot's name. Names sort in the order in which the snapshots were taken.
func (p position) name() string { return number(p.index) + "-" + number(p.term) }

var errNoRoom = errors.New("etcd has no room for a snapshot: delete data, compact etcd's history, or raise its quota")

// A snapshotJob writes one snapshot to etcd, or makes room for one.
type snapshotJob struct {
	leader  *leader
	waiters []chan error   // callers waiting for the snapshot
	grown   trigger.Growth // the log growth that the snapshot covers
	done    chan struct{}

	// The following fields belong to the writing goroutine until done is closed.
	published manifest // the manifest in etcd
	manifest  manifest // the manifest that this job publishes
	first     uint64   // index of the first log entry; updated after the truncation
	trailing  uint64   // number of entries to retain before the snapshot's index
	err       error
}

// finished returns a channel that is closed when the snapshot is written or has failed. It is nil if j
// is nil.
func (j *snapshotJob) finished() <-chan struct{} {
	if j == nil {
		return nil
	}
	return j.done
}

// startSnapshot starts writing a snapshot if one is due or requested and none is in progress.
func (l *leader) startSnapshot(ctx context.Context) {
	e := l.engine
	if l.writing != nil {
		return
	}
	fresh := !e.measurement.Load().at.Before(l.spaceChanged)
	s := e.space()
	if !fresh && max(s.state, l.manifest.Bytes, e.grown.Bytes) >= negligibleSnapshot {
		return
	}
	if len(l.snapshotWaiters) == 0 && !e.needsSnapshot(s, l.manifest.Bytes) {
		return
	}
	switch {
	case e.applied == l.manifest.Index:
		answerAll(l.snapshotWaiters, nil) // the existing snapshot already covers all entries
	case s.fitsSnapshot():
		next := manifest{Index: e.applied, Name: position{e.applied, l.term}.name() + "-" + number(l.snapshotsBegun)}
		if l.manifest.Bytes <= s.percent(maxPreviousPercent) {
			next.Previous = l.manifest.Name
		}
		l.snapshotsBegun++
		j := &snapshotJob{manifest: next, waiters: l.snapshotWaiters, grown: e.grown, trailing: e.trailing.count(s.percent(maxTrailingPercent))}
		e.grown = trigger.Growth{}
		e.tracker.saved.Store(0)
		state := e.cfg.Machine.Snapshot()
		l.startJob(j, func() error { return j.write(ctx, state) })
	default:
		answerAll(l.snapshotWaiters, errNoRoom)
		if !l.tidied {
			l.tidied = true
			e.cfg.Logger.Warn("postponing a snapshot", "bytes", s.state, "in_use", s.inUse, "quota", s.quota, "err", errNoRoom)
			j, before := new(snapshotJob), e.termStart.name()
			l.startJob(j, func() error { return j.truncate(ctx, "", before) })
		}
	}
	l.snapshotWaiters = nil
}

func (l *leader) startJob(j *snapshotJob, do func() error) {
	j.leader, j.done, j.published, j.first = l, make(chan struct{}), l.manifest, l.first
	l.writing = j
	go func() {
		defer close(j.done)
		j.err = do()
	}()
}

// remeasure postpones large snapshots until etcd's usage has been measured again.
func (l *leader) remeasure() {
	l.spaceChanged = time.Now()
	l.engine.tracker.saved.Store(l.manifest.Bytes)
	signal(l.engine.tracker.request)
}

// finishSnapshot handles the result of a finished snapshot job.
func (l *leader) finishSnapshot() {
	j := l.writing
	l.writing = nil
	e := l.engine
	switch {
	case errors.Is(j.err, errDeposed), errors.Is(j.err, raftstore.ErrUnknown):
		l.ended = j.err // this leader no longer knows which manifest is stored
		e.grown.Entries += j.grown.Entries
		e.grown.Bytes += j.grown.Bytes
		fallthrough
	case j.err != nil:
		e.cfg.Logger.Warn("snapshot failed; will retry later", "err", j.err)
	case j.published != l.manifest:
		l.tidied = false
		e.cfg.Logger.Info("snapshot taken", "entry", j.manifest.Index, "bytes", j.manifest.Bytes, "log_begins", j.first)
	}
	l.manifest, l.first = j.published, j.first
	l.remeasure()
	answerAll(j.waiters, j.err)
}

// abandonSnapshots waits for the writing goroutine, whose ctx must already be cancelled, and responds to
// all callers that are waiting for a snapshot.
func (l *leader) abandonSnapshots() {
	if l.writing != nil {
		<-l.writing.done
		l.finishSnapshot()
	}
	answerAll(l.snapshotWaiters, fmt.Errorf("%w: %w", raftstore.ErrNotLeader, errDeposed))
}

func answerAll(waiters []chan error, err error) {
	for _, answer := range waiters {
		answer <- err
	}
}

// write writes the chunks and then the manifest, which makes the snapshot valid. It then deletes the
// entries and snapshots that are no longer needed.
func (j *snapshotJob) write(ctx context.Context, state raftstore.Snapshot) error {
	w := &chunkWriter{ctx: ctx, job: j}
	if err := state.Persist(w); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	if err := w.flush(); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	if err := j.publishManifest(ctx); err != nil {
		return fmt.Errorf("write manifest: %w", err)
	}
	return j.truncate(ctx, j.manifest.Previous, j.manifest.Name)
}

// sameManifest returns a condition that holds if the manifest is unchanged since this leader last read or
// wrote it.
func (j *snapshotJob) sameManifest() clientv3.Cmp {
	if j.published == (manifest{}) {
		return clientv3.Compare(clientv3.CreateRevision(keyManifest), "=", 0)
	}
	return clientv3.Compare(clientv3.Value(keyManifest), "=", encode(j.published))
}

// publishManifest makes the job's snapshot the current one.
func (j *snapshotJob) publishManifest(ctx context.Context) error {
	res, err := j.leader.engine.commit(ctx, txn{
		when:   []clientv3.Cmp{j.leader.stillLeads(), j.sameManifest()},
		then:   []clientv3.Op{clientv3.OpPut(keyManifest, encode(j.manifest))},
		orelse: []clientv3.Op{clientv3.OpGet(keyManifest)},
	})
	if err != nil {
		return err
	}
	if !res.Succeeded {
		kvs := res.Responses[0].GetResponseRange().Kvs
		if len(kvs) == 0 || string(kvs[0].Value) != encode(j.manifest) { // no earlier attempt wrote it either
			return errDeposed
		}
	}
	j.published = j.manifest
	return nil
}

// truncate deletes the log entries that the published snapshot covers, except for the trailing ones. It also deletes
// old snapshots, whether complete or abandoned. A snapshot is old if its name sorts before either the published
// snapshot's name or the "before" argument. The published snapshot and the snapshot named by the "previous" argument
// are always kept.
//
// A duplicate of the transaction might arrive late. The transaction therefore requires that the manifest
// is unchanged and that "first" does not move backwards. It also never deletes the chunks of newer snapshots,
// because one of them may be in progress.
func (j *snapshotJob) truncate(ctx context.Context, previous, before string) error {
	e := j.leader.engine
	first := j.first
	if j.published.Index > j.trailing {
		first = max(first, j.published.Index-j.trailing+1)
	}
	var stale []clientv3.Op
	from := keyChunks
	for _, kept := range []string{previous, j.published.Name} {
		if kept != "" {
			stale = append(stale, clientv3.OpDelete(from, clientv3.WithRange(keyChunks+kept+"/")))
			from = clientv3.GetPrefixRangeEnd(keyChunks + kept + "/")
		}
	}
	if from < keyChunks+before {
		stale = append(stale, clientv3.OpDelete(from, clientv3.WithRange(keyChunks+before)))
	}
	res, err := j.leader.write(ctx, txn{
		when: []clientv3.Cmp{j.sameManifest(), clientv3.Compare(clientv3.Value(keyFirst), "<", number(first+1))},
		then: append(stale,
			clientv3.OpPut(keyFirst, number(first)),
			clientv3.OpDelete(entryKey(0), clientv3.WithRange(entryKey(first))),
		),
	})
	if err != nil {
		return fmt.Errorf("truncate log: %w", err)
	}
	j.first = first
	e.compact(ctx, res.Header.Revision)
	return nil
}

// trailingEntries decides how many of the latest entries to retain when the log is truncated. It limits
// both their number and their total size, because thousands of large entries could fill etcd.
type trailingEntries struct {
	maxEntries uint64 // limit on the number of entries
	maxBytes   int64  // limit on their total size

	sizes []int // sizes of the entries that may be retained, oldest first
	sum   int64
}

// add adds the next entry, and drops the oldest entries until the rest are within the limits.
func (t *trailingEntries) add(size int) {
	t.sizes = append(t.sizes, size)
	t.sum += int64(size)
	drop := 0
	for n := len(t.sizes); drop < n && (uint64(n-drop) > t.maxEntries || t.sum > t.maxBytes); drop++ {
		t.sum -= int64(t.sizes[drop])
	}
	t.sizes = t.sizes[drop:]
}

// count returns how many entries to retain, given an additional limit on their total size.
func (t *trailingEntries) count(limit int64) uint64 {
	drop := 0
	for sum := t.sum; sum > limit; drop++ {
		sum -= int64(t.sizes[drop])
	}
	return uint64(len(t.sizes) - drop)
}

func (t *trailingEntries) clear() { t.sizes, t.sum = nil, 0 }
