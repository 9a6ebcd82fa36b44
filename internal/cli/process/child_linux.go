package process

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// dieWithParent lets the kernel kill the command when the thread that starts it ends, which also
// happens when coordctl is killed. It has no effect on a program that changes its user, such as sudo.
func dieWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }

// AdoptOrphans makes coordctl the parent of each process whose parent has ended, if the command started
// it. runningProcesses finds it that way.
func AdoptOrphans() { _ = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) } // fails before Linux 3.4

// EndingSignals returns the signals that end a process and that only people and service managers send.
// systemd stops containers with SIGRTMIN+3.
func EndingSignals() []os.Signal {
	all := []os.Signal{syscall.SIGPWR}
	const first, last = 35, 64 // real-time signals; the C library uses lower ones itself
	for n := first; n <= last; n++ {
		all = append(all, syscall.Signal(n))
	}
	return all
}

// recordStartTime notes when the command was started, because another process may get its pid later.
func (c *Child) recordStartTime() {
	if stat, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", c.pid())); err == nil {
		if p, ok := parseStat(stat); ok {
			c.startTimes[p.pid] = p.start
		}
	}
}

// runningProcesses returns the processes of the command that have not ended: the command, its process
// group if it leads one, and all that these have started. detached are those with a session of their
// own, as daemons have.
func (c *Child) runningProcesses() (attached, detached []process) {
	all, ok := processes()
	if !ok {
		return c.runningGroup(), nil
	}
	self := os.Getpid()
	session, err := unix.Getsid(0)
	if err != nil {
		return c.runningGroup(), nil
	}
	began, identified := c.startTimes[c.pid()]
	reused := identified && slices.ContainsFunc(all, func(p process) bool { return p.pid == c.pid() && p.start != began })
	c.ownGroup = c.ownGroup && !reused // the id of a group is only used again after the group has ended
	var queue []process                // processes of the command whose children are not found yet
	children := make(map[int][]process)
	shown := false // /proc shows the command or a member of its process group, perhaps as a zombie
	for _, p := range all {
		member := p.pid == c.pid() && !reused || c.ownGroup && p.group == c.pid()
		shown = shown || member
		switch {
		case p.pid == self:
		case member, c.onlyChild && p.parent == self, c.startTimes[p.pid] == p.start:
			queue = append(queue, p)
		default:
			children[p.parent] = append(children[p.parent], p)
		}
	}
	for len(queue) > 0 {
		p := queue[0]
		queue = append(queue[1:], children[p.pid]...)
		c.startTimes[p.pid] = p.start // finds the process again if its parent ends
		switch {
		case p.zombie:
		case p.session == session, p.session == c.pid():
			attached = append(attached, p)
		default:
			detached = append(detached, p)
		}
	}
	if !shown { // /proc may hide the processes of other users
		attached = append(attached, c.runningGroup()...)
	}
	return attached, detached
}

// processes returns all processes. ok is false if /proc is missing or belongs to another process
// namespace.
func processes() ([]process, bool) {
	self, err := os.Readlink("/proc/self")
	if err != nil || self != strconv.Itoa(os.Getpid()) {
		return nil, false
	}
	paths, err := filepath.Glob("/proc/[0-9]*/stat")
	if err != nil {
		return nil, false
	}
	all := make([]process, 0, len(paths))
	for _, path := range paths {
		stat, err := os.ReadFile(path)
		if err != nil {
			continue // the process has ended
		}
		if p, ok := parseStat(stat); ok {
			all = append(all, p)
		}
	}
	return all, true
}

// parseStat reads /proc/PID/stat: "pid (name) state ppid pgrp session ...", see proc_pid_stat(5). The
// name may contain spaces and parentheses.
func parseStat(stat []byte) (process, bool) {
	open, end := bytes.IndexByte(stat, '('), bytes.LastIndexByte(stat, ')')
	if open < 1 || end < open {
		return process{}, false
	}
	f := bytes.Fields(stat[end+1:])
	const state, parent, group, session, threads, start = 0, 1, 2, 3, 17, 19
	if len(f) <= start {
		return process{}, false
	}
	number := func(b []byte) int {
		n, _ := strconv.Atoi(string(b)) // the kernel only writes numbers here
		return n
	}
	return process{
		pid: number(bytes.TrimSpace(stat[:open])), parent: number(f[parent]), group: number(f[group]), session: number(f[session]),
		name: string(stat[open+1 : end]), start: string(f[start]),
		// If a zombie has threads, only its first thread has ended, and the process still runs.
		zombie: (string(f[state]) == "Z" || string(f[state]) == "X") && number(f[threads]) <= 1,
	}, true
}

// childInfo is the siginfo_t of waitid(2). unix.Siginfo does not export the pid.
type childInfo struct {
	_   [3]int32
	_   [0]uintptr // aligns the next field as the kernel does
	pid int32
	_   [112]byte
}

// endedChild returns a child of coordctl that has ended and was not waited for, or 0. It does not wait
// for it. children is false if coordctl has no children.
func endedChild() (pid int, children bool) {
	for {
		var info childInfo
		err := unix.Waitid(unix.P_ALL, 0, (*unix.Siginfo)(unsafe.Pointer(&info)), unix.WEXITED|unix.WNOHANG|unix.WNOWAIT, nil)
		if !errors.Is(err, unix.EINTR) {
			return int(info.pid), err == nil
		}
	}
}
