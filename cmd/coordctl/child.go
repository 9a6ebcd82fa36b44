package main

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"coordd.dev/internal/humanize"
)

// A child is the command that coordctl runs.
type child struct {
	cmd        *exec.Cmd
	ownGroup   bool       // it leads a process group that may still have members
	onlyChild  bool       // coordctl had no other children when it started this one
	askedToEnd bool       // it was sent a signal that usually ends a process
	done       chan error // receives the result of Wait, once

	startTimes map[int]string // start of each process that runningProcesses has found, by pid

	endedBefore bool          // it had ended by itself when it was to be stopped
	overrun     time.Duration // how long it ran although it was to be stopped; 0 if it was stopped in time
}

// A process is the command, or one that the command has started.
type process struct {
	pid, parent, group, session int

	name   string
	start  string // in ticks of the kernel; with the pid it identifies a process even if the pid is used again
	zombie bool   // it has ended, but its parent has not waited for it
}

// lookUpCommand finds the command before coordctl acquires anything for it. The command gets the
// streams of coordctl themselves, not copies, so that it can use a terminal.
func (a *app) lookUpCommand(argv []string) (*exec.Cmd, *failure) {
	path, err := exec.LookPath(argv[0])
	if err != nil && !errors.Is(err, exec.ErrDot) { // it may be in the current directory, if PATH says so
		return nil, startFailure(argv[0], err)
	}
	cmd := &exec.Cmd{Path: path, Args: argv}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = a.stdin, a.stdout, a.stderr
	return cmd, nil
}

// startChild starts the command. If there is a controlling terminal, the command stays in the process
// group of coordctl, so that the terminal signals it as it does other commands. Without a terminal it
// gets a process group, to which signals are sent.
func startChild(cmd *exec.Cmd, r *zombieReaper) (*child, error) {
	c := &child{cmd: cmd, ownGroup: !hasControllingTerminal(), done: make(chan error, 1), startTimes: make(map[int]string)}
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: c.ownGroup}
	dieWithParent(cmd.SysProcAttr)

	started := make(chan error)
	go func() { // ends after it has sent to done
		// The kernel sends the parent-death signal when the thread ends that started the command. The
		// goroutine therefore keeps its thread until the command has ended.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		only, err := r.startCommand(cmd)
		c.onlyChild = only
		if err == nil {
			c.recordStartTime()
		}
		started <- err
		if err == nil {
			c.done <- r.waitCommand(cmd)
		}
	}()
	if err := <-started; err != nil {
		return nil, err
	}
	return c, nil
}

func (c *child) pid() int { return c.cmd.Process.Pid }

// signal sends sig to the command, or to its process group if it leads one. It is no error if the
// command has ended.
func (c *child) signal(sig syscall.Signal) error {
	var err error
	if c.ownGroup {
		err = syscall.Kill(-c.pid(), sig)
	} else {
		err = c.cmd.Process.Signal(sig)
	}
	if errors.Is(err, syscall.ESRCH) || errors.Is(err, os.ErrProcessDone) {
		return nil
	}
	return err
}

// signalAll sends sig to all processes of the command, except for daemons. Whoever survives it shows up
// in runningProcesses. It reports whether the command itself was still running.
func (c *child) signalAll(sig syscall.Signal) (ran bool) {
	attached, _ := c.runningProcesses() // before a parent ends, because its children are found through it
	_ = c.signal(sig)
	for _, p := range attached {
		ran = ran || p.pid == c.pid()
		if signalled := p.pid == c.pid() || c.ownGroup && p.group == c.pid(); !signalled {
			_ = syscall.Kill(p.pid, sig)
		}
	}
	return ran
}

// runningGroup is runningProcesses for systems where only kill(2) tells whether a process group exists.
func (c *child) runningGroup() []process {
	var err error
	if c.ownGroup {
		err = syscall.Kill(-c.pid(), 0)
	} else {
		err = c.cmd.Process.Signal(syscall.Signal(0))
	}
	if errors.Is(err, syscall.ESRCH) || errors.Is(err, os.ErrProcessDone) {
		c.ownGroup = false // the id of the group may be used again
		return nil
	}
	return []process{{pid: c.pid(), group: c.pid(), name: filepath.Base(c.cmd.Path)}}
}

// forward passes a signal of coordctl on to the command.
func (c *child) forward(sig syscall.Signal) error {
	c.askedToEnd = c.askedToEnd || asksToEnd(sig)
	fromTerminal := sig == syscall.SIGINT || sig == syscall.SIGQUIT || sig == syscall.SIGWINCH
	if fromTerminal && !c.ownGroup && inForeground() {
		return nil // the terminal has sent it to the command too, and many programs take a second ^C for "at once"
	}
	return c.signal(sig)
}

