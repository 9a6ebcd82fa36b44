//go:build !linux && !windows

package diskspace

import "syscall"

// blockSize returns the unit of the block counts.
func blockSize(fs *syscall.Statfs_t) int64 { return int64(fs.Bsize) }
