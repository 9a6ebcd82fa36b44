//go:build unix

package durable

import (
	"errors"
	"os"
	"syscall"
)

// tryLock locks f until it is closed or the process exits. It returns errLocked if a conflicting lock is held.
func tryLock(f *os.File, exclusive bool) error {
	how := syscall.LOCK_SH
	if exclusive {
		how = syscall.LOCK_EX
	}
	err := syscall.Flock(int(f.Fd()), how|syscall.LOCK_NB)
	if errors.Is(err, syscall.EWOULDBLOCK) {
		return errLocked
	}
	return err
}
