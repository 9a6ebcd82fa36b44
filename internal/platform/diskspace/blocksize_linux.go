package diskspace

import "syscall"

// blockSize returns the unit of the block counts. On Linux, Bsize is the preferred size of a transfer, which FUSE
// file systems may set much higher.
func blockSize(fs *syscall.Statfs_t) int64 { return int64(fs.Frsize) }
