//go:build !windows

package hraft

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"iter"
	"os"
	"path/filepath"
	"sync/atomic"

	walfs "github.com/hashicorp/raft-wal/fs"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
)

// When raft-wal reopens the last segment file, the file may be in a state that raft-wal does not expect:
//
//   - The sync of the last write failed, and the process exited. The write is readable, but exists
//     only in the page cache, and no later sync flushes it to disk. A power failure would then leave a
//     gap, and all entries after the gap would be lost.
//   - The power failed during a write. The next write overwrites only the start of the leftover bytes.
//     After another restart, raft-wal may mistake the rest for frames, and conclude that the file is
//     full or ends at a different offset.
//   - The file was full, and the process exited before creating the next one. All further writes then
//     fail.
//
// repairTail therefore repairs the file before raft-wal reads it. It repeats the last write, omitting
// the index that marks the file as full, and zeroes the rest of the file. This restores raft-wal's
// assumption that at most one write is unsynced.
//
// A segment file consists of a header followed by frames. Each frame's size is a multiple of 8 bytes. A
// frame starts with its type, three reserved bytes and its length. In a commit frame, the length is
// replaced by the checksum of everything since the previous commit frame.
const (
	segmentHeaderSize = 32
	frameHeaderSize   = 8
)

// A segmentWrite describes one write to a segment. A write consists of entries, an index if the write
// filled the file, and a commit frame.
type segmentWrite struct {
	from, index, commit int64  // offsets of the first entry, the index (0 if there is none) and the commit frame
	entries             uint64 // number of entries in the segment, up to and including this write
	crc                 uint32
}

// repairTail prepares a segment file for further writes, and returns the offset for the next write. It takes two log
// indexes: base, the file's first entry, and known, an entry that the log must contain. If the file ends before the
// known entry, it is corrupt, and repairTail leaves it unchanged for investigation.
func repairTail(file *os.File, base, known uint64) (end int64, err error) {
	last, err := lastWrite(file)
	if err != nil || known >= base+last.entries {
		return 0, err
	}
	if last.entries > 0 {
		b := make([]byte, last.commit-last.from, last.commit-last.from+frameHeaderSize)
		if _, err := file.ReadAt(b, last.from); err != nil {
			return 0, err
		}
		if last.index > 0 {
			b = b[:last.index-last.from]
		}
		crc := crc32c(b)
		b = binary.LittleEndian.AppendUint32(append(b, segment.FrameCommit, 0, 0, 0), crc)
		if _, err := file.WriteAt(b, last.from); err != nil {
			return 0, err
		}
		end = last.from + int64(len(b))
	}
	if err := zeroFrom(file, end); err != nil {
		return 0, err
	}
	return end, file.Sync()
}

// lastWrite finds the last complete write.
func lastWrite(file *os.File) (segmentWrite, error) {
	before, last, after, err := lastTwoWrites(file)
	// If entries follow the last write, that write is complete, because it was synced before the next one began.
	if err != nil || last.entries == 0 || after {
		return last, err
	}
	b := make([]byte, last.commit-last.from)
	if _, err := file.ReadAt(b, last.from); err != nil {
		return segmentWrite{}, err
	}
	if crc32c(b) != last.crc {
		return before, nil
	}
	return last, nil
}

// lastTwoWrites finds the last two commit frames, and reports whether entries follow them.
func lastTwoWrites(file *os.File) (before, last segmentWrite, after bool, err error) {
	var now segmentWrite
	for f, err := range readFrames(file) {
		if err != nil {
			return before, last, now.entries > last.entries, err
		}
		switch f.kind {
		case segment.FrameEntry:
			now.entries++
		case segment.FrameIndex:
			now.index = f.at
		case segment.FrameCommit:
			now.commit, now.crc = f.at, f.value
			before, last = last, now
			now = segmentWrite{from: f.at + frameHeaderSize, entries: last.entries}
		}
	}
	return before, last, now.entries > last.entries, nil
}

// A frameInfo is the header of a frame.
type frameInfo struct {
	kind  byte
	at    int64  // offset in the file
	value uint32 // content length, or the checksum in a commit frame
}

