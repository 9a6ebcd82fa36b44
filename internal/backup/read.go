package backup

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash"
	"hash/crc32"
	"io"
)

var (
	// ErrDamaged means that a file is corrupt or is not a backup.
	ErrDamaged = errors.New("damaged backup")

	// ErrNewer means that a file is an intact backup in a later format, which this version cannot
	// read.
	ErrNewer = errors.New("a later version of coordd wrote this backup")
)

// Inspect reads and verifies a whole backup. If the header could be read, it is valid even when Inspect returns
// an error. size is the number of bytes that were verified.
func Inspect(r io.Reader) (h Header, size int64, err error) {
	in, err := NewReader(r)
	if err != nil {
		return Header{}, 0, err
	}
	_, err = io.Copy(io.Discard, in)
	return in.header, in.bytesRead, err
}

// A Reader reads and verifies a backup. Reading from it yields the snapshot. Create it with NewReader.
type Reader struct {
	header    Header
	r         io.Reader
	buf       []byte // holds one frame
	unread    []byte // the part of buf that Read has not returned yet
	crc       uint32 // running checksum of all frames so far
	sum       hash.Hash
	bytesRead int64
	err       error // what Read returns when unread is empty
}

// NewReader reads the beginning of a backup from r, up to its header.
func NewReader(r io.Reader) (*Reader, error) {
	in := &Reader{r: r, sum: sha256.New(), buf: make([]byte, MaxFrame)}
	var first [len(magic)]byte
	switch n, err := io.ReadFull(r, first[:]); {
	case err != nil && !isEnd(err):
		return nil, fmt.Errorf("read backup: %w", err)
	case n == len(first) && isLaterFormat(first[:]):
		return nil, in.verifyLaterFormat(first[:])
	case string(first[:n]) != magic[:n] || n == 0:
		return nil, fmt.Errorf("%w: unrecognized file format", ErrDamaged)
	case err != nil:
		return nil, truncatedError(int64(n))
	}
	in.add(first[:])
	text, err := in.readFrame()
	if errors.Is(err, io.EOF) {
		err = fmt.Errorf("%w: the header is missing", ErrDamaged)
	}
	if err == nil {
		err = in.header.decode(text)
	}
	if err != nil {
		return nil, err
	}
	return in, nil
}

// decode rejects a header with unknown fields, because they might affect how the backup must be restored.
func (h *Header) decode(text []byte) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if d.Decode(h) == nil {
		return nil
	}
	if json.Unmarshal(text, new(Header)) == nil {
		return fmt.Errorf("%w: its header contains unknown fields", ErrNewer)
	}
	return fmt.Errorf("%w: the header is missing", ErrDamaged)
}

// isLaterFormat reports whether the first bytes of a file indicate a newer format than this build supports.
func isLaterFormat(first []byte) bool {
	var format int
	_, err := fmt.Sscanf(string(first), "coordd backup %d", &format)
	return err == nil && format > 1
}

// verifyLaterFormat reads the rest of a file that claims to have a later format. It returns ErrNewer if the
// trailing SHA-256 matches. Otherwise, it returns ErrDamaged, because the format number itself may be corrupt.
func (r *Reader) verifyLaterFormat(first []byte) error {
	r.add(first)
	var tail []byte // the last bytes read so far, which are the SHA-256 if the file ends here
	for {
		n, err := r.r.Read(r.buf)
		tail = append(tail, r.buf[:n]...)
		if body := len(tail) - sha256.Size; body > 0 {
			r.add(tail[:body])
			tail = append(tail[:0], tail[body:]...)
		}
		switch {
		case errors.Is(err, io.EOF) && bytes.Equal(tail, r.sum.Sum(nil)):
			return ErrNewer
		case errors.Is(err, io.EOF):
			return fmt.Errorf("%w: unrecognized file format and SHA-256 mismatch", ErrDamaged)
		case err != nil:
			return fmt.Errorf("read backup: %w", err)
		}
	}
}

// Header returns the header of the backup.
func (r *Reader) Header() Header { return r.header }

// Read reads the snapshot.
func (r *Reader) Read(p []byte) (int, error) {
	for len(r.unread) == 0 && r.err == nil {
		r.unread, r.err = r.readFrame()
	}
	if len(r.unread) == 0 {
		return 0, r.err
	}
	n := copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// readFrame returns the content of the next frame, which is valid until the next call. It returns
// io.EOF after the last frame.
func (r *Reader) readFrame() ([]byte, error) {
	offset := r.bytesRead
	var header [frameHeaderSize]byte
	if err := r.readFull(header[:]); err != nil {
		return nil, err
	}
	size := binary.LittleEndian.Uint32(header[:])
	if size > MaxFrame {
		return nil, fmt.Errorf("%w: the frame at byte %d is too large (%d bytes; the limit is %d)", ErrDamaged, offset, size, MaxFrame)
	}
	content := r.buf[:size]
	if err := r.readFull(content); err != nil {
		return nil, err
	}
	r.crc = crc32.Update(r.crc, crc32.MakeTable(crc32.Castagnoli), content)
	if r.crc != binary.LittleEndian.Uint32(header[4:]) {
		return nil, fmt.Errorf("%w: checksum mismatch in the frame at byte %d", ErrDamaged, offset)
	}
	if size > 0 {
		return content, nil
	}
	return nil, r.verifyEnd()
}

// verifyEnd returns io.EOF if the SHA-256 matches and nothing follows it.
func (r *Reader) verifyEnd() error {
	want := r.sum.Sum(nil)
	var got [sha256.Size]byte
	if err := r.readFull(got[:]); err != nil {
		return err
	}
	if !bytes.Equal(got[:], want) {
		return fmt.Errorf("%w: the stored SHA-256 is %x, but the content hashes to %x", ErrDamaged, got, want)
	}
	var next [1]byte
	switch n, err := io.ReadFull(r.r, next[:]); {
	case n > 0:
		return fmt.Errorf("%w: unexpected data after the end of the backup at byte %d", ErrDamaged, r.bytesRead)
	case err != nil && !isEnd(err):
		return fmt.Errorf("read backup: %w", err)
	}
	return io.EOF
}

// readFull fills b. It reports the file as damaged if the file ends before b is full.
func (r *Reader) readFull(b []byte) error {
	n, err := io.ReadFull(r.r, b)
	switch {
	case err == nil:
	case isEnd(err):
		return truncatedError(r.bytesRead + int64(n))
	default:
		return fmt.Errorf("read backup: %w", err)
	}
	r.add(b)
	return nil
}

// add counts b as read and adds it to the SHA-256.
func (r *Reader) add(b []byte) {
	_, _ = r.sum.Write(b) // never fails
	r.bytesRead += int64(len(b))
}

func isEnd(err error) bool { return errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) }

func truncatedError(size int64) error {
	return fmt.Errorf("%w: the file is truncated after %d bytes", ErrDamaged, size)
}
