package daemons

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"time"
)

// A Process is a program that can be started repeatedly. Changes to its fields take effect at the next Start.
// Its methods are safe for concurrent use; for example, one goroutine can kill the process while another waits
// for it to exit.
type Process struct {
	Name    string // for messages
	Binary  string
	Args    []string
	Env     []string // in addition to the environment of this process
	LogFile string   // the process's output is appended to this file
	Launch  Launcher // nil means (*exec.Cmd).Start

	mu   sync.Mutex
	last *run // nil once a method has reported the run's exit
}

// A Launcher starts a command, for example in a network namespace.
type Launcher func(*exec.Cmd) error

// A run is one execution of the process, from start to exit.
type run struct {
	cmd   *exec.Cmd
	ended chan struct{} // closed when the process exits
	err   error         // the result of cmd.Wait; set before ended is closed
}

func (r *run) isRunning() bool {
	if r == nil {
		return false
	}
	select {
	case <-r.ended:
		return false
	default:
		return true
	}
}

// Start starts the process. It returns an error if the process is already running.
func (p *Process) Start() error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.last.isRunning() {
		return fmt.Errorf("start %s: it already runs", p.Name)
	}
	log, err := os.OpenFile(p.LogFile, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	defer log.Close() // the process has its own descriptor
	cmd := exec.Command(p.Binary, p.Args...)
	cmd.Env = append(os.Environ(), p.Env...)
	cmd.Stdout, cmd.Stderr = log, log
	launch := p.Launch
	if launch == nil {
		launch = (*exec.Cmd).Start
	}
	if err := launch(cmd); err != nil {
		return fmt.Errorf("start %s: %w", p.Name, err)
	}
	r := &run{cmd: cmd, ended: make(chan struct{})}
	go func() {
		r.err = cmd.Wait()
		close(r.ended)
	}()
	p.last = r
	return nil
}

// lastRun returns the most recent run, or nil if a method has already reported its exit.
func (p *Process) lastRun() *run {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.last
}

// forget makes lastRun return nil. The caller is responsible for reporting the run's exit.
func (p *Process) forget(r *run) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.last == r {
		p.last = nil
	}
}

// PID returns the process id, or 0 if the process is not running.
func (p *Process) PID() int {
	if r := p.lastRun(); r.isRunning() {
		return r.cmd.Process.Pid
	}
	return 0
}

// Signal sends a signal to the process.
func (p *Process) Signal(s syscall.Signal) error {
	r := p.lastRun()
	if r == nil {
		return fmt.Errorf("signal %s: %w", p.Name, os.ErrProcessDone)
	}
	if err := r.cmd.Process.Signal(s); err != nil {
		return fmt.Errorf("signal %s: %w", p.Name, err)
	}
	return nil
}

// Kill sends SIGKILL to the process and waits for it to exit.
func (p *Process) Kill() error {
	r := p.lastRun()
	if err := p.Signal(syscall.SIGKILL); err != nil {
		return err
	}
	<-r.ended // r.err only says that it was killed
	p.forget(r)
	return nil
}

// Terminate sends SIGTERM to the process and waits for it to exit. It returns an error if the exit code is not 0.
func (p *Process) Terminate() error {
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	return p.awaitStop()
}

// awaitStop waits for a process to exit after SIGTERM, and kills it if that takes too long.
func (p *Process) awaitStop() error {
	r := p.lastRun()
	if r == nil {
		return nil
	}
	kill := time.AfterFunc(stopTimeout, func() { _ = r.cmd.Process.Kill() })
	<-r.ended
	kill.Stop()
	p.forget(r)
	if r.err != nil {
		return fmt.Errorf("stop %s: %w; its log is %s", p.Name, r.err, p.LogFile)
	}
	return nil
}

