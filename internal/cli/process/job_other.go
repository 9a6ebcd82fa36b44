//go:build unix && !linux

package process

import (
	"os"
	"syscall"
)

// dieWithParent does nothing, because not all of these kernels have such a signal.
func dieWithParent(*syscall.SysProcAttr) {}

// adoptOrphans does nothing: process 1 gets all orphans.
func adoptOrphans() bool { return false }

// setName does nothing: ps shows the arguments.
func setName(string) {}

// endingSignals returns none, because these systems have no further signals that end a process.
func endingSignals() []os.Signal { return nil }

// startTime returns 0, because the start of a process is not known without /proc.
func startTime(int) uint64 { return 0 }

// descendants reports that there is no /proc.
func descendants(int) ([]process, bool) { return nil, false }

// processes reports that there is no /proc.
func processes() ([]process, bool) { return nil, false }
