package process

import (
	"cmp"
	"errors"
	"os"
	"slices"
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
	Stop        <-chan struct{}  // closed to stop only this job, as TERM would
	Lost        <-chan struct{}  // closed when the hold is lost
	HoldErr     func() error     // nil as long as the hold is valid by the clock
	KillAfter   time.Duration    // from TERM to KILL
	KillTimeout time.Duration    // from KILL until processes that still run are reported
	MaxRun      time.Duration    // 0: without limit
	Grace       *time.Duration   // for which TERM is held back; nil: it is passed on, and the command may take any time

	OnSurvivors  func(why StopReason, s Survivors)   // called for processes that could not be stopped
	OnWaiting    func(s Survivors)                   // called if a cancelled job is slow to end
	OnEnded      func()                              // called when the command of a confined job has ended by itself, or after HUP
	OnSlowStop   func()                              // called if the command still runs long after Stop, and nothing limits that
	OnGrace      func()                              // called when the grace period begins
	OnLostSignal func(sig syscall.Signal, err error) // called for a signal that could not be passed on
}

// A StopReason is why the command was stopped. A greater one replaces a smaller one.
type StopReason int

const (
	NotStopped StopReason = iota + 1 // the command ended by itself, or because of a signal
	GraceOver
	MaxRunOver
	HoldLost
)

// Supervise waits until the command has ended. Unless it has ended by itself, Supervise also waits for the
// processes that it started. Processes that it cannot stop are reported, and waited for.
//
// The client declares the hold lost KillAfter before the lease can end in the cluster. TERM at that
// time and KILL after KillAfter therefore end the processes before another client can get the lock.
func (g Supervisor) Supervise(c *Child) StopReason {
	if c.confined {
		stopExtending := c.extendDeadline(g.Lost)
		defer stopExtending()
	}
	defer c.release()
	limit := app.NewTimer(g.MaxRun)
	defer limit.Stop()
	s := shutdown{Supervisor: g, child: c, reason: NotStopped, nextCheck: app.NewTimer(0), graceOver: app.NewTimer(0)}
	defer s.nextCheck.Stop()
	defer s.graceOver.Stop()
	var slow <-chan time.Time

	for lost, stop := g.Lost, g.Stop; ; {
		select {
		case r, ok := <-c.reports():
			ended := c.Ended
			c.note(r, ok)
			if !ended && s.commandEnded() {
				return s.reason
			}
			s.nextCheck.Reset(0)
		case sig := <-g.Signals:
			s.handle(sig)
		case sig := <-g.Resizes:
			g.forward(c, sig)
		case <-stop:
			stop = nil
			s.stop()
			slow = time.After(slowStop)
		case <-slow:
			if !c.Ended && s.reason == NotStopped && g.Grace == nil {
				g.OnSlowStop()
			}
		case <-lost:
			lost = nil
			s.checkHold(true)
		case <-limit.C:
			if s.reason == NotStopped {
				s.start(MaxRunOver, time.Now())
			}
		case <-s.graceOver.C:
			if s.reason == NotStopped {
				s.start(GraceOver, time.Now())
			}
		case <-s.nextCheck.C:
			if s.reason == NotStopped && s.awaitCancelled() || s.reason != NotStopped && s.check() {
				return s.reason
			}
		}
	}
}

