package process

import (
	"errors"
	"os"
	"syscall"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
)

// A Supervisor watches over a running command: it passes signals on, and stops the command if the hold
// is lost or the command runs too long.
type Supervisor struct {
	Signals     <-chan os.Signal
	Resizes     <-chan os.Signal // SIGWINCH
	Lost        <-chan struct{}  // closed when the hold is lost
	HoldErr     func() error     // nil as long as the hold is valid by the clock
	KillAfter   time.Duration    // from TERM to KILL
	KillTimeout time.Duration    // from KILL until processes that still run are reported
	MaxRun      time.Duration    // 0: without limit

	OnSurvivors  func(why StopReason, s Survivors)   // called for processes that could not be stopped
	OnLostSignal func(sig syscall.Signal, err error) // called for a signal that could not be passed on
}

// A StopReason is why the command was stopped. A greater one replaces a smaller one.
type StopReason int

const (
	NotStopped StopReason = iota + 1 // the command ended by itself
	MaxRunOver
	HoldLost
)

// Supervise waits until the command has ended. If it has to be stopped, Supervise also waits for the
// processes that it started, except for daemons. Processes that it cannot stop are reported, and waited
// for. A command that ends by itself may leave processes behind.
//
// The client declares the hold lost KillAfter before the lease can end in the cluster. TERM at that
// time and KILL after KillAfter therefore end the processes before another client can get the lock.
func (g Supervisor) Supervise(c *Child) (StopReason, error) {
	limit := app.NewTimer(g.MaxRun)
	defer limit.Stop()
	s := shutdown{Supervisor: g, child: c, reason: NotStopped, nextCheck: app.NewTimer(0)}
	defer s.nextCheck.Stop()

	lost, done := g.Lost, c.done
	var result error // from done
	for {
		select {
		case result = <-done:
			done = nil
			if s.reason < HoldLost && g.HoldErr() != nil { // after a pause of both, the command may be the first to wake up
				lost = nil
				s.start(HoldLost, g.lostAt())
			}
			if s.reason == NotStopped {
				return s.reason, result
			}
			s.nextCheck.Reset(0)
		case sig := <-g.Signals:
			g.forward(c, sig)
		case sig := <-g.Resizes:
			g.forward(c, sig)
		case <-lost:
			lost = nil
			s.start(HoldLost, g.lostAt())
		case <-limit.C:
			if s.reason == NotStopped {
				s.start(MaxRunOver, time.Now())
			}
		case <-s.nextCheck.C:
			if s.check(done == nil) {
				return s.reason, result
			}
		}
	}
}

func (g Supervisor) forward(c *Child, sig os.Signal) {
	if sig, ok := sig.(syscall.Signal); ok {
		if err := c.forward(sig); err != nil {
			g.OnLostSignal(sig, err)
		}
	}
}

// lostAt returns when the hold was lost. That may be earlier than its loss was noticed.
func (g Supervisor) lostAt() time.Time {
	if lost, ok := errors.AsType[*client.LostError](g.HoldErr()); ok {
		return lost.At
	}
	return time.Now()
}

// A shutdown stops a command and the processes that it started.
type shutdown struct {
	Supervisor
	child     *Child
	reason    StopReason
	grace     countdown   // until KILL
	killed    time.Time   // when KILL was first sent; after a pause of coordctl, that is later than the end of grace
	nextCheck *time.Timer // fires when check is to be called

	reported StopReason // the reason for which survivors were reported last
}

// start sends TERM. from is when the time until KILL began.
func (s *shutdown) start(reason StopReason, from time.Time) {
	ran := s.child.signalAll(syscall.SIGTERM)
	s.child.endedBefore = s.child.endedBefore || s.reason == NotStopped && !ran
	s.reason, s.grace = reason, countdown{from, s.KillAfter}
	s.child.signalAll(syscall.SIGCONT) // a process that is stopped, as by ^Z, cannot act on TERM
	s.nextCheck.Reset(exitCheckInterval)
}

// check sends KILL when it is time, reports processes that still run, and sets the time of the next
// check. ended says that the command itself has ended. check returns true once everything that has to
// stop has done so.
func (s *shutdown) check(ended bool) (gone bool) {
	if s.grace.over() {
		s.child.signalAll(syscall.SIGKILL)
		if s.killed.IsZero() {
			s.killed = time.Now()
		}
	}
	attached, daemons := s.child.runningProcesses()
	if ended && len(attached) == 0 {
		switch {
		case s.reported == s.reason:
			s.child.overrun = time.Since(s.grace.from)
		case s.reason == HoldLost && len(daemons) > 0 && os.Getpid() != 1: // the end of process 1 ends all others
			s.OnSurvivors(s.reason, Survivors{daemons, inOwnSession})
		}
		return true
	}
	if denied := notSignalable(attached); s.reported < s.reason && len(denied) > 0 {
		s.report(Survivors{denied, ofOtherUser})
	}
	if s.reported < s.reason && len(attached) > 0 && !s.killed.IsZero() && time.Since(s.killed) >= s.KillTimeout {
		s.report(Survivors{attached, notKilledYet})
	}
	switch {
	case s.reported == s.reason:
		s.nextCheck.Reset(SuspendCheckInterval)
	case ended || s.grace.over():
		s.nextCheck.Reset(exitCheckInterval)
	default:
		s.nextCheck.Reset(s.grace.step())
	}
	return false
}

func (s *shutdown) report(p Survivors) {
	s.reported = s.reason
	s.OnSurvivors(s.reason, p)
}
