package hraft

import (
	"errors"
	"os"
	"syscall"
)

// syncData syncs a file's data and the metadata needed to read it, but not its modification time.
func syncData(f *os.File) error {
	for {
		err := syscall.Fdatasync(int(f.Fd()))
		if err == nil {
			return nil
		}
		if !errors.Is(err, syscall.EINTR) {
			return &os.PathError{Op: "sync", Path: f.Name(), Err: err}
		}
	}
}