// handle passes a signal on, or begins the grace period. Further TERMs do not shorten that, because timeout(1)
// and sudo may deliver one signal twice.
func (s *shutdown) handle(sig os.Signal) {
	switch {
	case sig != syscall.SIGTERM || s.Grace == nil:
		s.forward(s.child, sig)
	case !s.child.stopping:
		s.child.stopping = true
		s.graceOver.Reset(*s.Grace)
		s.OnGrace()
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
	graceOver *time.Timer
	untilKill countdown
	killed    time.Time   // when KILL was first sent; after a pause of coordctl, that is later than the end of untilKill
	nextCheck *time.Timer // fires when check is to be called

	reported StopReason // the reason for which survivors were reported last

	cancelledAt time.Time // when the command of a cancelled job ended
	noticed     bool      // OnWaiting has been called
}

// checkHold stops the job if the hold is lost. After a pause, the job may end before the client notices that.
func (s *shutdown) checkHold(lost bool) {
	if s.reason < HoldLost && (lost || s.child.Expired || s.HoldErr() != nil) {
		s.start(HoldLost, s.lostAt())
	}
}

// commandEnded handles the end of the command. It returns true if there is nothing else to wait for.
func (s *shutdown) commandEnded() (over bool) {
	c := s.child
	if c.Adopts && c.Empty && s.Grace == nil && !c.confined { // with a grace period, a TERM that came just before a success counts too
		if c.ExitStatus() != 0 { // a service manager may have signalled both
			c.stopping = slices.ContainsFunc(takeSignals(s.Signals), AsksToEnd) || c.stopping
		}
		s.checkHold(false)
		return s.reason == NotStopped
	}
	if !c.confined || s.undisturbed() { // takeSignals is slow if hundreds of jobs call it at once
		for _, sig := range takeSignals(s.Signals) { // the command may have been quicker to act on a signal for both
			s.handle(sig)
		}
	}
	if s.reason == NotStopped && c.checkCancelled() {
		s.cancelledAt = time.Now()
	}
	s.checkHold(false)
	if c.confined && s.undisturbed() {
		s.OnEnded()
	}
	return s.reason == NotStopped && !c.cancelled
}

// undisturbed reports whether nothing has begun to stop the job.
func (s *shutdown) undisturbed() bool {
	return s.reason == NotStopped && !s.child.interrupted && !s.child.stopping && !s.child.Expired
}

// awaitCancelled is check for a job that a signal has cancelled. Its processes may take as long as they need,
// because the hold is still valid.
func (s *shutdown) awaitCancelled() (gone bool) {
	left, _ := s.child.running()
	if len(left) == 0 && !s.child.hidden {
		s.checkHold(false)
		return true
	}
	s.child.terminateOrphans(left)
	if !s.noticed && len(left) > 0 && time.Since(s.cancelledAt) >= app.QuietPeriod {
		s.noticed = true
		s.OnWaiting(Survivors{left, stillEnding})
	}
	if s.child.Adopts && s.child.keeper != nil { // the keeper reports the end of each orphan
		s.nextCheck.Reset(app.QuietPeriod)
	} else {
		s.nextCheck.Reset(exitCheckInterval)
	}
	return false
}

// start sends TERM. from is when the time until KILL began.
func (s *shutdown) start(reason StopReason, from time.Time) {
	ran := s.child.signalAll(syscall.SIGTERM)
	s.child.endedBefore = s.child.endedBefore || s.reason == NotStopped && !ran && !s.child.cancelled
	s.reason, s.untilKill = reason, countdown{from, s.KillAfter}
	s.child.signalAll(syscall.SIGCONT) // a process that is stopped, as by ^Z, cannot act on TERM
	s.nextCheck.Reset(exitCheckInterval)
}

// check sends KILL when it is time, reports processes that still run, and sets the time of the next
// check. It returns true once everything that has to stop has done so.
func (s *shutdown) check() (gone bool) {
	ended := s.child.Ended
	if s.untilKill.over() {
		s.child.signalAll(syscall.SIGKILL)
		if s.killed.IsZero() {
			s.killed = time.Now()
		}
	}
	attached, daemons := s.child.running()
	if ended && len(attached) == 0 && !(s.child.confined && s.child.hidden) {
		switch {
		case s.reported == s.reason:
			s.child.overrun = time.Since(s.untilKill.from)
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
	case s.child.confined && s.child.Adopts && s.child.keeper != nil: // the keeper reports the end of each orphan
		s.nextCheck.Reset(cmp.Or(s.untilKill.step(), s.KillTimeout))
	case ended || s.untilKill.over():
		s.nextCheck.Reset(exitCheckInterval)
	default:
		s.nextCheck.Reset(s.untilKill.step())
	}
	return false
}

func (s *shutdown) report(p Survivors) {
	s.reported = s.reason
	s.OnSurvivors(s.reason, p)
}
