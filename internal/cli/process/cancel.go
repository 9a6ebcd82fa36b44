package process

import (
	"slices"
	"syscall"
)

// A cancellation records the termination signals that a job has received. While the command is running, it
// is up to the command how to react. Once it has exited, coordctl terminates its remaining subprocesses and
// waits for them.
type cancellation struct {
	askedToEnd  bool // coordctl has received such a signal
	terminated  bool // one was neither INT nor HUP, which may also mean "cancel this query" or "reload"
	interrupted bool // one was not HUP
	cancelled   bool // the command has ended, and the rest of the job has to end too

	before        []process    // the processes that ran at the last signal, without daemons
	daemonsBefore []process    // the daemons among them
	unreached     map[int]bool // processes that the signal does not end: pids, and negative ids of groups
}

// noteSignal records which processes are running when a signal arrives, and which of them it does not
// reach.
func (c *Child) noteSignal(sig syscall.Signal, attached, daemons []process) {
	c.askedToEnd = true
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

// checkCancelled decides whether a signal has cancelled the job. The command has just ended.
func (c *Child) checkCancelled() bool {
	switch {
	case c.confined:
		c.cancelled = true
		if !c.interrupted {
			c.before, c.unreached = nil, make(map[int]bool)
		}
	case c.askedToEnd && !c.terminated && c.ExitStatus() == 0: // it may have handled the signal and finished normally
		attached, _ := c.running()
		c.cancelled = slices.ContainsFunc(attached, func(p process) bool { return slices.ContainsFunc(c.before, p.is) })
	case c.askedToEnd:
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

// includes reports whether a daemon must stop with a cancelled job. A daemon that started after the signal
// keeps running, because it may be a service that a trap has restarted.
func (c *cancellation) includes(daemon process) bool {
	return c.cancelled && (slices.ContainsFunc(c.before, daemon.is) ||
		slices.ContainsFunc(c.daemonsBefore, func(p process) bool { return p.session == daemon.session }))
}

// terminateOrphans sends TERM once to the processes that the signal has not reached. It leaves those alone whose
// parent still runs, because timeout(1), sudo and an inner coordctl pass the signal on themselves.
func (c *Child) terminateOrphans(running []process) {
	if c.confined {
		c.noteNewGroups(running)
	}
	orphaned := map[int]bool{c.root: true} // the children of these have no parent that is cleaning up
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
