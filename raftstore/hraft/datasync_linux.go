package hraft

import (
	"errors"
	"os"
	"syscall"
)

// syncData syncs the content of a file, and what is needed to read it, but not the time of its last change.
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
