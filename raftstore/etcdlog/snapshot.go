package etcdlog

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/raftstore"
	"coordd.dev/raftstore/internal/trigger"
)

// chunkSize is how much of a snapshot is stored in one key. An append waits at most until one chunk is
// written.
const chunkSize = 256 << 10

// A manifest describes the snapshots that exist. The zero value means that there is none.
type manifest struct {
	Index    uint64 `json:"index"` // the last entry in the snapshot
	Name     string `json:"name"`
	Chunks   int    `json:"chunks"`
	Bytes    int64  `json:"bytes"`
	CRC32C   uint32 `json:"crc32c"`             // of the whole snapshot
	Previous string `json:"previous,omitempty"` // the name of the previous snapshot, which still exists
}

func chunkKey(name string, i int) string { return keyChunks + name + "/" + number(uint64(i)) }

// A snapshotJob writes one snapshot to etcd.
type snapshotJob struct {
	leader  *leader
	waiters []chan error // callers that wait for the snapshot
	done    chan struct{}

	// The following fields belong to the writing goroutine until done is closed.
	published manifest // the manifest in etcd
	manifest  manifest // the one that this job publishes
	first     uint64   // the first entry in the log, before and then after the truncation
	trailing  uint64   // how many entries before the snapshot stay in the log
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

// needsSnapshot reports whether to replace the latest snapshot, which has the given size.
func (e *Engine) needsSnapshot(size int64) bool {
	limits := trigger.Thresholds{Entries: e.cfg.SnapshotEntries, Bytes: e.cfg.SnapshotBytes}
	if !limits.Reached(e.grown) || raftstore.IsLoading(e.cfg.Machine) {
		return false
	}
	// The new entries count twice: they may enlarge the snapshot, and Stats may not include them yet.
	return !limits.Premature(e.grown, size) || !e.hasRoom(size+2*e.grown.Bytes)
}

// hasRoom reports whether etcd can grow by size bytes and still leave half of its quota free, as well
// as half of the free space on an embedded server's disk.
func (e *Engine) hasRoom(size int64) bool {
	s := e.Stats()
	return s.Bytes+size <= s.EtcdQuota/2 && (e.cfg.Embedded == nil || size <= e.free.Load()/2)
}

// startSnapshot begins to write a snapshot if one is due or requested, unless one is being written
// already.
func (l *leader) startSnapshot(ctx context.Context) {
	e := l.engine
	if l.writing != nil || !e.needsSnapshot(l.manifest.Bytes) && len(l.snapshotWaiters) == 0 {
		return
	}
	if e.applied == l.manifest.Index {
		answerAll(l.snapshotWaiters, nil) // the snapshot that exists has all entries
		l.snapshotWaiters = nil
		return
	}
	e.grown = trigger.Growth{}
	name := number(e.applied) + "-" + number(l.term) + "-" + number(l.snapshotsBegun)
	l.snapshotsBegun++
	j := &snapshotJob{
		leader: l, waiters: l.snapshotWaiters, done: make(chan struct{}), published: l.manifest, first: l.first, trailing: e.trailing.count(),
		manifest: manifest{Index: e.applied, Name: name, Previous: l.manifest.Name},
	}
	l.writing, l.snapshotWaiters = j, nil
	state := e.cfg.Machine.Snapshot()
	go func() {
		defer close(j.done)
		j.err = j.write(ctx, state)
	}()
}

// finishSnapshot handles the result of the snapshot that was written.
func (l *leader) finishSnapshot() {
	j := l.writing
	l.writing = nil
	if j.err != nil {
		l.engine.cfg.Logger.Warn("snapshot failed; will retry later", "err", j.err)
		if errors.Is(j.err, errDeposed) {
			l.ended = j.err // or the manifest is not the one that this leader knows, and must be read again
		}
	} else {
		l.engine.cfg.Logger.Info("snapshot taken", "entry", j.manifest.Index, "bytes", j.manifest.Bytes, "log_begins", j.first)
	}
	l.manifest, l.first = j.published, j.first
	answerAll(j.waiters, j.err)
}

// abandonSnapshots waits for the writing goroutine, whose ctx has ended, and answers all callers that
// wait for a snapshot.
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

// write writes the chunks and then the manifest, which makes the snapshot valid. After that it deletes
// what is no longer needed.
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
	return j.truncate(ctx)
}

// publishManifest replaces the manifest that this leader read or wrote last.
func (j *snapshotJob) publishManifest(ctx context.Context) error {
	same := clientv3.Compare(clientv3.Value(keyManifest), "=", encode(j.published))
	if j.published == (manifest{}) {
		same = clientv3.Compare(clientv3.CreateRevision(keyManifest), "=", 0)
	}
	res, err := j.leader.engine.commit(ctx, txn{
		when:   []clientv3.Cmp{j.leader.stillLeads(), same},
		then:   []clientv3.Op{clientv3.OpPut(keyManifest, encode(j.manifest))},
		orelse: []clientv3.Op{clientv3.OpGet(keyManifest)},
	})
	if err != nil {
		return err
	}
	if !res.Succeeded {
		kvs := res.Responses[0].GetResponseRange().Kvs
		if len(kvs) == 0 || string(kvs[0].Value) != encode(j.manifest) { // an earlier attempt has not written it either
			return errDeposed
		}
	}
	j.published = j.manifest
	return nil
}

