package process

import (
	"encoding/gob"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"runtime"
	"slices"
	"syscall"
	"time"

	"coordd.dev/internal/cli/app"
)

// A request asks the keeper to start a command. A request without a command only updates the deadline.
type request struct {
	Command
	OwnGroup bool    // the command is to lead a process group
	Group    int     // otherwise it joins this one; 0: that of the keeper
	Deadline instant // at which the keeper kills a confined job; 0 for other jobs
}

// A report is the keeper's view of a job. The keeper sends one when it is ready for its first request, one
// in response to each request, and one whenever a field changes.
type report struct {
	Adopts  bool               // orphans become children of the keeper
	PID     int                // of the command; 0 if it was not started
	Errno   syscall.Errno      // why it was not started
	Ended   bool               // the command has ended
	Status  syscall.WaitStatus // how it has ended
	Reaped  int                // how many children have ended after the command
	Empty   bool               // the keeper has no children left
	Expired bool               // the keeper has killed the job at its deadline
}

// unreadInputLimit is how long the keeper waits for standard input to be consumed after the command
// exits. The command might have left behind a subprocess that inherited the pipe and has not finished
// reading.
const unreadInputLimit = time.Second

// A keeper is the state of the helper process that is the command's parent. coordctl kills a keeper that it
// no longer needs, so a closed connection means that coordctl has died.
type keeper struct {
	job
	parent     int // coordctl's pid
	out        *gob.Encoder
	signals    <-chan os.Signal
	awaitInput func() // waits until the command's input has been written to its pipe
}

// keep is the keeper's main loop.
func keep(conn *os.File, signals <-chan os.Signal) {
	runtime.LockOSThread() // the parent-death signal is tied to the thread that started the command
	k := keeper{job: newJob(os.Getpid(), report{Adopts: adoptOrphans()}), parent: os.Getppid(), out: gob.NewEncoder(conn), signals: signals}
	children := make(chan os.Signal, 1)
	signal.Notify(children, syscall.SIGCHLD)
	requests := make(chan request)
	go func() { // runs until the connection closes or the process exits
		defer close(requests)
		for in := gob.NewDecoder(conn); ; {
			var r request
			if in.Decode(&r) != nil {
				return
			}
			requests <- r
		}
	}()
	deadline := app.NewTimer(0)
	for told := (report{PID: -1}); ; {
		if told != k.report {
			told = k.report
			_ = k.out.Encode(told) // fails if coordctl has died, in which case requests is closed too
		}
		select {
		case sig := <-signals:
			k.relay(sig)
		case <-children:
			if k.PID != 0 {
				k.reap()
			}
		case <-deadline.C:
			k.Expired = true
			if k.PID != 0 && !k.Ended {
				// Kill the command first. Searching for the job's other process groups is slow, because all keepers
				// reach their deadline and search at the same time.
				_ = k.signal(syscall.SIGKILL)
			}
			k.killJob("did not renew its lease")
		case r, ok := <-requests:
			if !ok {
				k.killJob("was killed")
				return
			}
			if k.confined = r.Deadline != 0; k.confined {
				deadline.Reset(time.Duration(r.Deadline - instantNow()))
			}
			if r.Path == "" {
				continue
			}
			k.report, k.ownGroup = report{Adopts: k.Adopts}, r.OwnGroup
			if err := k.start(r); err != nil && !errors.As(err, &k.Errno) {
				k.Errno = syscall.EINVAL
			}
		}
	}
}

// start starts the requested command, which inherits the keeper's standard streams.
func (k *keeper) start(r request) (err error) {
	attr := &syscall.ProcAttr{
		Env: r.Env, Files: []uintptr{0, 1, 2},
		Sys: &syscall.SysProcAttr{Setpgid: r.OwnGroup || r.Group != 0, Pgid: r.Group},
	}
	dieWithParent(attr.Sys)
	k.awaitInput = func() {}
	if r.HasInput {
		stdin, w, err := os.Pipe()
		if err != nil {
			return err
		}
		defer func() { _ = stdin.Close() }()
		written := make(chan struct{})
		go func() {
			defer close(written)
			_, _ = w.Write(r.Input) // the command need not read it
			_ = w.Close()
		}()
		attr.Files[0] = stdin.Fd()
		k.awaitInput = func() { _ = w.SetWriteDeadline(time.Now().Add(unreadInputLimit)); <-written }
	}
	if k.PID, err = syscall.ForkExec(r.Path, r.Args, attr); err != nil || r.OwnGroup {
		return err
	}
	// Move the keeper out of the command's session. To the kernel, a parent in the same session looks like a shell
	// with job control, so ^Z would suspend the job even if no shell can resume it. A process group leader cannot
	// leave its session, so the keeper first joins another group.
	if r.Group != 0 {
		_ = syscall.Setpgid(0, r.Group)
	}
	_, _ = syscall.Setsid()
	return nil
}

// relay forwards a signal to coordctl, which is the intended target of `kill $PPID` in a script.
func (k *keeper) relay(sig os.Signal) {
	if sig, ok := sig.(syscall.Signal); ok && os.Getppid() == k.parent {
		_ = syscall.Kill(k.parent, sig)
	}
}

// reap collects the exit status of each child that has exited.
func (k *keeper) reap() {
	k.Empty = reap(func(pid int, status syscall.WaitStatus) {
		switch {
		case k.Ended:
			k.Reaped++
		case pid == k.PID:
			k.Ended, k.Status = true, status
			k.awaitInput()
			for _, sig := range takeSignals(k.signals) {
				k.relay(sig)
			}
		}
	})
}

// killJob kills all of the job's processes, including daemons. It repeats until nothing is left to
// kill, because a process can fork at the last moment. If killJob lacks permission to kill some
// processes, it lists them on standard error. The "why" argument is the prefix of that message.
func (k *keeper) killJob(why string) {
	for pause := exitCheckInterval; k.PID != 0; pause = min(2*pause, SuspendCheckInterval) {
		k.reap()
		all := slices.Concat(k.running())
		_ = k.signalEach(all, syscall.SIGKILL)
		if denied := notSignalable(all); len(denied) == len(all) {
			if len(denied) > 0 {
				fmt.Fprintf(os.Stderr, "coordctl: %s; %s\n", why, Survivors{denied, ofOtherUser})
			}
			return
		}
		time.Sleep(pause)
	}
}
