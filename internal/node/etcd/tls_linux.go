package etcd

import (
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// memoryFile returns an anonymous file and a path that opens it, or nil if a sandbox prevents that.
func memoryFile() (*os.File, string) {
	fd, err := unix.MemfdCreate("coordd-tls", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, ""
	}
	path := "/proc/self/fd/" + strconv.Itoa(fd)
	file := os.NewFile(uintptr(fd), path)
	if _, err := os.ReadFile(path); err != nil {
		_ = file.Close()
		return nil, ""
	}
	return file, path
}
