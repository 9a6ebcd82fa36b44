package machine

import (
	"coordd.dev/election"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
)

// This file implements the ops that change an election leader's value or transfer its leadership.

// electionHold returns the election hold that belongs to another call in the same session. If there is no such
// hold, it rejects the requesting call and returns false.
func (m *Machine) electionHold(id core.ID, to core.Seq) (session.Hold, bool) {
	if m.tooManyCalls(id, m.maxCallsForResult()) {
		return session.Hold{}, false
	}
	h, ok := m.activeHold(core.ID{Session: id.Session, Seq: to})
	switch {
	case !ok:
		m.answer(id, core.NotFound, 0)
	case len(h.Arms) != 1 || h.Arms[0].On.Kind != core.Election:
		m.answer(id, core.Invalid, 0)
	default:
		return h, true
	}
	return session.Hold{}, false
}

// proclaim changes the leader's value without starting a new term.
func (m *Machine) proclaim(id core.ID, to core.Seq, value string) {
	if len(value) > election.MaxValue {
		m.answer(id, core.Invalid, election.MaxValue)
		return
	}
	h, ok := m.electionHold(id, to)
	if !ok {
		return
	}
	target := core.ID{Session: id.Session, Seq: to}
	a := h.Arms[0]
	a.Value = value
	h.Arms = []core.Arm{a}
	m.sessions.UpdateHold(target, h)
	m.addHoldChange(ChangeProclaimed, target, a, &h)
	m.answerAndStore(id, session.StoredResult{Code: core.Done})
}

// transfer hands the leadership to the first candidate in the session newLeader, bypassing all other
// candidates. If that session has no candidate, the leader is unchanged.
func (m *Machine) transfer(id core.ID, to core.Seq, newLeader core.SessionID) {
	h, ok := m.electionHold(id, to)
	if !ok {
		return
	}
	on := h.Arms[0].On
	next, ok := m.queues.FirstCandidate(on, newLeader)
	if !ok {
		m.answer(id, core.NotFound, 0)
		return
	}
	w, _ := m.queues.Get(next)
	arm := armOn(w.Arms, on)
	m.release(core.ID{Session: id.Session, Seq: to}, EndTransferred)
	m.unpark(next)
	m.commit(next, &w, arm, true)
	m.answerAndStore(id, session.StoredResult{Code: core.Done})
}