// AwaitExit waits for the process to exit by itself. It returns the exit code, or -1 if the process was
// terminated by a signal. If ctx is done first, AwaitExit kills the process and returns an error.
func (p *Process) AwaitExit(ctx context.Context) (code int, err error) {
	r := p.lastRun()
	if r == nil {
		return 0, fmt.Errorf("await the end of %s: %w", p.Name, os.ErrProcessDone)
	}
	stop := context.AfterFunc(ctx, func() { _ = r.cmd.Process.Kill() })
	<-r.ended
	p.forget(r)
	if !stop() {
		return 0, fmt.Errorf("%s did not end: %w; its log is %s", p.Name, context.Cause(ctx), p.LogFile)
	}
	if exit, ok := errors.AsType[*exec.ExitError](r.err); ok {
		return exit.ExitCode(), nil
	}
	if r.err != nil {
		return 0, fmt.Errorf("await the end of %s: %w", p.Name, r.err)
	}
	return 0, nil
}

// Done returns a channel that is closed when the process exits, or nil if the process is not running.
func (p *Process) Done() <-chan struct{} {
	if r := p.lastRun(); r != nil {
		return r.ended
	}
	return nil
}

// Starve slows the process down until stop is called, by letting it run for only the given fraction of the
// time, from 0 to 1. The process may exit and be restarted in the meantime. Do not send it SIGSTOP or SIGCONT.
func (p *Process) Starve(share float64) (stop func() error, err error) {
	if share < 0 || share > 1 {
		return nil, fmt.Errorf("starve %s: the share %v is not between 0 and 1", p.Name, share)
	}
	const period = 100 * time.Millisecond
	running := time.Duration(share * float64(period))
	stopping, done := make(chan struct{}), make(chan struct{})
	go func() {
		defer close(done)
		for {
			// Signal fails only while the process is not running.
			_ = p.Signal(syscall.SIGSTOP)
			if !sleep(period-running, stopping) {
				return
			}
			_ = p.Signal(syscall.SIGCONT)
			if !sleep(running, stopping) {
				return
			}
		}
	}()
	return func() error {
		close(stopping)
		<-done
		if err := p.Signal(syscall.SIGCONT); !errors.Is(err, os.ErrProcessDone) {
			return err
		}
		return nil
	}, nil
}

// sleep waits for d. It returns false if stopping is closed first.
func sleep(d time.Duration, stopping <-chan struct{}) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-stopping:
		return false
	}
}

// A Usage describes a process's resource usage.
type Usage struct {
	Files      int   // open descriptors
	Memory     int64 // resident bytes
	PeakMemory int64 // peak resident bytes since the process started
}

// Usage reads the process's resource usage from /proc, so it works only on Linux.
func (p *Process) Usage() (Usage, error) {
	dir := fmt.Sprintf("/proc/%d", p.PID())
	files, err := os.ReadDir(dir + "/fd")
	if err != nil {
		return Usage{}, fmt.Errorf("read usage of %s: %w", p.Name, err)
	}
	status, err := os.ReadFile(dir + "/status")
	if err != nil {
		return Usage{}, fmt.Errorf("read usage of %s: %w", p.Name, err)
	}
	u := Usage{Files: len(files)}
	for name, bytes := range map[string]*int64{"\nVmRSS:": &u.Memory, "\nVmHWM:": &u.PeakMemory} {
		_, value, _ := strings.Cut(string(status), name)
		if _, err := fmt.Sscanf(value, "%d kB", bytes); err != nil {
			return Usage{}, fmt.Errorf("read usage of %s: %w", p.Name, err)
		}
		*bytes <<= 10
	}
	return u, nil
}

// startAll starts processes of one kind and waits until they are ready. It stops at the first error.
func startAll[P interface {
	Start() error
	AwaitReady(ctx context.Context) error
}](ctx context.Context, processes []P) error {
	for _, p := range processes {
		if err := p.Start(); err != nil {
			return err
		}
	}
	for _, p := range processes {
		if err := p.AwaitReady(ctx); err != nil {
			return err
		}
	}
	return nil
}
