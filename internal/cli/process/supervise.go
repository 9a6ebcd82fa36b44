package process

import (
	"cmp"
	"errors"
	"os"
	"syscall"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
)

// A Supervisor monitors a running command. It forwards signals, and stops the command if the hold is lost
// or the command runs too long.
type Supervisor struct {
	Signals     <-chan os.Signal
	Resizes     <-chan os.Signal // SIGWINCH
	Stop        <-chan struct{}  // closed to stop only this job, as TERM would
	Lost        <-chan struct{}  // closed when the hold is lost
	HoldErr     func() error     // returns nil until the hold is lost or its deadline passes
	KillAfter   time.Duration    // from TERM to KILL
	KillTimeout time.Duration    // how long after KILL to report surviving processes
	MaxRun      time.Duration    // 0 means no limit
	Grace       *time.Duration   // how long to delay TERM; if nil, it is forwarded and the command has no time limit

	OnSurvivors  func(why StopReason, s Survivors)   // called for processes that could not be stopped
	OnWaiting    func(s Survivors)                   // called if a cancelled job is slow to end
	OnLeftovers  func(s Survivors)                   // called if the command exits on its own and leaves processes; may be nil
	OnEnded      func()                              // called when a confined job's command exits on its own or after HUP
	OnSlowStop   func()                              // called if the command is still running long after Stop, and there is no grace period
	OnGrace      func()                              // called when the grace period begins
	OnLostSignal func(sig syscall.Signal, err error) // called if a signal could not be forwarded
}

// A StopReason says why the command was stopped. Higher values take precedence.
type StopReason int

const (
	NotStopped StopReason = iota + 1 // the command exited on its own or because of a signal
	GraceOver
	MaxRunOver
	HoldLost
)

// Supervise waits for the command to exit. Unless the command exits on its own, Supervise also waits for
// its subprocesses. It reports any that it cannot stop, and keeps waiting for them.
//
// The client declares the hold lost KillAfter before the lease can expire in the cluster. Sending TERM at
// that time, and KILL after KillAfter, therefore stops the processes before another client can acquire the
// lock.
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
				s.reportLeftovers()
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

// handle forwards a signal or starts the grace period. Additional TERMs do not shorten the grace period,
// because timeout(1) and sudo may deliver the same signal twice.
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

// lostAt returns the time at which the hold was lost. The loss may have been detected later.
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
	killed    time.Time   // when KILL was first sent; later than untilKill if coordctl was suspended
	nextCheck *time.Timer // fires when the job's processes should be checked again

	reported StopReason // the stop reason for which survivors were last reported

	cancelledAt time.Time // when the command of a cancelled job ended
	noticed     bool      // OnWaiting has been called
}

// checkHold stops the job if the hold is lost. It checks the deadline even if lost is false, because after a
// suspension the job may exit before the client detects the loss.
func (s *shutdown) checkHold(lost bool) {
	if s.reason < HoldLost && (lost || s.child.Expired || s.HoldErr() != nil) {
		s.start(HoldLost, s.lostAt())
	}
}

// commandEnded handles the end of the command. It returns true if there is nothing else to wait for.
func (s *shutdown) commandEnded() (over bool) {
	c := s.child
	if !c.confined || s.undisturbed() { // takeSignals is slow if hundreds of jobs call it at once
		// If both coordctl and the command received a signal, the command may have exited before coordctl handled
		// the signal.
		for _, sig := range takeSignals(s.Signals) {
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

// reportLeftovers reports the processes, other than daemons, that outlive the command.
func (s *shutdown) reportLeftovers() {
	if left, _ := s.child.running(); s.OnLeftovers == nil || len(left) == 0 {
		return
	}
	time.Sleep(exitCheckInterval) // a process such as tee(1) exits right after the command
	if left, _ := s.child.running(); len(left) > 0 {
		s.OnLeftovers(Survivors{left, leftBehind})
	}
}

// undisturbed reports whether nothing has begun to stop the job.
func (s *shutdown) undisturbed() bool {
	return s.reason == NotStopped && !s.child.interrupted && !s.child.stopping && !s.child.Expired
}

// awaitCancelled is like [shutdown.check], but for a job that a signal has cancelled. The job's processes may
// take as long as they need, because the hold is still valid.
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

// start sends TERM. The countdown to KILL is measured from the given time.
func (s *shutdown) start(reason StopReason, from time.Time) {
	ran := s.child.signalAll(syscall.SIGTERM)
	s.child.stopped = s.child.stopped || ran
	s.child.endedBefore = s.child.endedBefore || s.reason == NotStopped && !ran && !s.child.cancelled
	s.reason, s.untilKill = reason, countdown{from, s.KillAfter}
	s.child.signalAll(syscall.SIGCONT) // a suspended process, as after ^Z, cannot act on TERM
	s.nextCheck.Reset(exitCheckInterval)
}

// check sends KILL when it is due, reports surviving processes, and schedules the next check. It returns
// true once all processes that must stop have exited.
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
		case s.reason == HoldLost && len(daemons) > 0 && os.Getpid() != 1: // when process 1 exits, the kernel kills all others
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
