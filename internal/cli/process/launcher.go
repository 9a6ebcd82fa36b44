package process

import (
	"encoding/gob"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

// A Command is a program to run.
type Command struct {
	Path string
	Args []string // with the name of the program
	Env  []string // if a variable is there twice, the last one counts

	HasInput bool // the command reads Input instead of the standard input of coordctl
	Input    []byte
}

// LookUp finds the command before coordctl acquires anything for it.
func LookUp(argv []string) (*Command, *app.Failure) {
	path, err := exec.LookPath(argv[0])
	if err != nil && !errors.Is(err, exec.ErrDot) { // allow a program in the current directory if PATH includes it
		return nil, startFailure(argv[0], err)
	}
	return &Command{Path: path, Args: argv}, nil
}

// A Launcher starts commands one at a time. They inherit coordctl's standard streams directly, rather than
// through pipes, so that they can use a terminal.
type Launcher struct {
	app      *app.App
	terminal bool        // coordctl has a controlling terminal
	keeper   *keeperConn // the keeper for the next command; nil if none is running yet
	witness  witness
	deadline func() time.Time // nil unless the jobs are confined
	scanning *sync.Mutex      // nil unless the jobs are confined
}

// A keeperConn is coordctl's connection to a keeper process.
type keeperConn struct {
	*helper
	started uint64 // the keeper's start time, in clock ticks
	out     *gob.Encoder
	reports chan report // closed when the keeper exits
	ready   bool        // the keeper's first report has been received
}

// NewLauncher returns a launcher, which the caller must close. It starts the helpers immediately, so that
// they initialize while coordctl contacts the cluster.
func NewLauncher(a *app.App) *Launcher {
	adoptOrphans() // in case a keeper is killed
	l := &Launcher{app: a, terminal: hasControllingTerminal()}
	l.keeper, _ = l.startKeeper() // if this fails, Start tries again
	if l.terminal {
		l.witness.start()
	}
	return l
}

// Close ends the helpers.
func (l *Launcher) Close() {
	l.witness.stop()
	if l.keeper != nil {
		l.keeper.stop()
		l.keeper = nil
	}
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

func (l *Launcher) startKeeper() (*keeperConn, error) {
	// If the leader of coordctl's process group is outside the PID namespace, the group has no id here. The
	// command can then join the group only by inheriting it, so the keeper must stay in that group.
	ownGroup := !l.terminal || syscall.Getpgrp() != 0
	cmd := &exec.Cmd{Stdout: l.app.Stdout, Stderr: l.app.Stderr, SysProcAttr: &syscall.SysProcAttr{Setpgid: ownGroup}}
	if !l.confines() {
		cmd.Stdin = l.app.Stdin
	}
	h, err := startHelper(keeperName, cmd)
	if err != nil {
		return nil, err
	}
	k := &keeperConn{helper: h, started: startTime(h.cmd.Process.Pid), out: gob.NewEncoder(h.conn), reports: make(chan report)}
	go func() { // runs until the keeper exits
		defer close(k.reports)
		for in := gob.NewDecoder(h.conn); ; {
			var r report
			if in.Decode(&r) != nil {
				return
			}
			k.reports <- r
		}
	}()
	return k, nil
}

func (k *keeperConn) stop() {
	k.helper.stop()
	for range k.reports {
	}
}

// Start starts a command, which the caller must pass to [Supervisor.Supervise]. If there is a controlling
// terminal, the command stays in the process group of coordctl, so that the terminal signals it as it does other
// commands. Without a terminal it gets a process group of its own.
func (l *Launcher) Start(cmd *Command) (*Child, *app.Failure) {
	r := request{Command: *cmd, OwnGroup: !l.terminal}
	r.Env = (&exec.Cmd{Env: cmd.Env}).Environ()
	if l.terminal {
		r.Group = syscall.Getpgrp()
	}
	c := &Child{launcher: l}
	err := l.send(c, r)
	if err != nil { // somebody may have killed the keeper while coordctl was waiting
		c.release()
		err = l.send(c, r)
	}
	if err != nil {
		c.release()
		return nil, &app.Failure{Action: "run " + display.Quote(cmd.Args[0]), Reason: err.Error(), Code: app.ExitCoordctl}
	}
	answer := <-c.keeper.reports
	if answer.PID == 0 {
		c.release()
		if answer.Errno == 0 {
			return nil, &app.Failure{Action: "run " + display.Quote(cmd.Args[0]), Reason: keeperName + " was killed", Code: app.ExitCoordctl}
		}
		return nil, startFailure(cmd.Args[0], &fs.PathError{Op: "exec", Path: cmd.Path, Err: answer.Errno})
	}
	c.job = newJob(c.keeper.cmd.Process.Pid, answer)
	c.ownGroup, c.name = r.OwnGroup, cmd.Path
	c.confined, c.scanning = l.confines(), l.scanning
	return c, nil
}

// send assigns a keeper to c and sends it the request. If send returns an error, the command was not started.
func (l *Launcher) send(c *Child, r request) (err error) {
	if c.keeper, l.keeper = l.keeper, nil; c.keeper == nil {
		if c.keeper, err = l.startKeeper(); err != nil {
			return err
		}
	}
	if !c.keeper.ready {
		_, c.keeper.ready = <-c.keeper.reports
	}
	// Reset the witness as late as possible, because the command misses any signal sent before it starts.
	if l.terminal {
		l.witness.reset()
	}
	if l.confines() {
		r.Deadline = instantOf(l.deadline())
	}
	if err := c.keeper.out.Encode(r); err != nil {
		return fmt.Errorf("send request to %s: %w", keeperName, err)
	}
	return nil
}

// startFailure converts an error from starting a command into a Failure. The exit code distinguishes a
// missing command from one that cannot be run.
func startFailure(name string, err error) *app.Failure {
	f := &app.Failure{Action: "run " + display.Quote(name), Reason: "cannot be run", Code: app.ExitCannotRun}
	var path *fs.PathError
	var lookup *exec.Error
	switch {
	case errors.Is(err, exec.ErrNotFound), errors.Is(err, fs.ErrNotExist):
		f.Reason, f.Code = "command not found", app.ExitNoCommand
		if needsShell(name) {
			f.Hint = "coordctl runs the command without a shell: use -- sh -c 'COMMAND'"
		}
	case errors.As(err, &path):
		f.Reason = path.Err.Error()
	case errors.As(err, &lookup):
		f.Reason = lookup.Err.Error()
	case errors.Is(err, os.ErrInvalid):
	default:
		f.Reason = err.Error()
	}
	if errors.Is(err, syscall.ENOEXEC) {
		f.Hint = "if it is a script, add a shebang line such as #!/bin/sh"
	}
	return f
}

// needsShell reports whether a command name looks like a shell builtin, an assignment or a whole command line.
func needsShell(name string) bool {
	builtins := []string{".", "!", "{", "[[", "cd", "command", "eval", "exec", "export", "for", "if", "set", "source", "ulimit", "umask", "while"}
	return slices.Contains(builtins, name) || strings.ContainsAny(name, "= \t;&|<>$(")
}
