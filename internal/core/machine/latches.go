package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/latch"
)

// This file implements the ops on wait groups and onces.

// addToWaitGroup adds delta to a wait group's counter. Because a negative delta frees resources, such a call has a
// higher limit on the session's open calls: twice MaxOpenCalls. If unfinished is true, subtracting tasks also cuts the
// group short.
func (m *Machine) addToWaitGroup(id core.ID, on core.Object, delta int64, unfinished bool) {
	limit := m.maxCallsForResult()
	if delta < 0 {
		limit = 2 * session.MaxOpenCalls
	}
	if m.tooManyCalls(id, limit) {
		return
	}
	code, count := m.waitGroups.Add(id.Session, on, delta, m.opCount)
	if code != core.Done {
		m.answer(id, code, count)
		return
	}
	if unfinished && delta < 0 {
		m.waitGroups.Cut(id.Session, on)
		m.addChange(ChangeCutShort, core.ID{Session: id.Session}, core.Arm{On: on, N: -max(delta, -latch.MaxCount)})
	}
	if count == 0 {
		m.markRunnable(on, core.SideNone)
	}
	m.answerAndStore(id, session.StoredResult{Code: core.Done, Value: count})
}

// returnBalances subtracts a session's outstanding tasks from the wait groups that it added them to.
func (m *Machine) returnBalances(s core.SessionID) {
	lost := m.waitGroups.BalancesOf(s)
	for _, on := range m.waitGroups.Leave(s) {
		if c := m.addChange(ChangeCutShort, core.ID{Session: s}, core.Arm{On: on}); m.version >= core.VersionOfLostTasks {
			c.N = lost[on]
		}
		m.markRunnable(on, core.SideNone)
	}
}

// completeOnce stores a once's result, and sends it to all calls that are waiting for the once. Only
// the call that is running the function can complete it. The result expires after keep nanoseconds,
// unless keep is 0.
func (m *Machine) completeOnce(id core.ID, to core.Seq, result string, how, keep int64) {
	if m.tooManyCalls(id, 2*session.MaxOpenCalls) {
		return
	}
	target := core.ID{Session: id.Session, Seq: to}
	h, ok := m.activeHold(target)
	switch {
	case !ok:
		m.answer(id, core.NotFound, 0)
		return
	case h.Arms[0].On.Kind != core.Once:
		m.answer(id, core.Invalid, 0)
		return
	case keep < 0 || keep > int64(core.MaxKeep):
		m.answer(id, core.Invalid, int64(core.MaxKeep))
		return
	}
	if code, value := m.onces.Complete(target, h.Arms[0].On, result, how); code != core.Done {
		m.answer(id, code, value)
		return
	}
	if keep > 0 {
		m.onces.ExpireAt(h.Arms[0].On, m.clock+core.Clock(keep))
		m.updateTimer(h.Arms[0].On)
	}
	m.release(target, EndCompleted)
	m.answerAndStore(id, session.StoredResult{Code: core.Done})
}
