//go:build unix && !linux

package process

import (
	"os"
	"syscall"
)

// dieWithParent does nothing, because not all of these systems support a parent-death signal.
func dieWithParent(*syscall.SysProcAttr) {}

// adoptOrphans does nothing on these systems, where process 1 adopts all orphans.
func adoptOrphans() bool { return false }

// setName does nothing on these systems, where ps shows the command-line arguments instead.
func setName(string) {}

// endingSignals returns nil, because these systems have no additional terminating signals.
func endingSignals() []os.Signal { return nil }

// startTime returns 0, because a process's start time is unknown without /proc.
func startTime(int) uint64 { return 0 }

// descendants reports that there is no /proc.
func descendants(int) ([]process, bool) { return nil, false }

// processes reports that there is no /proc.
func processes() ([]process, bool) { return nil, false }
