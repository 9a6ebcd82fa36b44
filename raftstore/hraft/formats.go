//go:build !windows

package hraft

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"
	"github.com/hashicorp/raft-wal/metadb"
	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"
	"go.etcd.io/bbolt"

	"coordd.dev/raftstore"
)

// checkFormats returns an error wrapping raftstore.ErrNewerFormat if a node's directory contains a
// format version that this build does not support. It never writes. raft-wal, raft's snapshot store
// and voteStore all write as soon as they open their data, but starting an older coordd by mistake
// must leave the directory unchanged.
//
// It also returns an error if a file is unreadable. Corruption is reported later, when the data is loaded.
func checkFormats(dir string) error {
	for _, check := range []func(dir string) error{checkEndMark, checkSnapshots, checkLog} {
		err := confirmDamage(dir, recoverDamage(func() error { return check(dir) }))
		if errors.Is(err, raftstore.ErrNewerFormat) || isSystemError(err) {
			return err
		}
	}
	return nil
}

func checkEndMark(dir string) error {
	path := filepath.Join(dir, "written")
	b, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for slot := range endMarkSlots {
		if err := checkMagic(b[slot*endMarkSlotSize:], endMarkMagic, path+" is"); err != nil {
			return err
		}
	}
	return nil
}

// newestSnapshotDir returns the directory and metadata of the snapshot that raft would start from.
// path is empty if there is none.
func newestSnapshotDir(dir string) (path string, newest raft.SnapshotMeta, err error) {
	dir = filepath.Join(dir, "snapshots")
	metas, err := listSnapshots(dir)
	if err != nil || len(metas) == 0 {
		return "", newest, err
	}
	return filepath.Join(dir, metas[0].ID), *metas[0], nil
}

// CheckSnapshot passes the latest snapshot in dir to the check callback and returns the callback's
// result. The callback receives the same data as Machine.Restore would. If there is no readable
// snapshot, CheckSnapshot returns nil.
//
// Use it to validate the state machine's snapshot format before calling [OpenDisk], which modifies the
// directory.
func CheckSnapshot(dir string, check func(io.Reader) error) error {
	path, _, err := newestSnapshotDir(dir)
	if err != nil || path == "" {
		return nil // OpenDisk returns the error
	}
	file, err := os.Open(filepath.Join(path, "state.bin"))
	if err != nil {
		return nil
	}
	defer file.Close()
	return check(newFrameReader(file))
}

// checkSnapshots checks only the newest snapshot, because raft never starts from an older one.
func checkSnapshots(dir string) error {
	path, newest, err := newestSnapshotDir(dir)
	if err != nil || path == "" {
		return err
	}
	if newest.Version > raft.SnapshotVersionMax {
		return newerFormat("the metadata of snapshot "+path+" is", byte(newest.Version), byte(raft.SnapshotVersionMax))
	}
	file, err := os.Open(filepath.Join(path, "state.bin"))
	if err != nil {
		return err
	}
	defer file.Close()
	_, err = checkSnapshot(file)
	return err
}

// checkLog checks everything that raft-wal stores: its list of segments, the ballot, the segments and
// their entries.
func checkLog(dir string) error {
	dir = filepath.Join(dir, "wal")
	meta := filepath.Join(dir, metadb.FileName)
	// If another process has the directory open, it holds the lock on this file. OpenDisk reports that error.
	db, err := bbolt.Open(meta, fileMode, &bbolt.Options{ReadOnly: true, Timeout: time.Millisecond})
	if err != nil {
		return fmt.Errorf("open %s: %w", meta, err)
	}
	defer db.Close()
	var log types.PersistentState
	err = db.View(func(tx *bbolt.Tx) error {
		if b := tx.Bucket([]byte(metadb.StableBucket)).Get([]byte(keyBallot)); b != nil {
			if _, err := decodeBallot(b); errors.Is(err, raftstore.ErrNewerFormat) {
				return err
			}
		}
		return json.Unmarshal(tx.Bucket([]byte(metadb.MetaBucket)).Get([]byte(metadb.MetaKey)), &log)
	})
	if err != nil {
		return err
	}
	for _, s := range log.Segments {
		if err := checkSegment(filepath.Join(dir, fmt.Sprintf("%020d-%016x.wal", s.BaseIndex, s.ID)), s); err != nil {
			return err
		}
	}
	return nil
}

const segmentVersion = 0 // version of raft-wal's segment files, stored in their eighth byte

// checkSegment checks the format of a segment, and of those entries in it that are still part of the log. An entry's
// version byte has no checksum of its own, so a flipped bit could look like a newer version. A newer entry format is
// therefore reported only if raft-wal's checksum is valid for the write that contains the entry.
func checkSegment(path string, s types.SegmentInfo) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()
	var header [segmentHeaderSize]byte
	if _, err := file.ReadAt(header[:], 0); err != nil {
		return err
	}
	if known := new(wal.BinaryCodec).ID(); s.Codec > known {
		return newerFormat(path+" has entries", byte(s.Codec), byte(known))
	}
	if header[7] > segmentVersion {
		return newerFormat(path+" is", header[7], segmentVersion)
	}
	var (
		found  error // set if an entry in the write being scanned has a newer format
		begin  int64 // offset of that write
		buffer []byte
	)
	index := s.BaseIndex
	for f, err := range readFrames(file) {
		switch {
		case err != nil:
			return err
		case f.kind == segment.FrameEntry:
			if deleted := index < s.MinIndex || s.MaxIndex > 0 && index > s.MaxIndex; found == nil && !deleted && f.value <= segment.MaxEntrySize {
				buffer = slices.Grow(buffer[:0], int(f.value))[:f.value]
				found = checkFrame(file, f, buffer)
			}
			index++
		case f.kind == segment.FrameCommit:
			if found != nil {
				write := make([]byte, f.at-begin)
				if _, err := file.ReadAt(write, begin); err != nil || crc32c(write) == f.value {
					return errors.Join(err, found)
				}
			}
			found, begin = nil, f.at+frameHeaderSize
		}
	}
	return nil
}

// checkFrame reads the entry in a frame into b, and checks its format.
func checkFrame(file io.ReaderAt, f frameInfo, b []byte) error {
	if _, err := file.ReadAt(b, f.at+frameHeaderSize); err != nil {
		return nil // the frame is truncated, so it is not part of a complete write
	}
	var l raft.Log
	if new(wal.BinaryCodec).Decode(b, &l) != nil {
		return nil
	}
	return checkEntryFormat(&l)
}
