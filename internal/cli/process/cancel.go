package process

import (
	"slices"
	"syscall"
)

// A cancellation records the termination signals that a job has received. While the command is running, it is up to the
// command how to react. Once the command has exited, coordctl terminates the remaining subprocesses and waits for them.
type cancellation struct {
	endSignal syscall.Signal // the last termination signal that coordctl has forwarded, or 0

	terminated  bool // a signal other than INT or HUP arrived; those two can also mean "cancel this query" or "reload"
	interrupted bool // a termination signal other than HUP arrived
	cancelled   bool // the command has exited, and the job's other processes must exit too

	before        []process    // the non-daemon processes that were running when the last signal arrived
	daemonsBefore []process    // the daemons that were running at that time
	unreached     map[int]bool // the pids and negated group ids that the signal did not reach, or that ignore it
}

// noteSignal records which processes are running when a signal arrives, and which of them it does not
// reach.
func (c *Child) noteSignal(sig syscall.Signal, attached, daemons []process) {
	c.endSignal = sig
	c.interrupted = c.interrupted || sig != syscall.SIGHUP
	c.terminated = c.terminated || sig != syscall.SIGINT && sig != syscall.SIGHUP
	c.before, c.daemonsBefore, c.unreached = attached, daemons, make(map[int]bool)
	for _, p := range slices.Concat(attached, daemons) {
		switch {
		case p.group != c.group():
			c.unreached[-p.group] = true
		// A shell's background commands ignore INT and QUIT. A program that ignores only INT is probably cleaning
		// up, so it is left alone until the user sends another signal.
		case (sig == syscall.SIGINT || sig == syscall.SIGQUIT) && p.ignores(syscall.SIGINT) && (p.ignores(syscall.SIGQUIT) || c.cancelled):
			c.unreached[p.pid] = true
		}
	}
}

// checkCancelled reports whether a signal has cancelled the job. It is called right after the command exits.
func (c *Child) checkCancelled() bool {
	switch {
	case c.confined:
		c.cancelled = true
		if !c.interrupted {
			c.before, c.unreached = nil, make(map[int]bool)
		}
	// The command may have handled the signal and finished normally.
	case c.endSignal != 0 && !c.terminated && c.ExitStatus() == 0:
		attached, _ := c.running()
		c.cancelled = slices.ContainsFunc(attached, func(p process) bool { return slices.ContainsFunc(c.before, p.is) })
	case c.endSignal != 0:
		c.cancelled = true
	case c.KilledBy() != 0: // the signal went to the command alone
		attached, _ := c.running()
		c.cancelled, c.unreached = true, make(map[int]bool)
		for _, p := range attached {
			if c.launcher.terminal && p.group == c.group() {
				c.unreached[p.pid] = true
			} else {
				c.unreached[-p.group] = true
			}
		}
	}
	return c.cancelled
}

// includes reports whether a daemon must stop when its job is cancelled. A daemon that started after the signal keeps
// running, because it may be a service that a shell trap has restarted.
func (c *cancellation) includes(daemon process) bool {
	return c.cancelled && (slices.ContainsFunc(c.before, daemon.is) ||
		slices.ContainsFunc(c.daemonsBefore, func(p process) bool { return p.session == daemon.session }))
}

// terminateOrphans sends TERM once to the processes that the signal has not reached. It skips a process whose
// parent is still running, because timeout(1), sudo and a nested coordctl forward the signal themselves.
func (c *Child) terminateOrphans(running []process) {
	if c.confined {
		c.noteNewGroups(running)
	}
	// A process counts as an orphan if its parent is in this set, because such a parent will not clean up.
	orphaned := map[int]bool{c.root: true}
	for _, p := range running {
		switch {
		case !orphaned[p.parent]:
		case c.unreached[-p.group] && p.group > 1 && p.group != syscall.Getpgrp():
			delete(c.unreached, -p.group)
			_ = syscall.Kill(-p.group, syscall.SIGTERM)
			_ = syscall.Kill(-p.group, syscall.SIGCONT)
		case c.unreached[p.pid]:
			delete(c.unreached, p.pid)
			orphaned[p.pid] = true
			_ = syscall.Kill(p.pid, syscall.SIGTERM)
			resume([]process{p})
		}
	}
}
