package client

import (
	"context"
	"sync/atomic"
	"time"

	"coordd.dev/internal/core/clientsession"
)

// With WithDelegation, a Mutex keeps the hold of Lock after Unlock as long as no other client wants
// the lock, so that the next Lock needs no call. The rules F in package clientsession say when. The
// machine tells the client when another one begins to wait.

const (
	// idleInterval is the time between two looks at the idle holds of a session. A hold that was
	// idle at both is released, so it can be idle for up to twice as long (rule F7).
	idleInterval = 10 * time.Millisecond

	// reuseInterval is the longest time between Unlock and the next Lock of a handle at which it
	// asks for a delegated hold (rule F7).
	reuseInterval = 10 * time.Millisecond

	// maxPlainLocks limits how often a handle does not ask for a delegated hold after others have
	// wanted an idle one (rule F7).
	maxPlainLocks = 64

	// passInterval is how long a hold that others want may pass between the goroutines of a handle
	// (rule F8).
	passInterval = time.Millisecond

	// releaseTime is how long the release of an idle hold takes, with some reserve (rule F10).
	releaseTime = 5 * time.Millisecond
)

// A keptHold is the part of a [Hold] that a Mutex may keep between two calls of Lock.
type keptHold struct {
	usage    atomic.Uint64 // a clientsession.Usage
	wantedAt atomic.Int64  // on the client's clock, as a time.Duration: when others began to wait; 0 if they did not
	wasIdle  atomic.Bool   // at that time
}

func (k *keptHold) load() clientsession.Usage { return clientsession.Usage(k.usage.Load()) }

func (k *keptHold) swap(from, to clientsession.Usage) bool {
	return k.usage.CompareAndSwap(uint64(from), uint64(to))
}

// update changes the usage by step, and returns what it was.
func (k *keptHold) update(step func(clientsession.Usage) clientsession.Usage) (before clientsession.Usage) {
	for {
		before = k.load()
		if k.swap(before, step(before)) {
			return before
		}
	}
}

// end says that the program gives up the hold. It returns false if the program has not locked it.
func (k *keptHold) end() bool {
	for {
		u := k.load()
		if !u.InProgram() {
			return false
		}
		if k.swap(u, u.End()) {
			return true
		}
	}
}

// want notes that others want the hold, and reports whether it was idle. Then the caller has to
// release it.
func (k *keptHold) want(now time.Duration) (wasIdle bool) {
	k.wantedAt.CompareAndSwap(0, int64(max(now, 1)))
	wasIdle = k.update(clientsession.Usage.Want).State() == clientsession.Idle
	if wasIdle {
		k.wasIdle.Store(true)
	}
	return wasIdle
}

// takeUp makes h the hold of a goroutine that has called Lock and owns the semaphore of the handle.
// It returns false if the goroutine has to ask the cluster.
//
// The order matters (rule F5): if the process stands still after the checks, the goroutine owns the
// hold already, and its loss is reported. In the other order, it would enter beside the next holder.
func (h *hold) takeUp() bool {
	u := h.kept.load()
	next, ok := u.TakeUp()
	switch {
	case ok && !h.kept.swap(u, next):
		return false // others want it
	case !ok && u.State() != clientsession.Wanted: // a wanted hold was passed on by the last goroutine
		return false
	}
	if h.end.Load() == nil && h.lease.validAt(h.session.clock.now()) {
		return true
	}
	if ok {
		h.kept.usage.Store(uint64(u)) // idle again, even if others want it by now: its loss is not reported
	}
	h.checkLease()
	h.kept.update(clientsession.Usage.End)
	h.session.release(h)
	return false
}

// takeUpKept locks the handle without a call, if the handle has kept a hold. The caller owns writeSem.
func (l *localLock) takeUpKept() bool {
	h := l.writer.Load()
	if h == nil || h.kept == nil {
		return false
	}
	if !h.takeUp() {
		// If the hold was lost while it was passed on, nobody will unlock it, and Cond.Wait may wait for that.
		l.mu.Lock()
		l.unlocked.Broadcast()
		l.mu.Unlock()
		return false
	}
	l.delegation.backOff = 0 // the delegation was useful
	return true
}

func (h *hold) isIdle() bool { return h.kept != nil && h.kept.load().State() == clientsession.Idle }

// putDown reports whether the handle keeps h after Unlock: idle, or for a goroutine that waits for
// it. The caller still owns the semaphore of the handle.
func (l *localLock) putDown(h *hold) bool {
	u, now := h.kept.load(), h.session.clock.now()
	if !u.InProgram() || h.end.Load() != nil || !h.lease.validAt(now) {
		return false // the caller has to panic, or to report the loss
	}
	l.delegation.unlockedAt = now
	if next, ok := u.PutDown(); ok {
		return h.kept.swap(u, next)
	}
	return u.State() == clientsession.Wanted && l.writeSem.hasWaiters() &&
		now < time.Duration(h.kept.wantedAt.Load())+passInterval
}

