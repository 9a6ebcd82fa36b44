//go:build unix && !linux

package process

import (
	"os"
	"syscall"
)

// dieWithParent does nothing, because these kernels have no such signal. If coordctl is killed, its
// command runs on, and only the fencing token protects the data that it writes.
func dieWithParent(*syscall.SysProcAttr) {}

// AdoptOrphans does nothing: process 1 gets all orphans.
func AdoptOrphans() {}

// EndingSignals returns none, because these systems have no further signals that end a process.
func EndingSignals() []os.Signal { return nil }

// recordStartTime does nothing, because the start of a process is not known without /proc.
func (c *Child) recordStartTime() {}

// runningProcesses returns the processes of the command that have not ended, if they are in its process
// group.
func (c *Child) runningProcesses() (attached, detached []process) { return c.runningGroup(), nil }

// endedChild returns no child, because coordctl has none except for the command.
func endedChild() (pid int, children bool) { return 0, false }
