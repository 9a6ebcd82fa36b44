package client

import (
	"sync/atomic"
	"time"

	"coordd.dev/internal/core/clientsession"
)

// With WithDelegation, a Mutex retains an uncontended lock after Unlock, so the next Lock needs no
// round trip. The cluster notifies the client when another client starts waiting. Package
// clientsession documents the rules (F4 to F12).

const (
	// idleInterval is how often a session scans for idle holds. If a hold goes unused between two
	// scans, the session releases it. A hold can therefore be idle for up to twice this interval (rule
	// F7).
	idleInterval = 10 * time.Millisecond

	// reuseInterval determines whether a lock is used often enough to benefit from delegation. If the
	// time from an Unlock to the next Lock is within this interval, the handle asks the cluster to
	// delegate the lock (rule F7).
	reuseInterval = 10 * time.Millisecond

	// Retaining an unused lock can make another client wait unnecessarily. When that happens, the
	// handle disables delegation for the next few Lock calls. The number of calls doubles each time,
	// up to maxPlainLocks (rule F7).
	maxPlainLocks = 64

	// passInterval limits how long this client's goroutines can keep passing a lock among themselves
	// after another client starts waiting for it (rule F8).
	passInterval = time.Millisecond

	// releaseTime is a conservative estimate of the time needed to release an idle hold (rule F10).
	releaseTime = 5 * time.Millisecond
)

// A keptHold contains the extra state that a Mutex needs in order to retain a hold after Unlock.
type keptHold struct {
	usage    atomic.Uint64 // a clientsession.Usage
	wantedAt atomic.Int64  // clock reading when another client started waiting, or 0
	wasIdle  atomic.Bool   // whether the hold was idle at wantedAt
}

func (k *keptHold) load() clientsession.Usage { return clientsession.Usage(k.usage.Load()) }

func (k *keptHold) swap(from, to clientsession.Usage) bool {
	return k.usage.CompareAndSwap(uint64(from), uint64(to))
}

// update atomically applies the step function to the hold's usage state and returns the previous
// state.
func (k *keptHold) update(step func(clientsession.Usage) clientsession.Usage) (before clientsession.Usage) {
	for {
		before = k.load()
		if k.swap(before, step(before)) {
			return before
		}
	}
}

// end records that the application has released the hold. It returns false if the application was not
// using the hold.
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

// want marks the hold as contended and reports whether it was idle. If the hold was idle, the caller
// must release it.
func (k *keptHold) want(now time.Duration) (wasIdle bool) {
	k.wantedAt.CompareAndSwap(0, int64(max(now, 1)))
	wasIdle = k.update(clientsession.Usage.Want).State() == clientsession.Idle
	if wasIdle {
		k.wasIdle.Store(true)
	}
	return wasIdle
}

// takeUp claims the retained hold h for a Lock call. It returns false if the lock must be requested
// from the cluster instead. The caller must hold writeSem.
//
// takeUp must mark the hold as in use before checking the lease, because the client does not report
// when an idle hold is lost (rule F5). If the order were reversed, the lease could expire unnoticed
// between the two steps. The goroutine would then enter the critical section without the lock.
func (h *hold) takeUp() bool {
	u := h.kept.load()
	next, ok := u.TakeUp()
	switch {
	case ok && !h.kept.swap(u, next):
		return false // another client started waiting
	case !ok && u.State() != clientsession.Wanted: // Wanted means that the previous goroutine handed it over
		return false
	}
	if h.end.Load() == nil && h.lease.validAt(h.session.clock.now()) {
		return true
	}
	if ok {
		h.kept.usage.Store(uint64(u)) // revert to idle, even if contended, so that no loss is reported
	}
	h.checkLease()
	h.kept.update(clientsession.Usage.End)
	h.session.release(h)
	return false
}

// takeUpKept tries to reuse the hold that the handle retained after its last Unlock, and reports
// whether it succeeded. The caller must hold writeSem.
func (l *localLock) takeUpKept() bool {
	h := l.writer.Load()
	if h == nil || h.kept == nil {
		return false
	}
	if !h.takeUp() {
		// Wake any Cond.Wait call that is waiting for an Unlock, because that Unlock might never
		// happen. If the previous goroutine passed its hold to us and the hold was then lost, nobody
		// will unlock it.
		l.mu.Lock()
		l.unlocked.Broadcast()
		l.mu.Unlock()
		return false
	}
	l.delegation.backOff = 0 // the delegation was useful
	return true
}

func (h *hold) isIdle() bool { return h.kept != nil && h.kept.load().State() == clientsession.Idle }

// retain tries to retain h after Unlock and reports whether it succeeded. A retained hold either
// becomes idle or passes to a waiting local goroutine. The caller must still hold writeSem.
func (l *localLock) retain(h *hold) bool {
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

// A delegation decides when a handle should request a delegated hold. It is guarded by writeSem.
type delegation struct {
	plain, delegated *acquireRequest

	unlockedAt time.Duration // clock reading at the last Unlock
	backOff    int           // how many Lock calls skip delegation after a retained lock went unused
	plainLeft  int           // Lock calls remaining until delegation is requested again
}

// newDelegation creates the delegation state for a handle. It returns nil if the handle's options are
// incompatible with delegation.
func newDelegation(name string, cfg handleConfig) *delegation {
	if cfg.delay > 0 || cfg.minHold > 0 {
		return nil
	}
	cfg.wanted = false // only Lock and TryLock use delegation, and they return no Hold
	d := &delegation{
		plain: lockRequest(name, false, cfg), delegated: lockRequest(name, false, cfg),
		unlockedAt: -time.Hour, // never unlocked
	}
	d.delegated.wait.Arms[0].Delegated = true
	d.plain.keep, d.delegated.keep = true, true
	return d
}

// nextRequest returns the request for the next Lock call. The caller passes the previously retained
// hold, or nil if there is none.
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

// grantKept starts tracking a newly granted hold so that the Mutex can retain it after Unlock. If the
// cluster did not delegate the lock, grantKept marks the hold as contended, which prevents the Mutex
// from keeping it idle. The caller must hold s.mu.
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

// withdraw stops the client from retaining h for reuse. The hold is released immediately if it is
// idle, and otherwise at the next Unlock. The caller must hold s.mu.
func (s *session) withdraw(h *hold) {
	delete(s.delegated, h)
	if h.kept.want(s.clock.now()) {
		s.endIdle(h)
	}
}

// endIdle releases a hold that was idle.
// The caller must hold mu.
func (s *session) endIdle(h *hold) {
	delete(s.delegated, h)
	if h.setReleased() {
		s.holds.done()
	}
	s.endUse(h)
	s.protocol.End(h.call.id)
}

// releaseIdleHolds periodically releases idle delegated holds (rule F7). It returns when no delegated
// holds remain.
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
		case u.State() == clientsession.Gone: // already released by the program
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

// releaseIdle releases the handle's hold if the hold is idle, and reports whether it did so. The
// release message stays queued until the next request is sent or wakeSender is called.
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

// wantedByOthers stops the Mutex from retaining its lock after Unlock. Cond calls this method before
// sending a signal, because the woken goroutine will need the lock (rule F9).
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
