//go:build !windows

package hraft

import (
	"math"

	"coordd.dev/internal/platform/diskspace"
)

const (
	// logReserve is the disk space that the log leaves free, so that a node can still record its votes and
	// install a small snapshot to replace the log.
	logReserve = 16 << 20

	// tailReserve is the space reserved at the end of a preallocated segment. It is for the segment's index, and for
	// the entries that a leader writes while it transfers leadership.
	tailReserve = 4 << 20
)

// freeSpace returns how many bytes this process can still write to the file system of dir, or math.MaxInt64
// if that is unknown.
func freeSpace(dir string) int64 {
	if s := diskspace.Of(dir); s.Size > 0 {
		return s.Free
	}
	return math.MaxInt64
}

// MakeRoom implements [BoundedStore].
func (d *diskLog) MakeRoom(size int64) (missing int64) {
	if d.preallocated.Load() >= size+tailReserve {
		return 0
	}
	return d.snapshots.reclaim(size + logReserve)
}