// readFrames yields the headers of all frames in a segment. It stops at the end of the file or at the
// first bytes that are not a valid frame.
func readFrames(file io.ReaderAt) iter.Seq2[frameInfo, error] {
	return func(yield func(frameInfo, error) bool) {
		r := bufio.NewReaderSize(io.NewSectionReader(file, segmentHeaderSize, 1<<62), 1<<20)
		for at := int64(segmentHeaderSize); ; {
			var h [frameHeaderSize]byte
			_, err := io.ReadFull(r, h[:])
			f := frameInfo{h[0], at, binary.LittleEndian.Uint32(h[4:])}
			if err == nil {
				if f.kind < segment.FrameEntry || f.kind > segment.FrameCommit || !yield(f, nil) {
					return
				}
				length := int64(0)
				if f.kind != segment.FrameCommit {
					length = (int64(f.value) + frameHeaderSize - 1) / frameHeaderSize * frameHeaderSize
				}
				at += frameHeaderSize + length
				_, err = r.Discard(int(length))
			}
			if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
				return
			}
			if err != nil {
				yield(frameInfo{}, err)
				return
			}
		}
	}
}

// zeroFrom zeroes the file from the given offset to its end. It skips blocks that are already zero, as
// most of them are.
func zeroFrom(file *os.File, at int64) error {
	b, zeros := make([]byte, 1<<20), make([]byte, 1<<20)
	for {
		n, err := file.ReadAt(b, at)
		if !bytes.Equal(b[:n], zeros[:n]) {
			if _, err := file.WriteAt(zeros[:n], at); err != nil {
				return err
			}
		}
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("read past the end of the log: %w", err)
		}
		at += int64(n)
	}
}

// A segmentFS is the file system that raft-wal uses for its segments. It repairs the last segment
// and restricts access to the files.
type segmentFS struct {
	*walfs.FS
	createFailure *failure // records why a segment could not be created, because raft-wal only logs the error
	knownEntry    uint64   // an index that the log must contain, or 0

	free         func() int64  // see freeSpace
	preallocated *atomic.Int64 // unused bytes in the last segment's file
}

// OpenWriter is part of types.VFS. raft-wal calls it to reopen the last segment.
func (s segmentFS) OpenWriter(dir, name string) (types.WritableFile, error) {
	f, err := os.OpenFile(filepath.Join(dir, name), os.O_RDWR, fileMode)
	if err != nil {
		return nil, err // raft-wal adds the context
	}
	var base, id uint64
	var end, size int64
	_, err = fmt.Sscanf(name, "%d-%x.wal", &base, &id)
	if err == nil {
		end, err = repairTail(f, base, s.knownEntry)
	}
	if err == nil {
		size, err = f.Seek(0, io.SeekEnd)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("repair the end of the log: %w", err), f.Close())
	}
	s.preallocated.Store(size - end)
	return &segmentFile{File: f, size: size, preallocated: s.preallocated}, nil
}

// Create is part of types.VFS. If space is short, it lets the file grow instead of preallocating it.
// raft-wal creates a segment before it deletes the old ones, so a failed preallocation would prevent it
// from freeing space.
func (s segmentFS) Create(dir, name string, size uint64) (types.WritableFile, error) {
	if s.free() < int64(size)+logReserve {
		size = 0
	}
	f, err := s.FS.Create(dir, name, size)
	if err != nil {
		s.createFailure.report(fmt.Errorf("create segment %s: %w", name, err))
		return nil, err // raft-wal adds the context
	}
	if err := os.Chmod(filepath.Join(dir, name), fileMode); err != nil {
		_ = f.Close()
		return nil, fmt.Errorf("create segment: %w", err)
	}
	s.preallocated.Store(int64(size))
	return &segmentFile{File: &f.(*walfs.File).File, syncNew: f.Sync, size: int64(size), preallocated: s.preallocated}, nil
}

// A segmentFile syncs only its data. With fsync, a journaling file system would also commit the
// modification time, which costs a second write.
type segmentFile struct {
	*os.File
	syncNew func() error // fully syncs a new file, including its directory entry and mode; nil after it has succeeded

	size         int64         // file size when it was opened
	preallocated *atomic.Int64 // see segmentFS
}

// WriteAt is part of types.WritableFile. raft-wal only appends.
func (f *segmentFile) WriteAt(b []byte, at int64) (int, error) {
	f.preallocated.Store(max(0, f.size-at-int64(len(b))))
	return f.File.WriteAt(b, at)
}

// Sync is part of types.WritableFile. raft-wal has one writer at a time.
func (f *segmentFile) Sync() error {
	if f.syncNew == nil {
		return syncData(f.File)
	}
	err := f.syncNew()
	if err == nil {
		f.syncNew = nil
	}
	return err
}
