// Package unixonly does not compile on Windows.
package unixonly

import "syscall"

func lock(fd int) error { return syscall.Flock(fd, syscall.LOCK_EX) }