// truncate truncates the log behind the snapshot, and deletes all chunks except those of the two newest
// snapshots.
//
// A duplicate of the transaction may arrive late. It therefore requires the manifest of this snapshot,
// because otherwise it could set first back to an earlier entry. It also deletes no chunks with later
// names, which belong to the next snapshot. The chunks of an abandoned snapshot have earlier names and
// are deleted.
func (j *snapshotJob) truncate(ctx context.Context) error {
	e := j.leader.engine
	first := j.first
	if j.manifest.Index > j.trailing {
		first = max(first, j.manifest.Index-j.trailing+1)
	}
	after := func(name string) string { return clientv3.GetPrefixRangeEnd(keyChunks + name + "/") }
	var stale []clientv3.Op
	from := keyChunks
	if j.manifest.Previous != "" {
		stale = append(stale, clientv3.OpDelete(from, clientv3.WithRange(keyChunks+j.manifest.Previous+"/")))
		from = after(j.manifest.Previous)
	}
	stale = append(stale, clientv3.OpDelete(from, clientv3.WithRange(keyChunks+j.manifest.Name+"/")))
	res, err := j.leader.write(ctx, txn{
		when: []clientv3.Cmp{clientv3.Compare(clientv3.Value(keyManifest), "=", encode(j.manifest))},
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

// A chunkWriter splits a snapshot into chunks and writes them.
type chunkWriter struct {
	ctx context.Context //nolint:containedctx // io.Writer has none
	job *snapshotJob
	buf []byte
}

// Write implements [io.Writer].
func (w *chunkWriter) Write(b []byte) (int, error) {
	n := len(b)
	for len(b) > 0 {
		if w.buf == nil {
			w.buf = make([]byte, 0, chunkSize)
		}
		room := min(len(b), chunkSize-len(w.buf))
		w.buf, b = append(w.buf, b[:room]...), b[room:]
		if len(w.buf) == chunkSize {
			if err := w.flush(); err != nil {
				return 0, err
			}
		}
	}
	return n, nil
}

func (w *chunkWriter) flush() error {
	if len(w.buf) == 0 {
		return nil
	}
	m := &w.job.manifest
	put := clientv3.OpPut(chunkKey(m.Name, m.Chunks), string(w.buf))
	if _, err := w.job.leader.write(w.ctx, txn{then: []clientv3.Op{put}}); err != nil {
		return err
	}
	m.Chunks++
	m.Bytes += int64(len(w.buf))
	m.CRC32C = crc32.Update(m.CRC32C, crc32.MakeTable(crc32.Castagnoli), w.buf)
	w.buf = w.buf[:0]
	return nil
}

// restore restores the Machine from a snapshot.
func (e *Engine) restore(ctx context.Context, m manifest) error {
	r := &chunkReader{ctx: ctx, engine: e, manifest: m}
	if err := e.cfg.Machine.Restore(r); err != nil {
		if r.err != nil && !errors.Is(r.err, io.EOF) {
			return r.err // an error of etcd, after which the node reads everything again
		}
		err = fmt.Errorf("restore snapshot %s: %w", m.Name, err)
		e.fail(err)
		return err
	}
	e.applied, e.grown = m.Index, trigger.Growth{}
	e.reached.Store(m.Index)
	e.trailing.clear() // there is a gap between the last entry and the next
	return nil
}

// A chunkReader reads the chunks of a snapshot. It returns io.EOF only after it has verified the
// checksum.
type chunkReader struct {
	ctx      context.Context //nolint:containedctx // io.Reader has none
	engine   *Engine
	manifest manifest
	next     int
	sum      uint32
	chunk    []byte
	err      error // why there are no more chunks; io.EOF at the end
}

// Read implements [io.Reader].
func (r *chunkReader) Read(b []byte) (int, error) {
	for len(r.chunk) == 0 && r.err == nil {
		r.err = r.fill()
	}
	if len(r.chunk) == 0 {
		return 0, r.err
	}
	n := copy(b, r.chunk)
	r.chunk = r.chunk[n:]
	return n, nil
}

func (r *chunkReader) fill() error {
	if r.next == r.manifest.Chunks {
		if r.sum != r.manifest.CRC32C {
			err := fmt.Errorf("%w: checksum mismatch in snapshot %s", errNotOurs, r.manifest.Name)
			r.engine.fail(err)
			return err
		}
		return io.EOF
	}
	res, err := r.engine.read(r.ctx, chunkKey(r.manifest.Name, r.next))
	if err != nil {
		return fmt.Errorf("read snapshot: %w", err)
	}
	if len(res.Kvs) == 0 {
		return errReadAgain // two newer snapshots were taken meanwhile, and this one was deleted
	}
	r.next++
	r.chunk = res.Kvs[0].Value
	r.sum = crc32.Update(r.sum, crc32.MakeTable(crc32.Castagnoli), r.chunk)
	return nil
}

// trailingEntries decides how many of the last entries stay in the log when it is truncated. It
// limits their number and their total size, because thousands of large entries would fill an etcd.
type trailingEntries struct {
	maxEntries uint64 // the limit for their number
	maxBytes   int64  // the limit for their total size

	sizes []int // of the entries that may stay, the oldest first
	sum   int64
}

// add adds the next entry, and drops the oldest ones above the limits.
func (t *trailingEntries) add(size int) {
	t.sizes = append(t.sizes, size)
	t.sum += int64(size)
	drop := 0
	for n := len(t.sizes); drop < n && (uint64(n-drop) > t.maxEntries || t.sum > t.maxBytes); drop++ {
		t.sum -= int64(t.sizes[drop])
	}
	t.sizes = t.sizes[drop:]
}

// count returns how many entries may stay.
func (t *trailingEntries) count() uint64 { return uint64(len(t.sizes)) }

func (t *trailingEntries) clear() { t.sizes, t.sum = nil, 0 }
