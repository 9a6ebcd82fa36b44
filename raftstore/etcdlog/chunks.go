package etcdlog

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io"

	clientv3 "go.etcd.io/etcd/client/v3"

	"coordd.dev/raftstore/internal/trigger"
)

// chunkSize is the number of snapshot bytes stored in one key. An append never waits for more than one
// chunk to be written.
const chunkSize = 256 << 10

func chunkKey(name string, i int) string { return keyChunks + name + "/" + number(uint64(i)) }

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
	w.job.leader.engine.tracker.saved.Store(m.Bytes)
	w.job.leader.engine.recordWrite(len(w.buf))
	m.CRC32C = crc32.Update(m.CRC32C, crc32.MakeTable(crc32.Castagnoli), w.buf)
	w.buf = w.buf[:0]
	return nil
}

// restore restores the Machine from a snapshot.
func (e *Engine) restore(ctx context.Context, m manifest) error {
	r := &chunkReader{ctx: ctx, engine: e, manifest: m}
	if err := e.cfg.Machine.Restore(r); err != nil {
		if r.err != nil && !errors.Is(r.err, io.EOF) {
			return r.err // an etcd error, after which the node rereads the log
		}
		err = fmt.Errorf("restore snapshot %s: %w", m.Name, err)
		e.fail(err)
		return err
	}
	e.applied, e.grown = m.Index, trigger.Growth{}
	e.reached.Store(m.Index)
	// Forget the tracked entries. They precede the snapshot, so there is a gap between them and the next entry.
	e.trailing.clear()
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
		return errReadAgain // a newer snapshot has replaced this one
	}
	r.next++
	r.chunk = res.Kvs[0].Value
	r.sum = crc32.Update(r.sum, crc32.MakeTable(crc32.Castagnoli), r.chunk)
	return nil
}
