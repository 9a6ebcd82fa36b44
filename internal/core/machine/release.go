package machine

import (
	"iter"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
)

// activeHold returns the hold of a call, unless it only stays for its lock-delay or minimum time.
func (m *Machine) activeHold(id core.ID) (session.Hold, bool) {
	h, ok := m.sessions.Hold(id)
	return h, ok && h.DelayedUntil == 0
}

// activeHolds yields the active holds of a session. The holds must not change meanwhile.
func (m *Machine) activeHolds(s core.SessionID) iter.Seq2[core.ID, session.Hold] {
	return func(yield func(core.ID, session.Hold) bool) {
		for id, h := range m.sessions.HoldsOf(s) {
			if h.DelayedUntil == 0 && !yield(id, h) {
				return
			}
		}
	}
}

// giveUp ends the hold of a call, if it has one, because its client wants that. unused says that the
// program has not seen the grant.
func (m *Machine) giveUp(id core.ID, unused bool) {
	switch h, ok := m.activeHold(id); {
	case !ok:
	case !unused && m.keptUntil(&h, EndReleased) > m.clock:
		m.startLockDelay(id, h, EndReleased)
		m.recordEnd(id, session.StoredResult{Code: core.Over})
	default:
		m.endHold(id, EndReleased, attempt{unused: unused})
	}
}

// keptUntil returns until when a hold stays if its client loses or releases it now (rule E1).
func (m *Machine) keptUntil(h *session.Hold, why Ending) core.Clock {
	o := h.Options.Get()
	until := h.Since + core.Clock(o.MinHold)
	switch why {
	case EndRevoked:
		return m.clock
	case EndExpired, EndReplaced:
		return max(until, m.clock+core.Clock(o.Delay))
	default:
		return until
	}
}

// startLockDelay keeps a hold without its client, for its lock-delay or the rest of its minimum time.
func (m *Machine) startLockDelay(id core.ID, h session.Hold, why Ending) {
	h.DelayedUntil = m.keptUntil(&h, why)
	m.sessions.UpdateHold(id, h)
	m.sessions.SetTimer(h.DelayedUntil, id)
	for _, a := range h.Arms {
		c := m.addHoldChange(ChangeDelayed, id, a, &h)
		c.Held, c.Ending = int64(m.clock-h.Since), why
	}
}

// release gives back everything that a call holds, for the given reason.
func (m *Machine) release(id core.ID, why Ending) { m.endHold(id, why, attempt{}) }

// endHold is release for a caller that knows how the attempt at an element has ended. It reports
// whether an element has become a dead letter.
func (m *Machine) endHold(id core.ID, why Ending, how attempt) (dead bool) {
	h, ok := m.sessions.RemoveHold(id)
	if !ok {
		panic("machine: the call holds nothing")
	}
	if h.DelayedUntil != 0 {
		m.sessions.StopTimer(h.DelayedUntil, id)
	}
	if !isOneLock(h.Arms) {
		m.sessions.AddHeldBytes(id, -m.elementBytes(id, &h))
	}
	for _, a := range h.Arms {
		switch {
		case why == EndAcked:
			m.channels.Ack(id, a.On)
		case why == EndCompleted: // the once has released it already
		case a.On.Kind == core.Channel:
			dead = m.returnElement(id, a, why, how)
		default:
			m.objects(a.On.Kind).Release(id, a, a.N)
		}
		m.afterRelease(id, a, &h, why)
	}
	switch {
	case how.revoked:
		m.recordEnd(id, session.StoredResult{Code: core.Revoked})
	case h.DelayedUntil == 0: // otherwise the call was over when the delay began
		m.recordEnd(id, session.StoredResult{Code: core.Over})
	}
	return dead
}

// afterRelease records that an arm of a hold, or some of its permits, were given back, and marks
// the waiters of the object.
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

// A releaseInfo describes the last release of an object in this entry. It tells a new holder for
// which hold it waited.
type releaseInfo struct {
	trace    string // of the hold
	revision uint64 // of the change
	ticket   uint64 // last ticket at that time; waiters with later tickets did not wait for the hold
}

// recordRelease remembers a release for traceWaitedFor. A hold without a trace only replaces the
// one before.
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

// traceWaitedFor returns the trace of the hold for which a waiter waited. If several such holds ended in
// this entry, it takes the last one. It returns "" if there is none.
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
