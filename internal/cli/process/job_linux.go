package process

import (
	"bytes"
	"fmt"
	"os"
	"strconv"
	"syscall"

	"golang.org/x/sys/unix"
)

// dieWithParent makes the kernel kill the command when the thread that started it exits. The command therefore dies
// if the keeper is killed. This has no effect on a program that changes its user, such as sudo.
func dieWithParent(attr *syscall.SysProcAttr) { attr.Pdeathsig = syscall.SIGKILL }

// adoptOrphans makes this process a child subreaper, so that it becomes the parent of its orphaned
// descendants. It reports whether the kernel supports that.
func adoptOrphans() bool { return unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0) == nil }

// setName sets the name that ps and /proc show for this process, if there is a /proc.
func setName(name string) { _ = os.WriteFile("/proc/self/comm", []byte(name), 0) }

// endingSignals returns additional terminating signals that only users and service managers send. systemd
// stops containers with SIGRTMIN+3.
func endingSignals() []os.Signal {
	all := []os.Signal{syscall.SIGPWR}
	const first, last = 35, 64 // real-time signals; the C library uses lower ones itself
	for n := first; n <= last; n++ {
		all = append(all, syscall.Signal(n))
	}
	return all
}

// startTime returns a process's start time in clock ticks, or 0 if it is unknown.
func startTime(pid int) uint64 {
	p, _ := readStat(pid)
	return p.start
}

// processes returns all processes. ok is false if /proc is missing or belongs to another process
// namespace.
func processes() ([]process, bool) {
	if !hasOwnProc() {
		return nil, false
	}
	dir, err := os.Open("/proc")
	if err != nil {
		return nil, false
	}
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	if err != nil {
		return nil, false
	}
	all := make([]process, 0, len(names))
	for _, name := range names {
		if pid, err := strconv.Atoi(name); err == nil {
			if p, ok := readStat(pid); ok {
				all = append(all, p)
			}
		}
	}
	return all, true
}

func hasOwnProc() bool {
	self, err := os.Readlink("/proc/self")
	return err == nil && self == strconv.Itoa(os.Getpid())
}

// descendants returns the descendants of root. It may miss a process whose parent or sibling exits during
// the call. ok is false if /proc is unusable or the kernel does not list children.
func descendants(root int) (found []process, ok bool) {
	if !hasOwnProc() {
		return nil, false
	}
	seen := make(map[int]bool)
	for queue := []int{root}; len(queue) > 0; queue = queue[1:] {
		dir := fmt.Sprintf("/proc/%d/task/", queue[0])
		threads, _ := os.ReadDir(dir) // fails if the process has exited
		for _, thread := range threads {
			children, err := os.ReadFile(dir + thread.Name() + "/children")
			ok = ok || err == nil
			for child := range bytes.FieldsSeq(children) {
				pid, _ := strconv.Atoi(string(child))
				if p, exists := readStat(pid); exists && !seen[pid] {
					seen[pid], found, queue = true, append(found, p), append(queue, pid)
				}
			}
		}
	}
	return found, ok
}

// readStat returns a process's state, unless the process is gone. It is called for every process on the
// machine, so it avoids the extra system calls of os.ReadFile.
func readStat(pid int) (process, bool) {
	fd, err := unix.Open(fmt.Sprintf("/proc/%d/stat", pid), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return process{}, false
	}
	defer func() { _ = unix.Close(fd) }()
	var stat [1024]byte // large enough for all the fields that parseStat needs
	n, _ := unix.Read(fd, stat[:])
	return parseStat(stat[:max(n, 0)])
}

// parseStat reads /proc/PID/stat: "pid (name) state ppid pgrp session ...", see proc_pid_stat(5). The
// name may contain spaces and parentheses.
func parseStat(stat []byte) (process, bool) {
	open, end := bytes.IndexByte(stat, '('), bytes.LastIndexByte(stat, ')')
	if open < 1 || end < open {
		return process{}, false
	}
	f := bytes.Fields(stat[end+1:])
	const state, parent, group, session, threads, start, ignored = 0, 1, 2, 3, 17, 19, 30
	if len(f) <= ignored {
		return process{}, false
	}
	number := func(b []byte) int {
		n, _ := strconv.Atoi(string(b)) // the kernel only writes numbers here
		return n
	}
	large := func(b []byte) uint64 {
		n, _ := strconv.ParseUint(string(b), 10, 64)
		return n
	}
	return process{
		pid: number(bytes.TrimSpace(stat[:open])), parent: number(f[parent]), group: number(f[group]), session: number(f[session]),
		name: string(stat[open+1 : end]), start: large(f[start]), ignored: large(f[ignored]), stopped: string(f[state]) == "T",
		// If a process in state Z still has other threads, only its main thread has exited, so it is not a zombie.
		zombie: (string(f[state]) == "Z" || string(f[state]) == "X") && number(f[threads]) <= 1,
	}, true
}
