//go:build !windows

package diskspace

import "syscall"

// A Space describes a file system.
type Space struct {
	Free, Size int64 // in bytes
	FreeInodes uint64
}

// Of measures the file system that contains path. It returns the zero Space if that fails.
func Of(path string) Space {
	var fs syscall.Statfs_t
	if syscall.Statfs(path, &fs) != nil {
		return Space{}
	}
	return fromStatfs(&fs)
}

func fromStatfs(fs *syscall.Statfs_t) Space {
	block := blockSize(fs)
	return Space{Free: int64(fs.Bavail) * block, Size: int64(fs.Blocks) * block, FreeInodes: uint64(fs.Ffree)}
}
