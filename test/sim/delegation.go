package main

import (
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/clientsession"
)

// This file simulates what package client does with a delegated lock: the program locks and unlocks
// it again and again, while the cluster sees one hold.

// askDelegated asks for a lock as delegated if that is possible (rule F2).
func (g generator) askDelegated(r *request) {
	w := &r.wait
	if len(w.Arms) == 1 && w.Commit != core.CommitAll && w.Arms[0].On.Kind == core.Lock && !w.Arms[0].Shared &&
		w.LockDelay == 0 && w.MinHold == 0 {
		w.Arms[0].Delegated = chance(g.r, 2)
	}
}

// useDelegated begins the first use of a delegated hold.
func (s *streamCall) useDelegated() {
	c := s.user.client
	c.w.coverage.hit(reachedDelegated)
	s.isKept, s.usage, s.neverIdles = true, clientsession.InUse, chance(c.rand, 2)
	c.later(upTo(c.rand, 5*time.Millisecond), s.unlock)
}

// unlock ends a use of the hold. The client keeps the hold unless others want it. Some programs always
// lock again. Otherwise every idle hold would soon end by itself, and a lost withdrawal would go
// unnoticed.
func (s *streamCall) unlock() {
	c := s.user.client
	if s.state != stateHolding || s.endRequested || !s.usage.InProgram() {
		return
	}
	next, ok := s.usage.PutDown()
	if !ok || c.leaveCall != 0 || c.w.healed && !s.isWanted() {
		s.usage = s.usage.End()
		s.end()
		return
	}
	s.usage = next
	if !s.neverIdles && chance(c.rand, 4) {
		c.later(upTo(c.rand, 20*time.Millisecond), func() { s.releaseIdle(next) })
		return
	}
	pause := time.Duration(0)
	if chance(c.rand, 3) {
		pause = upTo(c.rand, 20*time.Millisecond)
	}
	c.later(pause, s.lockAgain)
}

// isWanted reports whether calls wait for the lock.
func (s *streamCall) isWanted() bool {
	return len(s.user.client.w.model.Queue(s.arms[0].On)) > 0
}

// releaseIdle releases the hold if it was not used since (rule F7).
func (s *streamCall) releaseIdle(since clientsession.Usage) {
	if s.usage == since {
		s.user.client.w.coverage.hit(reachedIdleReleased)
		s.usage = s.usage.End()
		s.end()
	}
}

// lockAgain takes the idle hold up again. The process may stand still between the two steps (rule F5).
func (s *streamCall) lockAgain() {
	before := s.usage
	next, ok := before.TakeUp()
	if !ok {
		return // others wanted it, or it is lost
	}
	s.usage = next
	s.user.client.later(0, func() { s.enter(before) })
}

// enter begins another use of the hold, unless its session may have ended.
func (s *streamCall) enter(before clientsession.Usage) {
	c := s.user.client
	id, deadline := c.session.Current()
	if s.state != stateHolding || id != s.session || c.now() >= deadline {
		c.w.coverage.hit(reachedTakenUpTooLate)
		if s.usage.State() == clientsession.InUse {
			s.usage = before
		}
		c.wake() // notices the loss
		return
	}
	c.w.coverage.hit(reachedTakenUp)
	s.checkExcludes()
	c.later(time.Microsecond+upTo(c.rand, 5*time.Millisecond), s.unlock)
}

// checkExcludes checks that no other client has the lock when a program enters its critical section.
func (s *streamCall) checkExcludes() {
	w := s.user.client.w
	if w.history.isTakenAway(s) { // the client cannot know that yet (rule A9)
		return
	}
	o := w.object(s.arms[0].On)
	o.dropStaleHolds()
	for _, other := range o.holds {
		if other != believedHold(s) && conflict(s.arms[0], other.share(o.on)) {
			w.failf("exclusion: %v uses %s again, but another client has it: %v", s, o.on.Name, other)
		}
	}
}

// withdrawn handles the event that others want the hold, which was delegated.
func (s *streamCall) withdrawn() {
	c := s.user.client
	c.w.coverage.hit(reachedWithdrawn)
	if !s.isKept {
		return // the program unlocks it some time
	}
	idle := s.usage.State() == clientsession.Idle
	if s.usage = s.usage.Want(); idle {
		c.w.coverage.hit(reachedWithdrawnIdle)
		s.end()
	}
}

// isIdle reports whether the client has the hold while its program does not use it.
func (s *streamCall) isIdle() bool { return s.isKept && s.usage.State() == clientsession.Idle }
