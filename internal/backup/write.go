package backup

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
	"os"

	"coordd.dev/internal/platform/durable"
)

// MaxFrame is the maximum length of a frame's content, in bytes. A Writer fills every frame except the last.
const MaxFrame = 64 << 10

const (
	magic           = "coordd backup 1\n"
	frameHeaderSize = 8

	syncBytes = 4 << 20 // bytes to write between syncs
)

// A Header describes a backup. Numbers that some JSON tools would round are written as strings.
type Header struct {
	Version       string `json:"coordd_version"`
	Cluster       string `json:"cluster_id"`
	Index         uint64 `json:"log_index,string"`
	Term          uint64 `json:"term,string"`
	Clock         int64  `json:"cluster_clock_ns,string"`
	TakenAt       int64  `json:"taken_unix_ms"`
	GreatestToken uint64 `json:"greatest_token,string"`
	Sessions      int64  `json:"sessions"`
	LongestLease  int64  `json:"longest_lease_ns,string"` // including the lock-delays that follow it
	StateHash     string `json:"state_hash"`
}

// Save writes a backup to f, and returns its header and size. The write function must produce a backup, for example
// with a [Writer].
//
// Save commits f only after it has synced the backup and read it back to verify it. The bytes that are read back are
// also written to verified, which can show progress or abort by returning an error.
func Save(f *durable.File, write func(io.Writer) error, verified io.Writer) (Header, int64, error) {
	err := write(&syncingWriter{file: f.File})
	if err == nil {
		err = f.Sync()
	}
	if err == nil {
		_, err = f.Seek(0, io.SeekStart)
	}
	if err != nil {
		return Header{}, 0, err
	}
	header, size, err := Inspect(io.TeeReader(f, verified))
	if err != nil {
		return Header{}, 0, err
	}
	return header, size, f.Commit()
}

// A syncingWriter syncs a file periodically while writing it. If a node uses the same disk, a single sync of several
// gigabytes could stall its log writes for so long that the node exits.
type syncingWriter struct {
	file     *os.File
	unsynced int // bytes written since the last sync
}

func (w *syncingWriter) Write(b []byte) (int, error) {
	n, err := w.file.Write(b)
	if w.unsynced += n; err == nil && w.unsynced >= syncBytes {
		w.unsynced, err = 0, w.file.Sync()
	}
	return n, err
}

// A Writer writes a backup. The data written to it becomes the snapshot. Create it with NewWriter, and call
// Close when done.
type Writer struct {
	w     io.Writer
	frame []byte // header and content of the frame that is being filled
	crc   uint32 // running checksum of all frames so far
	sum   hash.Hash
	err   error // the first error; nothing is written after it
}

// NewWriter writes the beginning of a backup to w, with its header.
func NewWriter(w io.Writer, h Header) (*Writer, error) {
	out := &Writer{w: w, sum: sha256.New(), frame: make([]byte, frameHeaderSize, frameHeaderSize+MaxFrame)}
	text, err := json.Marshal(h)
	if err == nil && len(text) > MaxFrame {
		err = fmt.Errorf("too large (%d bytes; the limit is %d)", len(text), MaxFrame)
	}
	if err != nil {
		return nil, fmt.Errorf("write backup: header: %w", err)
	}
	out.write([]byte(magic))
	out.frame = append(out.frame, text...)
	out.writeFrame()
	return out, out.err
}

// Write appends p to the snapshot.
func (w *Writer) Write(p []byte) (int, error) {
	n := 0
	for len(p) > 0 && w.err == nil {
		free := min(len(p), cap(w.frame)-len(w.frame))
		w.frame = append(w.frame, p[:free]...)
		p, n = p[free:], n+free
		if len(w.frame) == cap(w.frame) {
			w.writeFrame()
		}
	}
	return n, w.err
}

// Close writes the end of the backup. It does not close the underlying writer.
func (w *Writer) Close() error {
	if len(w.frame) > frameHeaderSize {
		w.writeFrame()
	}
	w.writeFrame() // an empty frame marks the end
	w.write(w.sum.Sum(nil))
	return w.err
}

// writeFrame writes the current frame and begins a new one.
func (w *Writer) writeFrame() {
	content := w.frame[frameHeaderSize:]
	w.crc = crc32.Update(w.crc, crc32.MakeTable(crc32.Castagnoli), content)
	binary.LittleEndian.PutUint32(w.frame, uint32(len(content))) // at most MaxFrame
	binary.LittleEndian.PutUint32(w.frame[4:], w.crc)
	w.write(w.frame)
	w.frame = w.frame[:frameHeaderSize]
}

func (w *Writer) write(b []byte) {
	if w.err != nil {
		return
	}
	if _, err := w.w.Write(b); err != nil {
		w.err = fmt.Errorf("write backup: %w", err)
	}
	_, _ = w.sum.Write(b) // never fails
}
