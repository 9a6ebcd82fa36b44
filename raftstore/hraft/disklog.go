//go:build !windows

package hraft

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"sync"
	"sync/atomic"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"coordd.dev/internal/platform/durable"
	"coordd.dev/internal/platform/failpoint"
)

// A diskLog combines raft-wal's log with its endMark. Its errors either wrap ErrDamaged or come from
// the operating system.
type diskLog struct {
	*wal.WAL
	endMark       *endMark
	snapshots     snapshotFileStore
	createFailure *failure      // see segmentFS
	preallocated  *atomic.Int64 // see segmentFS
}

// GetLog implements [raft.LogStore].
func (d *diskLog) GetLog(index uint64, l *raft.Log) error {
	read := func() error { return d.WAL.GetLog(index, l) }
	err := recoverDamage(read)
	// If a truncation has closed the segment, retry. The second read sees the truncated log.
	if errors.Is(err, fs.ErrClosed) {
		err = recoverDamage(read)
	}
	return wrapLogDamage(err)
}

// StoreLog implements [raft.LogStore].
func (d *diskLog) StoreLog(l *raft.Log) error { return d.StoreLogs([]*raft.Log{l}) }

// StoreLogs implements [raft.LogStore].
func (d *diskLog) StoreLogs(logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	failpoint.Here(failpoint.LogUnwritten)
	if err := d.WAL.StoreLogs(logs); err != nil {
		if reason := d.createFailure.get(); reason != nil && errors.Is(err, wal.ErrSealed) {
			return reason // most likely the disk is full
		}
		return err // failStopLog adds the context
	}
	failpoint.Here(failpoint.LogWritten)
	last := logs[len(logs)-1]
	if err := d.endMark.advance(position{last.Index, last.Term}); err != nil {
		return fmt.Errorf("record the end of the log: %w", err)
	}
	failpoint.Here(failpoint.LogRecorded)
	return nil
}

// DeleteRange implements [raft.LogStore].
func (d *diskLog) DeleteRange(first, last uint64) error {
	end, err := d.LastIndex()
	if err != nil {
		return err
	}
	if last >= end && first <= end {
		if err := d.lowerEndMark(first); err != nil {
			return fmt.Errorf("record the end of the log: %w", err)
		}
		failpoint.Here(failpoint.LogShortened)
	}
	err = d.WAL.DeleteRange(first, last)
	failpoint.Here(failpoint.LogCut)
	return err
}

// lowerEndMark moves the endMark back before the log is truncated at the given index. The new last entry is the one
// that precedes that index in the log or, if there is none, the last entry of the newest snapshot.
func (d *diskLog) lowerEndMark(from uint64) error {
	begin, err := d.FirstIndex()
	if err != nil {
		return err
	}
	var left position
	if from > begin {
		var l raft.Log
		if err := d.GetLog(from-1, &l); err != nil {
			return err
		}
		left = position{l.Index, l.Term}
	} else if left, err = newestPosition(d.snapshots); err != nil {
		return err
	}
	return d.endMark.lower(left)
}

// verify checks the log when it is opened. Together with the newest snapshot, the log must reach the
// endMark without gaps, and every entry must match its checksum. verify reads one entry at a time. It
// takes 10 µs per entry, plus 2 ms per megabyte if the data is in the page cache.
func (d *diskLog) verify() error {
	first, err := d.FirstIndex()
	if err != nil {
		return err
	}
	last, err := d.LastIndex()
	if err != nil {
		return err
	}
	snapshot, err := newestPosition(d.snapshots)
	if err != nil {
		return err
	}
	known := d.endMark.last
	switch {
	case known.index > max(last, snapshot.index):
		return fmt.Errorf("%w: the log ends at entry %d and the newest snapshot at entry %d, but entry %d was written previously",
			ErrDamaged, last, snapshot.index, known.index)
	case last > 0 && first > snapshot.index+1:
		return fmt.Errorf("%w: the log begins at entry %d, but the newest snapshot ends at entry %d",
			ErrDamaged, first, snapshot.index)
	}
	for index := first; last > 0 && index <= last; index++ {
		var l raft.Log
		switch err := d.GetLog(index, &l); {
		case errors.Is(err, raft.ErrLogNotFound):
			return fmt.Errorf("%w: entry %d is missing (the log should contain entries %d to %d)", ErrDamaged, index, first, last)
		case err != nil:
			return fmt.Errorf("read log entry %d: %w", index, err)
		}
		if err := verifyEntry(index, &l); err != nil {
			return err
		}
		if index == known.index && l.Term != known.term {
			return fmt.Errorf("%w: entry %d has term %d, but was written with term %d",
				ErrDamaged, index, l.Term, known.term)
		}
	}
	return nil
}