// A delegation decides for a handle which holds it asks to be delegated. Only the owner of the
// handle's semaphore uses it.
type delegation struct {
	plain, delegated *acquireRequest

	unlockedAt time.Duration // of the last Unlock, on the client's clock
	backOff    int           // plain locks after the last useless delegation
	plainLeft  int           // of these
}

// newDelegation returns nil if the holds of a handle are never delegated.
func newDelegation(name string, cfg handleConfig) *delegation {
	if cfg.delay > 0 || cfg.minHold > 0 {
		return nil
	}
	d := &delegation{
		plain: lockRequest(name, false, cfg), delegated: lockRequest(name, false, cfg),
		unlockedAt: -time.Hour, // never so far
	}
	d.delegated.wait.Arms[0].Delegated = true
	d.plain.keep, d.delegated.keep = true, true
	return d
}

// nextRequest returns the request for the next hold. last is the hold that the handle kept idle
// before, or nil.
func (d *delegation) nextRequest(last *hold, now time.Duration) *acquireRequest {
	if last != nil && last.kept != nil && last.kept.wantedAt.Swap(0) != 0 &&
		(last.kept.wasIdle.Load() || !last.kept.load().Reused()) {
		d.backOff = min(max(2, 2*d.backOff), maxPlainLocks)
		d.plainLeft = d.backOff
	}
	if d.plainLeft > 0 {
		d.plainLeft--
		return d.plain
	}
	if now-d.unlockedAt > reuseInterval {
		return d.plain
	}
	return d.delegated
}

// grantKept begins the usage of a hold that a handle may keep. If it is not delegated, others may
// want it already. mu is held.
func (s *session) grantKept(h *hold, delegated bool) {
	if !delegated || s.isDraining {
		h.kept.want(h.since)
		return
	}
	s.delegated[h] = h.kept.load()
	if !s.releasesIdle {
		s.releasesIdle = true
		s.wg.Go(s.releaseIdleHolds)
	}
}

// withdraw ends the delegation of a hold: it is released after the next Unlock, or at once if it is
// idle. mu is held.
func (s *session) withdraw(h *hold) {
	delete(s.delegated, h)
	if h.kept.want(s.clock.now()) {
		s.endIdle(h)
	}
}

// endIdle releases a hold that was idle. mu is held.
func (s *session) endIdle(h *hold) {
	delete(s.delegated, h)
	if h.setReleased() {
		s.holds.done()
	}
	s.protocol.End(h.call.id)
}

// releaseIdleHolds releases each delegated hold that stays idle (rule F7). It returns when the
// session has none.
func (s *session) releaseIdleHolds() {
	t := time.NewTicker(idleInterval)
	defer t.Stop()
	for more := true; more; {
		<-t.C
		more = s.releaseIdleSince()
		s.wakeSender()
	}
}

// releaseIdleSince releases the holds that are idle and were not used since the last call. It
// returns false if no delegated hold is left.
func (s *session) releaseIdleSince() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	for h, before := range s.delegated {
		switch u := h.kept.load(); {
		case u.State() == clientsession.Gone: // the program has released it otherwise
			delete(s.delegated, h)
		case u == before && u.State() == clientsession.Idle && h.kept.swap(u, u.End()):
			s.endIdle(h)
		default:
			s.delegated[h] = u
		}
	}
	s.applyEvents()
	s.releasesIdle = len(s.delegated) > 0
	return s.releasesIdle
}

// releaseIdle releases the hold of the handle if it is idle, and reports whether it was. The release
// is sent with the next call, or after wakeSender.
func (l *localLock) releaseIdle() bool {
	h := l.writer.Load()
	if h == nil || h.kept == nil || h.kept.load().State() != clientsession.Idle {
		return false
	}
	s := l.session
	s.mu.Lock()
	defer s.mu.Unlock()
	u := h.kept.load()
	if u.State() != clientsession.Idle || !h.kept.swap(u, u.End()) {
		return false
	}
	s.endIdle(h)
	s.applyEvents()
	return true
}

// wantedByOthers has the hold of the handle released after the next Unlock, because a waiter of a
// cond needs it (rule F9).
func (l *localLock) wantedByOthers() {
	h := l.writer.Load()
	if h == nil || h.kept == nil {
		return
	}
	s := l.session
	s.mu.Lock()
	s.withdraw(h)
	s.applyEvents()
	s.mu.Unlock()
	s.wakeSender()
}

// awaitRelease waits for the release of a delegated lock that a Try has found in use (rule F10). It
// returns false if ctx ends first.
func awaitRelease(ctx context.Context) bool {
	t := time.NewTimer(releaseTime)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}
