package process

import (
	"os"
	"slices"
	"syscall"
	"time"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

// A Child is a command that coordctl has started.
type Child struct {
	job
	launcher *Launcher
	keeper   *keeperConn // nil once the keeper has exited or been released

	cancellation
	stopping    bool          // coordctl was asked to stop, and has not forwarded the signal
	stopped     bool          // coordctl stopped the command while it was running
	endedBefore bool          // the command had already exited when coordctl tried to stop it
	overrun     time.Duration // how long the job kept running after it should have stopped; 0 if it stopped in time
}

// reports returns the channel of the keeper's reports. Pass the result of each receive to [Child.note].
func (c *Child) reports() <-chan report {
	if c.keeper == nil {
		return nil
	}
	return c.keeper.reports
}

// note records a report from the keeper. If ok is false, the keeper was killed, and coordctl has adopted
// its children.
func (c *Child) note(r report, ok bool) {
	if ok {
		c.report = r
		return
	}
	c.root, c.since = os.Getpid(), c.keeper.started
	c.keeper.stop()
	c.keeper = nil
	if !c.Ended {
		_ = syscall.Kill(c.PID, syscall.SIGKILL) // on Linux, the parent-death signal has already killed it
		c.Ended, c.Status = true, syscall.WaitStatus(syscall.SIGKILL)
	}
}

// release detaches from any remaining processes. A keeper without children is reused for the next command,
// unless it has left the terminal's session or has a deadline.
func (c *Child) release() {
	switch {
	case c.keeper == nil:
	case c.Adopts && c.Empty && !c.launcher.terminal && !c.confined:
		c.launcher.keeper = c.keeper
	default:
		c.keeper.stop()
	}
	c.keeper = nil
}

// running returns the processes that must exit if the job is stopped, and the daemons that may keep running.
func (c *Child) running() (attached, daemons []process) {
	attached, others := c.job.running()
	for _, p := range others {
		if c.includes(p) {
			attached = append(attached, p)
		} else {
			daemons = append(daemons, p)
		}
	}
	return attached, daemons
}

// signalAll sends sig to all processes of the job, except for daemons. It reports whether the command itself
// was still running.
func (c *Child) signalAll(sig syscall.Signal) (ran bool) {
	attached, _ := c.running()
	_ = c.signalEach(attached, sig)
	return !c.Ended && slices.ContainsFunc(attached, func(p process) bool { return p.pid == c.PID })
}

// group returns the process group in which the command was started.
func (c *Child) group() int {
	if c.launcher.terminal {
		return syscall.Getpgrp()
	}
	return c.PID
}

// forward sends a signal that coordctl received to the command, unless the command has already received it.
// A termination signal also goes to the job's other processes in the command's group. With a terminal, the
// group cannot be signalled as a whole, because it may include coordctl's caller or other commands in a
// pipeline.
func (c *Child) forward(sig syscall.Signal) error {
	var members []process
	if AsksToEnd(sig) {
		attached, daemons := c.job.running()
		c.noteSignal(sig, attached, daemons)
		members = slices.DeleteFunc(slices.Clone(attached), func(p process) bool { return p.group != c.group() })
		defer resume(c.before)
	}
	if toGroup, _ := c.launcher.witness.ask(sig); toGroup {
		if group, err := syscall.Getpgid(c.PID); err != nil || group == c.group() {
			return nil
		}
		// The signal went to the group, but the command has left the group, as timeout(1) does. Signal only the
		// command.
		members = nil
	}
	return c.signalEach(members, sig)
}

// resume continues any stopped processes, so that they can act on a signal.
func resume(processes []process) {
	for _, p := range processes {
		if p.stopped {
			_ = syscall.Kill(p.pid, syscall.SIGCONT)
		}
	}
}

// Outcome returns what happened to a command that was to be stopped.
func (c *Child) Outcome() string {
	switch {
	case c.overrun > 0:
		return "could not be stopped in time, and ran for another " + display.Duration(max(c.overrun, time.Millisecond))
	case c.endedBefore:
		return "had already exited"
	}
	return "was stopped"
}

// ExitStatus returns the exit code of a command that has ended, or 128+n if signal n ended it.
func (c *Child) ExitStatus() int {
	if sig := c.KilledBy(); sig != 0 {
		return app.ExitSignal + int(sig)
	}
	return c.Status.ExitStatus()
}

// AskedToEnd reports whether coordctl received a termination signal while the command was running.
func (c *Child) AskedToEnd() bool { return c.endSignal != 0 || c.stopping }

// InterruptedBy returns the signal with which coordctl interrupted the job, or 0. The exit code of an interrupted
// command does not show whether its work has finished, because a shell script that traps the signal often exits
// with 0. INT and HUP interrupt a job only if they cancel it; see [Child.checkCancelled].
func (c *Child) InterruptedBy() syscall.Signal {
	switch {
	case c.stopped:
		return syscall.SIGTERM
	case c.terminated, c.cancelled:
		return c.endSignal
	}
	return 0
}

// SucceededBefore reports whether the command had already finished successfully when coordctl tried to stop it.
func (c *Child) SucceededBefore() bool {
	return c.endedBefore && c.ExitStatus() == 0 && c.InterruptedBy() == 0
}

// KilledBy returns the signal that ended the command, or 0.
func (c *Child) KilledBy() syscall.Signal {
	if c.Status.Signaled() {
		return c.Status.Signal()
	}
	return 0
}