// An endMark records a lower bound for the end of the log, in the file named "written". It is needed
// because raft-wal truncates the log at the first entry that it cannot read. That is correct if the
// power failed while the entry was being written. But if this node had already acknowledged the
// entry, the node would then vote as if it had never stored it.
//
// Invariants:
//
//  1. The file is created and synced before the first entry is written to the log.
//  2. An entry is recorded only after it has been synced in the log. The record itself is not
//     synced. After a power failure, the file may therefore contain an older record, which is still
//     a lower bound. After a process crash, it contains the latest record.
//  3. Before entries are deleted from the end of the log, the record is lowered to the last
//     remaining entry and synced. Both slots are written, so that no older record survives.
//
// The file has two slots in different sectors, which are written alternately, so that a torn write
// damages only one of them. The slot with the higher sequence number is the current one. A slot has
// the following little-endian layout:
//
//	4 bytes  magic
//	uint64   sequence number
//	uint64   index of the entry
//	uint64   term of the entry
//	uint32   CRC-32C of everything before
const (
	endMarkMagic    = "cwr1"
	endMarkSize     = 4 + 3*8 + crc32.Size
	endMarkSlots    = 2
	endMarkSlotSize = 4 << 10 // distance between the starts of the two slots
)

// An endMark is an open "written" file. The comment above describes its purpose and format.
type endMark struct {
	mu       sync.Mutex
	file     *os.File
	sequence uint64   // sequence number of the latest record
	last     position // the entry in the latest record
}

// openEndMark opens the file. If newLog is true, it creates a missing file.
func openEndMark(path string, newLog bool) (*endMark, error) {
	m := new(endMark)
	_, err := os.Stat(path)
	switch {
	case err == nil:
	case !errors.Is(err, fs.ErrNotExist):
		return nil, err
	case !newLog:
		return nil, fmt.Errorf("%w: %s is missing", ErrDamaged, path)
	default:
		b := make([]byte, endMarkSlots*endMarkSlotSize)
		for sequence := range uint64(endMarkSlots) {
			copy(b[sequence*endMarkSlotSize:], encodeEndMark(sequence, position{}))
		}
		if err := durable.WriteFile(path, b); err != nil {
			return nil, err
		}
	}
	if m.file, err = os.OpenFile(path, os.O_RDWR, fileMode); err != nil {
		return nil, err
	}
	if err := m.load(); err != nil {
		return nil, errors.Join(err, m.file.Close())
	}
	return m, nil
}

func encodeEndMark(sequence uint64, at position) []byte {
	b := append(make([]byte, 0, endMarkSize), endMarkMagic...)
	for _, v := range []uint64{sequence, at.index, at.term} {
		b = binary.LittleEndian.AppendUint64(b, v)
	}
	return binary.LittleEndian.AppendUint32(b, crc32c(b))
}

func (m *endMark) load() error {
	found := false
	for slot := range int64(endMarkSlots) {
		var b [endMarkSize]byte
		if _, err := m.file.ReadAt(b[:], slot*endMarkSlotSize); err != nil && !errors.Is(err, io.EOF) {
			return err
		}
		sequence := binary.LittleEndian.Uint64(b[4:])
		at := position{binary.LittleEndian.Uint64(b[12:]), binary.LittleEndian.Uint64(b[20:])}
		if string(b[:]) == string(encodeEndMark(sequence, at)) && (!found || sequence > m.sequence) {
			found, m.sequence, m.last = true, sequence, at
		}
	}
	if !found {
		return fmt.Errorf("%w: %s contains no valid record", ErrDamaged, m.file.Name())
	}
	return nil
}

// advance records a new last entry, which must already be synced in the log.
func (m *endMark) advance(to position) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.write(to)
}

// lower records that the log now ends at an earlier entry, and syncs the record.
func (m *endMark) lower(to position) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for range endMarkSlots {
		if err := m.write(to); err != nil {
			return err
		}
	}
	return m.file.Sync()
}

func (m *endMark) write(to position) error {
	b := encodeEndMark(m.sequence+1, to)
	if _, err := m.file.WriteAt(b, int64((m.sequence+1)%endMarkSlots)*endMarkSlotSize); err != nil {
		return err
	}
	m.sequence++
	m.last = to
	return nil
}

func (m *endMark) close() error { return m.file.Close() }
