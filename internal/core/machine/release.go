package machine

import (
	"iter"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
)

// activeHold returns a call's hold and reports whether the hold is active, meaning that the client
// still owns it. A hold is inactive if the client has lost or released it but its lock-delay or
// minimum hold time has not yet elapsed.
func (m *Machine) activeHold(id core.ID) (session.Hold, bool) {
	h, ok := m.sessions.Hold(id)
	return h, ok && h.DelayedUntil == 0
}

// activeHolds yields a session's active holds. The holds must not be modified during iteration.
func (m *Machine) activeHolds(s core.SessionID) iter.Seq2[core.ID, session.Hold] {
	return func(yield func(core.ID, session.Hold) bool) {
		for id, h := range m.sessions.HoldsOf(s) {
			if h.DelayedUntil == 0 && !yield(id, h) {
				return
			}
		}
	}
}

// giveUp releases a call's hold, if any, at the client's request. If unused is true, the application
// never learned that it had acquired the object.
func (m *Machine) giveUp(id core.ID, unused bool) {
	switch h, ok := m.activeHold(id); {
	case !ok:
	case !unused && m.keptUntil(id, &h, EndReleased) > m.clock:
		m.startLockDelay(id, h, EndReleased)
		m.recordEnd(id, session.StoredResult{Code: core.Over})
	default:
		m.endHold(id, EndReleased, attempt{unused: unused})
	}
}

// keptUntil returns the time until which a hold must be retained if its client loses or releases it
// now. That time can be in the future if the hold has a lock-delay or minimum hold time (rule E1).
func (m *Machine) keptUntil(id core.ID, h *session.Hold, why Ending) core.Clock {
	o := h.Options.Get()
	until := h.Since + core.Clock(o.MinHold)
	switch {
	case why == EndRevoked: // an immediate revocation skips the lock-delay and the minimum hold time
		return m.clock
	case why == EndExpired, why == EndReplaced, o.Delay > 0 && m.version >= core.VersionOfLockDelays && m.isRevoked(id):
		return max(until, m.clock+core.Clock(o.Delay))
	default:
		return until
	}
}

// startLockDelay keeps a lost or released hold in place until its lock-delay or minimum hold time has
// elapsed.
func (m *Machine) startLockDelay(id core.ID, h session.Hold, why Ending) {
	h.DelayedUntil = m.keptUntil(id, &h, why)
	m.sessions.UpdateHold(id, h)
	m.sessions.SetTimer(h.DelayedUntil, id)
	for _, a := range h.Arms {
		c := m.addHoldChange(ChangeDelayed, id, a, &h)
		c.Held, c.Ending = int64(m.clock-h.Since), why
	}
}

// release releases every object that a call holds, and records the reason.
func (m *Machine) release(id core.ID, why Ending) { m.endHold(id, why, attempt{}) }

// endHold is like [Machine.release], but also takes the outcome of a delivery attempt, which is used if
// the call still holds channel elements.
func (m *Machine) endHold(id core.ID, why Ending, how attempt) {
	h, ok := m.sessions.RemoveHold(id)
	if !ok {
		panic("machine: the call holds nothing")
	}
	if h.DelayedUntil != 0 {
		m.sessions.StopTimer(h.DelayedUntil, id)
	}
	for _, a := range h.Arms {
		switch {
		case why == EndCompleted: // Onces.Complete has already released the hold
		case a.On.Kind == core.Channel:
			m.abandonElements(id, &h, why, how)
		default:
			m.objects(a.On.Kind).Release(id, a, a.N)
		}
		m.afterRelease(id, a, &h, why)
	}
	switch {
	case how.revoked:
		m.recordEnd(id, session.StoredResult{Code: core.Revoked})
	case h.DelayedUntil == 0: // otherwise the call already ended when the delay started
		m.recordEnd(id, session.StoredResult{Code: core.Over})
	}
}

// afterRelease records that a call has released an object, or some of its permits. It then marks the
// object's next waiters as runnable.
func (m *Machine) afterRelease(id core.ID, a core.Arm, h *session.Hold, why Ending) {
	c := m.addHoldChange(ChangeEnded, id, a, h)
	c.Held, c.Ending = int64(m.clock-h.Since), why
	if m.queues.NumArmsOn(a.On) > 0 {
		m.recordRelease(a.On, h.Options.Get().Trace)
		m.markAllRunnable(a.On)
	}
	if a.On.Kind != core.Lock {
		m.markChanged(a.On)
		m.markUsed(a.On)
	}
}

// A releaseInfo describes the most recent release of an object in the current log entry. It is used to tell the
// object's next holder which hold it was waiting for.
type releaseInfo struct {
	trace    string // the released hold's trace context
	revision uint64 // revision of the release
	ticket   uint64 // last ticket issued before the release; waiters with later tickets did not wait for the hold
}

// recordRelease saves the trace context of a released hold, so that traceWaitedFor can report it to
// the next holder. If the hold was not traced, recordRelease deletes any older trace context for the
// object.
func (m *Machine) recordRelease(on core.Object, trace string) {
	if trace == "" {
		delete(m.releases, on)
		return
	}
	if m.releases == nil {
		m.releases = map[core.Object]releaseInfo{}
	}
	m.releases[on] = releaseInfo{trace, m.revision, m.queues.LastTicket()}
}

// traceWaitedFor returns the trace context of the hold that blocked a waiter, or "" if there is none.
// If several such holds ended in this entry, it uses the last one.
func (m *Machine) traceWaitedFor(w *waitqueue.Waiter, arms []core.Arm) string {
	if len(m.releases) == 0 {
		return ""
	}
	var last releaseInfo
	for _, a := range arms {
		if r := m.releases[a.On]; r.ticket >= w.Ticket && r.revision > last.revision {
			last = r
		}
	}
	return last.trace
}
