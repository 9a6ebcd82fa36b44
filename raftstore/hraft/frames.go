package hraft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"time"
)

// A snapshot is stored and sent as a sequence of frames:
//
//	magic    8 bytes; the last one is the version, as a digit
//	frame    uint32 length > 0, uint32 checksum, content
//	...
//	end      uint32 0, uint32 checksum
//
// Numbers are little endian. Each frame's checksum is a running CRC-32C over all content up to and
// including that frame, so that no frame can be lost, duplicated or reordered without detection.
// raft's own store verifies a file before opening it, but does not protect the data that a leader
// then reads and sends.
const (
	frameMagic  = "coordsn1"
	frameHeader = 8
	frameSize   = 64 << 10
	frameMax    = 1 << 20 // the largest frame that a reader accepts
)

var (
	errSnapshotDamaged = fmt.Errorf("snapshot: %w", ErrDamaged)
	errSnapshotVersion = errors.New("unsupported snapshot format")
)

// A frameWriter writes frames. Call finish after the last write.
type frameWriter struct {
	w   io.Writer
	buf []byte // header and content of the next frame
	sum uint32 // running checksum of all content so far
	err error
}

func newFrameWriter(w io.Writer) *frameWriter {
	f := &frameWriter{w: w, buf: make([]byte, frameHeader, frameHeader+frameSize)}
	_, f.err = io.WriteString(w, frameMagic)
	return f
}

func (f *frameWriter) Write(p []byte) (int, error) {
	n := 0
	for len(p) > 0 && f.err == nil {
		room := min(len(p), cap(f.buf)-len(f.buf))
		f.buf = append(f.buf, p[:room]...)
		p, n = p[room:], n+room
		if len(f.buf) == cap(f.buf) {
			f.flush()
		}
	}
	return n, f.err
}

// flush writes the next frame. An empty frame marks the end.
func (f *frameWriter) flush() {
	content := f.buf[frameHeader:]
	f.sum = crc32.Update(f.sum, crc32.MakeTable(crc32.Castagnoli), content)
	binary.LittleEndian.PutUint32(f.buf, uint32(len(content)))
	binary.LittleEndian.PutUint32(f.buf[4:], f.sum)
	_, f.err = f.w.Write(f.buf)
	f.buf = f.buf[:frameHeader]
}

func (f *frameWriter) finish() error {
	if f.err == nil && len(f.buf) > frameHeader {
		f.flush()
	}
	if f.err == nil {
		f.flush()
	}
	return f.err
}

// A frameReader returns the content of frames after verifying their checksums. It returns io.EOF
// only after reading the end frame.
type frameReader struct {
	r         io.Reader
	magicRead bool
	frame     []byte // the rest of the current frame
	buf       []byte
	sum       uint32
	err       error
}

func newFrameReader(r io.Reader) *frameReader { return &frameReader{r: r} }

func (f *frameReader) Read(p []byte) (int, error) {
	for len(f.frame) == 0 && f.err == nil {
		f.err = f.fill()
	}
	if len(f.frame) == 0 {
		return 0, f.err
	}
	n := copy(p, f.frame)
	f.frame = f.frame[n:]
	return n, nil
}

// fill reads and verifies the next frame. It returns io.EOF for the end frame.
func (f *frameReader) fill() error {
	var header [frameHeader]byte
	if !f.magicRead {
		if err := f.readFull(header[:]); err != nil {
			return err
		}
		if err := checkMagic(header[:], frameMagic, "the snapshot is"); err != nil {
			return err
		}
		if string(header[:]) != frameMagic {
			return errSnapshotVersion
		}
		f.magicRead = true
	}
	if err := f.readFull(header[:]); err != nil {
		return err
	}
	size := binary.LittleEndian.Uint32(header[:])
	if size > frameMax {
		return fmt.Errorf("%w: invalid frame size (%d bytes)", errSnapshotDamaged, size)
	}
	if int(size) > cap(f.buf) {
		f.buf = make([]byte, max(int(size), frameSize))
	}
	content := f.buf[:size]
	if err := f.readFull(content); err != nil {
		return err
	}
	f.sum = crc32.Update(f.sum, crc32.MakeTable(crc32.Castagnoli), content)
	if f.sum != binary.LittleEndian.Uint32(header[4:]) {
		return fmt.Errorf("%w: checksum mismatch", errSnapshotDamaged)
	}
	if size == 0 {
		return io.EOF
	}
	f.frame = content
	return nil
}

// readFull fills b. A snapshot without an end frame is reported as corrupt.
func (f *frameReader) readFull(b []byte) error {
	_, err := io.ReadFull(f.r, b)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: truncated", errSnapshotDamaged)
	}
	return err
}

const (
	// sleepFactor is the ratio of sleep time to busy time while a snapshot is written. The writer
	// therefore uses a quarter of a CPU core, and leaves the remainder for client requests.
	sleepFactor = 3

	// maxSleep limits a single sleep, because time spent waiting for the disk also counts as busy time.
	maxSleep = 20 * time.Millisecond
)

// A throttledWriter sleeps after each write, until the unthrottled channel is closed. It counts all time from the end
// of one sleep to the end of the next write as busy time, in order to include the work of encoding the snapshot.
type throttledWriter struct {
	w           io.Writer
	unthrottled <-chan struct{}
	isUrgent    func() bool // if not nil, reports whether to skip a sleep
	busySince   time.Time   // when the last sleep ended
}

// Write implements [io.Writer].
func (p *throttledWriter) Write(b []byte) (int, error) {
	n, err := p.w.Write(b)
	if err != nil {
		return n, err // raft adds the context
	}
	if p.isUrgent != nil && p.isUrgent() {
		return n, nil
	}
	sleep := time.NewTimer(min(sleepFactor*time.Since(p.busySince), maxSleep))
	defer sleep.Stop()
	select {
	case <-sleep.C:
	case <-p.unthrottled:
	}
	p.busySince = time.Now()
	return n, nil
}
