package main

import (
	"errors"
	"fmt"
	"os"
	"syscall"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/humanize"
)

// A supervisor watches over a running command: it passes signals on, and stops the command if the hold
// is lost or the command runs too long.
type supervisor struct {
	signals     <-chan os.Signal
	resizes     <-chan os.Signal // SIGWINCH
	lost        <-chan struct{}  // closed when the hold is lost
	holdErr     func() error     // nil as long as the hold is valid by the clock
	killAfter   time.Duration    // from TERM to KILL
	killTimeout time.Duration    // from KILL until processes that still run are reported
	maxRun      time.Duration    // 0: without limit

	onSurvivors  func(why stopReason, s remainingProcesses) // called for processes that could not be stopped
	onLostSignal func(sig syscall.Signal, err error)        // called for a signal that could not be passed on
}

// A stopReason is why the command was stopped. A greater one replaces a smaller one.
type stopReason int

const (
	notStopped stopReason = iota + 1 // the command ended by itself
	maxRunOver
	holdLost
)

// supervise waits until the command has ended. If it has to be stopped, supervise also waits for the
// processes that it started, except for daemons. Processes that it cannot stop are reported, and waited
// for. A command that ends by itself may leave processes behind.
//
// The client declares the hold lost killAfter before the lease can end in the cluster. TERM at that
// time and KILL after killAfter therefore end the processes before another client can get the lock.
func (g supervisor) supervise(c *child) (stopReason, error) {
	limit := newTimer(g.maxRun)
	defer limit.Stop()
	s := shutdown{supervisor: g, child: c, reason: notStopped, nextCheck: newTimer(0)}
	defer s.nextCheck.Stop()

	lost, done := g.lost, c.done
	var result error // from done
	for {
		select {
		case result = <-done:
			done = nil
			if s.reason < holdLost && g.holdErr() != nil { // after a pause of both, the command may be the first to wake up
				lost = nil
				s.start(holdLost, g.lostAt())
			}
			if s.reason == notStopped {
				return s.reason, result
			}
			s.nextCheck.Reset(0)
		case sig := <-g.signals:
			g.forward(c, sig)
		case sig := <-g.resizes:
			g.forward(c, sig)
		case <-lost:
			lost = nil
			s.start(holdLost, g.lostAt())
		case <-limit.C:
			if s.reason == notStopped {
				s.start(maxRunOver, time.Now())
			}
		case <-s.nextCheck.C:
			if s.check(done == nil) {
				return s.reason, result
			}
		}
	}
}

func (g supervisor) forward(c *child, sig os.Signal) {
	if sig, ok := sig.(syscall.Signal); ok {
		if err := c.forward(sig); err != nil {
			g.onLostSignal(sig, err)
		}
	}
}

// lostAt returns when the hold was lost. That may be earlier than its loss was noticed.
func (g supervisor) lostAt() time.Time {
	if lost, ok := errors.AsType[*client.LostError](g.holdErr()); ok {
		return lost.At
	}
	return time.Now()
}

// A shutdown stops a command and the processes that it started.
type shutdown struct {
	supervisor
	child     *child
	reason    stopReason
	grace     countdown   // until KILL
	nextCheck *time.Timer // fires when check is to be called

	reported stopReason // the reason for which survivors were reported last
}

// start sends TERM. from is when the time until KILL began.
func (s *shutdown) start(reason stopReason, from time.Time) {
	ran := s.child.signalAll(syscall.SIGTERM)
	s.child.endedBefore = s.child.endedBefore || s.reason == notStopped && !ran
	s.reason, s.grace = reason, countdown{from, s.killAfter}
	s.child.signalAll(syscall.SIGCONT) // a process that is stopped, as by ^Z, cannot act on TERM
	s.nextCheck.Reset(exitCheckInterval)
}

// check sends KILL when it is time, reports processes that still run, and sets the time of the next
// check. ended says that the command itself has ended. check returns true once everything that has to
// stop has done so.
func (s *shutdown) check(ended bool) (gone bool) {
	if s.grace.over() {
		s.child.signalAll(syscall.SIGKILL)
	}
	attached, daemons := s.child.runningProcesses()
	if ended && len(attached) == 0 {
		switch {
		case s.reported == s.reason:
			s.child.overrun = time.Since(s.grace.from)
		case s.reason == holdLost && len(daemons) > 0 && os.Getpid() != 1: // the end of process 1 ends all others
			s.onSurvivors(s.reason, remainingProcesses{daemons, inOwnSession})
		}
		return true
	}
	if denied := notSignalable(attached); s.reported < s.reason && len(denied) > 0 {
		s.report(remainingProcesses{denied, ofOtherUser})
	}
	if s.reported < s.reason && len(attached) > 0 && s.grace.left() <= -s.killTimeout {
		s.report(remainingProcesses{attached, notKilledYet})
	}
	switch {
	case s.reported == s.reason:
		s.nextCheck.Reset(suspendCheckInterval)
	case ended || s.grace.over():
		s.nextCheck.Reset(exitCheckInterval)
	default:
		s.nextCheck.Reset(s.grace.step())
	}
	return false
}

func (s *shutdown) report(p remainingProcesses) {
	s.reported = s.reason
	s.onSurvivors(s.reason, p)
}

// notSignalable returns the processes that coordctl has no right to signal.
func notSignalable(all []process) []process {
	var denied []process
	for _, p := range all {
		if errors.Is(syscall.Kill(p.pid, 0), syscall.EPERM) {
			denied = append(denied, p)
		}
	}
	return denied
}

// remainingProcesses still run although the command was to be stopped.
type remainingProcesses struct {
	processes []process // at least one
	cause     remainingCause
}

// A remainingCause is why processes still run.
type remainingCause int

const (
	ofOtherUser  remainingCause = iota + 1 // they belong to another user
	notKilledYet                           // KILL has had no effect yet, because they wait in the kernel
	inOwnSession                           // they are daemons, which coordctl does not stop
)

func (s remainingProcesses) String() string {
	first := s.processes[0]
	text := fmt.Sprintf("%s (process %d)", humanize.Sanitize(first.name), first.pid)
	verb, object := "runs", "it"
	if more := len(s.processes) - 1; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
		verb, object = "run", "them"
	}
	text += " still " + verb
	switch s.cause {
	case ofOtherUser:
		return text + ", because this user may not stop " + object
	case notKilledYet:
		return text + " after KILL"
	case inOwnSession:
		return text + " as a daemon, which coordctl does not stop"
	}
	return text
}

const (
	suspendCheckInterval = time.Second           // the latest time at which a suspend of the machine is noticed
	exitCheckInterval    = 20 * time.Millisecond // how often to look for grandchildren: only their parents learn of their end
)

// A countdown is the time from TERM to KILL. It takes whichever clock says that more time has passed,
// because the monotonic clock, and with it each timer, stands still while the machine is suspended.
type countdown struct {
	from   time.Time
	length time.Duration
}

func (d countdown) left() time.Duration {
	now := time.Now()
	return d.length - max(now.Sub(d.from), now.Round(0).Sub(d.from.Round(0)))
}

func (d countdown) over() bool { return d.left() <= 0 }

// step returns how long to wait until the next check.
func (d countdown) step() time.Duration { return max(0, min(d.left(), suspendCheckInterval)) }

// newTimer returns a timer that fires after d. If d is 0 it never fires.
func newTimer(d time.Duration) *time.Timer {
	if d > 0 {
		return time.NewTimer(d)
	}
	t := time.NewTimer(time.Hour)
	t.Stop()
	return t
}
