//go:build !windows

package hraft

import (
	"math"
	"os"
	"syscall"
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
	var fs syscall.Statfs_t
	if syscall.Statfs(dir, &fs) != nil || fs.Blocks == 0 {
		return math.MaxInt64
	}
	blocks := int64(fs.Bavail)
	if os.Geteuid() == 0 { // root may use the reserved blocks
		blocks = int64(fs.Bfree)
	}
	return blocks * int64(fs.Bsize)
}

// MakeRoom implements [BoundedStore].
func (d *diskLog) MakeRoom(size int64) (missing int64) {
	if d.preallocated.Load() >= size+tailReserve {
		return 0
	}
	return d.snapshots.reclaim(size + logReserve)
}
