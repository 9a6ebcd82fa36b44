package raftstore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"time"
)

// An entry is encoded as follows (version 1):
//
//	byte     version
//	uint32   CRC-32C of everything that follows, little endian
//	uvarint  term
//	uvarint  increment in nanoseconds
//	uvarint  number of commands
//	         each command: uvarint length, bytes
//
// Raft and its stores do not verify the data that they read. The checksum lets every node verify an
// entry before applying it.
const (
	entryVersion = 1
	entryHeader  = 1 + crc32.Size
)

var (
	// ErrEntryVersion means that an entry's format version is not supported by this build. If the
	// version is newer than the supported one, the error also wraps ErrNewerFormat.
	ErrEntryVersion = errors.New("unknown version of log entry")

	// ErrEntryDamaged means that an entry is corrupt.
	ErrEntryDamaged = errors.New("damaged log entry")
)

func entryChecksum(body []byte) uint32 {
	return crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)) // the standard library caches the table
}

// AppendEntry appends the encoding of e to b and returns the extended buffer.
func AppendEntry(b []byte, e Entry) []byte {
	start := len(b)
	b = append(b, entryVersion, 0, 0, 0, 0)
	b = binary.AppendUvarint(b, e.Term)
	b = binary.AppendUvarint(b, uint64(e.Increment))
	b = binary.AppendUvarint(b, uint64(len(e.Commands)))
	for _, c := range e.Commands {
		b = binary.AppendUvarint(b, uint64(len(c)))
		b = append(b, c...)
	}
	entry := b[start:]
	binary.LittleEndian.PutUint32(entry[1:], entryChecksum(entry[entryHeader:]))
	return b
}

// maxEntrySize returns an upper bound on the encoded size of n commands totalling size bytes.
func maxEntrySize(n, size int) int {
	return entryHeader + 3*binary.MaxVarintLen64 + n*binary.MaxVarintLen32 + size
}

// DecodeEntry decodes an entry encoded by [AppendEntry]. The returned commands are subslices of b. Any
// error wraps [ErrEntryVersion] or [ErrEntryDamaged].
func DecodeEntry(b []byte) (Entry, error) {
	if err := CheckEntryVersion(b); err != nil {
		return Entry{}, fmt.Errorf("decode entry: %w", err)
	}
	if len(b) < entryHeader {
		return Entry{}, fmt.Errorf("decode entry: %w: too short (%d bytes)", ErrEntryDamaged, len(b))
	}
	body := b[entryHeader:]
	if entryChecksum(body) != binary.LittleEndian.Uint32(b[1:]) {
		return Entry{}, fmt.Errorf("decode entry: %w: checksum mismatch", ErrEntryDamaged)
	}
	e, err := decodeBody(body)
	if err != nil {
		return Entry{}, fmt.Errorf("decode entry: %w", err)
	}
	return e, nil
}

// CheckEntryVersion checks that this build supports an encoded entry's format. It reads only the first
// byte, which always holds the format version. Engines call it before storing an entry received from
// another node. Any error wraps [ErrEntryVersion] or [ErrEntryDamaged].
func CheckEntryVersion(b []byte) error {
	switch {
	case len(b) == 0:
		return fmt.Errorf("%w: empty", ErrEntryDamaged)
	case b[0] > entryVersion:
		return fmt.Errorf("%w: %d, but this coordd supports version %d: %w", ErrEntryVersion, b[0], entryVersion, ErrNewerFormat)
	case b[0] < entryVersion:
		return fmt.Errorf("%w: %d", ErrEntryVersion, b[0])
	}
	return nil
}

// decodeBody decodes the part of an entry that the checksum covers. It checks every length, because a
// matching checksum does not prove that the writer was correct.
func decodeBody(b []byte) (Entry, error) {
	var head [3]uint64 // term, increment, number of commands
	for i := range head {
		v, n := binary.Uvarint(b)
		if n <= 0 {
			return Entry{}, fmt.Errorf("%w: truncated header", ErrEntryDamaged)
		}
		head[i], b = v, b[n:]
	}
	if head[1] > math.MaxInt64 {
		return Entry{}, fmt.Errorf("%w: clock increment %d is out of range", ErrEntryDamaged, head[1])
	}
	if head[2] > uint64(len(b)) { // each command takes at least one byte, for its length
		return Entry{}, fmt.Errorf("%w: %d commands cannot fit in %d bytes", ErrEntryDamaged, head[2], len(b))
	}
	e := Entry{Term: head[0], Increment: time.Duration(head[1])}
	if head[2] > 0 {
		e.Commands = make([][]byte, head[2])
	}
	for i := range e.Commands {
		size, n := binary.Uvarint(b)
		if n <= 0 || size > uint64(len(b)-n) {
			return Entry{}, fmt.Errorf("%w: command %d is truncated", ErrEntryDamaged, i)
		}
		end := n + int(size)
		e.Commands[i], b = b[n:end:end], b[end:]
	}
	if len(b) > 0 {
		return Entry{}, fmt.Errorf("%w: %d unexpected trailing bytes", ErrEntryDamaged, len(b))
	}
	return e, nil
}
