package process

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/humanize"
)

// A Child is the command that coordctl runs.
type Child struct {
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

// LookUp finds the command before coordctl acquires anything for it. The command gets the
// streams of coordctl themselves, not copies, so that it can use a terminal.
func LookUp(a *app.App, argv []string) (*exec.Cmd, *app.Failure) {
	path, err := exec.LookPath(argv[0])
	if err != nil && !errors.Is(err, exec.ErrDot) { // it may be in the current directory, if PATH says so
		return nil, StartFailure(argv[0], err)
	}
	cmd := &exec.Cmd{Path: path, Args: argv}
	cmd.Stdin, cmd.Stdout, cmd.Stderr = a.Stdin, a.Stdout, a.Stderr
	return cmd, nil
}

// Start starts the command. If there is a controlling terminal, the command stays in the process
// group of coordctl, so that the terminal signals it as it does other commands. Without a terminal it
// gets a process group, to which signals are sent.
func Start(cmd *exec.Cmd, r *Reaper) (*Child, error) {
	c := &Child{cmd: cmd, ownGroup: !hasControllingTerminal(), done: make(chan error, 1), startTimes: make(map[int]string)}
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

func (c *Child) pid() int { return c.cmd.Process.Pid }

// signal sends sig to the command, or to its process group if it leads one. It is no error if the
// command has ended.
func (c *Child) signal(sig syscall.Signal) error {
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
func (c *Child) signalAll(sig syscall.Signal) (ran bool) {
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
func (c *Child) runningGroup() []process {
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
func (c *Child) forward(sig syscall.Signal) error {
	c.askedToEnd = c.askedToEnd || AsksToEnd(sig)
	fromTerminal := sig == syscall.SIGINT || sig == syscall.SIGQUIT || sig == syscall.SIGWINCH
	if fromTerminal && !c.ownGroup && inForeground() {
		return nil // the terminal has sent it to the command too, and many programs take a second ^C for "at once"
	}
	return c.signal(sig)
}

// AsksToEnd reports whether one of the signals that coordctl catches is meant to end a process.
func AsksToEnd(sig os.Signal) bool {
	return sig != syscall.SIGUSR1 && sig != syscall.SIGUSR2 && sig != syscall.SIGWINCH
}

// Outcome returns what happened to a command that was to be stopped.
func (c *Child) Outcome() string {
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

// ExitStatus returns the exit code for the result of Wait.
func ExitStatus(err error) int {
	if err == nil || errors.Is(err, exec.ErrWaitDelay) { // only a process that it left behind still has its stdin
		return 0
	}
	if exit, ok := errors.AsType[*exec.ExitError](err); ok {
		if status, ok := exit.Sys().(syscall.WaitStatus); ok && status.Signaled() {
			return app.ExitSignal + int(status.Signal())
		}
		return exit.ExitCode()
	}
	return app.ExitCoordctl // it is unknown how the command ended
}

// StartFailure returns why a command cannot be started. The exit code tells whether it exists.
func StartFailure(name string, err error) *app.Failure {
	f := &app.Failure{Action: "run " + humanize.Quote(name), Reason: "cannot be run", Code: app.ExitCannotRun}
	var path *fs.PathError
	var lookup *exec.Error
	switch {
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, fs.ErrNotExist):
		f.Reason, f.Code = "command not found", app.ExitNoCommand
	case errors.As(err, &path):
		f.Reason = path.Err.Error()
	case errors.As(err, &lookup):
		f.Reason = lookup.Err.Error()
	case errors.Is(err, os.ErrInvalid):
	default:
		f.Reason = err.Error()
	}
	if errors.Is(err, syscall.ENOEXEC) {
		f.Hint = "if it is a script, begin it with a line like #!/bin/sh"
	}
	return f
}

// AskedToEnd reports whether the command was sent a signal that usually ends a process.
func (c *Child) AskedToEnd() bool { return c.askedToEnd }

// SucceededBefore reports whether the command had exited with 0 already when it was to be stopped.
func (c *Child) SucceededBefore() bool { return c.endedBefore && c.cmd.ProcessState.ExitCode() == 0 }

// KilledBy returns the signal that ended the command, or 0.
func (c *Child) KilledBy() syscall.Signal {
	if state := c.cmd.ProcessState; state != nil {
		if status, ok := state.Sys().(syscall.WaitStatus); ok && status.Signaled() {
			return status.Signal()
		}
	}
	return 0
}