// asksToEnd reports whether one of the signals that coordctl catches is meant to end a process.
func asksToEnd(sig os.Signal) bool {
	return sig != syscall.SIGUSR1 && sig != syscall.SIGUSR2 && sig != syscall.SIGWINCH
}

// outcome returns what happened to a command that was to be stopped.
func (c *child) outcome() string {
	switch {
	case c.overrun > 0:
		return "could not be stopped in time, and ran for another " + humanize.Duration(max(c.overrun, time.Millisecond))
	case c.endedBefore:
		return "had ended by itself"
	}
	return "was stopped"
}

// hasControllingTerminal reports whether a terminal can signal this process.
func hasControllingTerminal() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	_ = tty.Close()
	return true
}

// inForeground reports whether keys such as ^C signal this process group, to which the command may
// belong.
func inForeground() bool {
	tty, err := os.Open("/dev/tty")
	if err != nil {
		return false
	}
	defer tty.Close()
	group, err := unix.IoctlGetInt(int(tty.Fd()), unix.TIOCGPGRP)
	return err == nil && group == unix.Getpgrp()
}

// exitStatus returns the exit code for the result of Wait.
func exitStatus(err error) int {
	if err == nil || errors.Is(err, exec.ErrWaitDelay) { // only a process that it left behind still has its stdin
		return 0
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
			return exitSignal + int(status.Signal())
		}
		return exit.ExitCode()
	}
	return exitCoordctl // it is unknown how the command ended
}

// startFailure returns why a command cannot be started. The exit code tells whether it exists.
func startFailure(name string, err error) *failure {
	f := &failure{action: "run " + humanize.Quote(name), reason: "cannot be run", code: exitCannotRun}
	var path *fs.PathError
	var lookup *exec.Error
	switch {
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, fs.ErrNotExist):
		f.reason, f.code = "command not found", exitNoCommand
	case errors.As(err, &path):
		f.reason = path.Err.Error()
	case errors.As(err, &lookup):
		f.reason = lookup.Err.Error()
	case errors.Is(err, os.ErrInvalid):
	default:
		f.reason = err.Error()
	}
	if errors.Is(err, syscall.ENOEXEC) {
		f.hint = "if it is a script, begin it with a line like #!/bin/sh"
	}
	return f
}

// A zombieReaper waits for ended processes that coordctl did not start. The kernel makes coordctl their
// parent if their own has ended, because it is process 1 of a container or has called adoptOrphans.
// Without a parent that waits for them they would stay in the process table as zombies.
//
// os/exec waits for the command itself, because it needs the exit status. The zero value reaps nothing
// until start is called.
type zombieReaper struct {
	childSignals chan os.Signal // SIGCHLD
	done         chan struct{}  // closed when the goroutine of start has returned

	// startCommand holds mu until it has set commandPID, so that reap never takes the command for an
	// orphan.
	mu         sync.Mutex
	commandPID int // 0 if there is no command
}

// start begins to reap.
func (r *zombieReaper) start() {
	r.childSignals, r.done = make(chan os.Signal, 1), make(chan struct{})
	signal.Notify(r.childSignals, syscall.SIGCHLD)
	go func() {
		defer close(r.done)
		for range r.childSignals {
			r.reap()
		}
	}()
}

func (r *zombieReaper) stop() {
	signal.Stop(r.childSignals)
	close(r.childSignals)
	<-r.done
}

func (r *zombieReaper) reap() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for {
		pid, _ := endedChild()
		if pid == 0 || pid == r.commandPID { // waitCommand reaps the zombies behind the command
			return
		}
		_, _ = syscall.Wait4(pid, nil, syscall.WNOHANG, nil) // it has ended
	}
}

// startCommand starts the command. It reports whether the command is the only child of coordctl. A
// shell that is replaced by coordctl, with exec, leaves it the children that it had.
func (r *zombieReaper) startCommand(cmd *exec.Cmd) (only bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	_, others := endedChild()
	if err := cmd.Start(); err != nil {
		return false, err
	}
	r.commandPID = cmd.Process.Pid
	return !others, nil
}

// waitCommand waits for the command that startCommand has started.
func (r *zombieReaper) waitCommand(cmd *exec.Cmd) error {
	err := cmd.Wait()
	r.mu.Lock()
	r.commandPID = 0
	r.mu.Unlock()
	if r.childSignals != nil {
		r.reap()
	}
	return err
}
