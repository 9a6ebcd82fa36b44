package machine

import (
	"coordd.dev/election"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/lock"
)

// These are the ops that exist for one kind of object only.

// resize sets the limit of a semaphore or the capacity of a channel. It refuses waiters that ask
// for more permits than the new limit.
func (m *Machine) resize(id core.ID, on core.Object, limit int64) {
	if m.tooManyCalls(id, session.MaxOpenCalls) {
		return
	}
	if m.resizeChannel(id, on, limit) {
		return
	}
	was, _ := m.locks.Semaphore(on)
	code, value := m.locks.Resize(on, limit)
	if code != core.Done {
		m.answer(id, code, value)
		return
	}
	if m.version >= versionOfAnyLimit {
		m.locks.AcceptAnyLimit(on)
	}
	m.refuseTooLarge(on, limit)
	if limit < was.Limit {
		m.refuseStuckAfterResize(on)
	}
	m.addChange(ChangeResized, id, core.Arm{On: on, N: limit})
	m.markRunnable(on, core.SideNone)
	m.answerAndStore(id, session.StoredResult{Code: core.Done, Value: value})
}

// refuseTooLarge refuses the waiters that ask an object for more permits or tokens than limit.
func (m *Machine) refuseTooLarge(on core.Object, limit int64) {
	var tooLarge []core.ID
	for waiter, w := range m.queues.OfObject(on) {
		for _, a := range w.Arms {
			if a.On == on && a.N > limit {
				tooLarge = append(tooLarge, waiter)
				break
			}
		}
	}
	for _, waiter := range tooLarge {
		m.cancelWait(waiter)
		m.answer(waiter, core.Invalid, limit)
	}
}

// addToWaitGroup adds delta to the counter of a wait group. A negative delta releases something, so
// it is allowed for sessions with up to twice MaxOpenCalls.
func (m *Machine) addToWaitGroup(id core.ID, on core.Object, delta int64) {
	limit := int32(session.MaxOpenCalls)
	if delta < 0 {
		limit *= 2
	}
	if m.tooManyCalls(id, limit) {
		return
	}
	code, count := m.waitGroups.Add(id.Session, on, delta, m.opCount)
	if code != core.Done {
		m.answer(id, code, count)
		return
	}
	if count == 0 {
		m.markRunnable(on, core.SideNone)
	}
	m.answerAndStore(id, session.StoredResult{Code: core.Done, Value: count})
}

// returnBalances takes back what a session has added to wait groups and no call has settled.
func (m *Machine) returnBalances(s core.SessionID) {
	for _, on := range m.waitGroups.Leave(s) {
		m.addChange(ChangeCutShort, core.ID{Session: s}, core.Arm{On: on})
		m.markRunnable(on, core.SideNone)
	}
}

// completeOnce stores the result of a once, which only the call that runs it can do. The result is
// also sent to all calls that wait for the once. It expires after keep nanoseconds, unless keep is 0.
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

// electionHold returns the leadership that another call of the session holds. If there is none, it
// answers the call.
func (m *Machine) electionHold(id core.ID, to core.Seq) (session.Hold, bool) {
	if m.tooManyCalls(id, session.MaxOpenCalls) {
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

// proclaim changes the value of a leadership within its term.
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

// transfer gives a leadership to the first candidate of the heir's session, ahead of all other
// candidates. If the session has no candidate, the leader stays.
func (m *Machine) transfer(id core.ID, to core.Seq, heir core.SessionID) {
	h, ok := m.electionHold(id, to)
	if !ok {
		return
	}
	on := h.Arms[0].On
	next, w, arm, ok := m.firstCandidate(on, heir)
	if !ok {
		m.answer(id, core.NotFound, 0)
		return
	}
	m.release(core.ID{Session: id.Session, Seq: to}, EndTransferred)
	m.unpark(next)
	m.commit(next, &w, arm, true)
	m.answerAndStore(id, session.StoredResult{Code: core.Done})
}

// firstCandidate returns the first wait of a session that the leadership alone would end, and its
// arm. It searches the waits of the session, which are fewer than those of a long queue.
func (m *Machine) firstCandidate(on core.Object, of core.SessionID) (id core.ID, w waitqueue.Waiter, arm int, ok bool) {
	for waits, x := range m.queues.OfSession(of) {
		i := armOn(x.Arms, on)
		if i < 0 || x.Commit == core.CommitAll && len(x.Arms) > 1 {
			continue
		}
		if !ok || rankOf(&x).Compare(rankOf(&w)) < 0 {
			id, w, arm, ok = waits, x, i, true
		}
	}
	return id, w, arm, ok
}

// condWait releases a lock and waits for a signal of its cond, in one step. Once signalled, the
// call waits for the lock, so its result is a hold of the lock.
func (m *Machine) condWait(id core.ID, to core.Seq, op *Wait) {
	target := core.ID{Session: id.Session, Seq: to}
	h, ok := m.activeHold(target)
	switch {
	case !ok:
		m.answer(id, core.NotFound, 0)
		return
	case op.Try || len(op.Arms) != 1 || !isCond(op.Arms[0]) || h.Options.Get().MinHold > 0,
		len(h.Arms) != 1 || !lock.Exclusive(h.Arms[0]) || h.Arms[0].On != lock.Woken(op.Arms[0]).On:
		m.answer(id, core.Invalid, 0)
		return
	}
	if code, value := m.admit(op); code != 0 {
		m.answer(id, code, value)
		return
	}
	if m.exceedsValueLimit(op.Arms) {
		m.answer(id, core.Limit, MaxWaitingBytes)
		return
	}
	m.release(target, EndReleased)
	m.park(id, m.newWaiter(op), op.TimeLimit)
}

// signal wakes up to n waiters of a cond, in their order.
func (m *Machine) signal(id core.ID, on core.Object, n int64) {
	if on.Kind != core.Cond || !core.ValidName(on.Name) || n < 1 {
		m.answer(id, core.Invalid, 0)
		return
	}
	if m.tooManyCalls(id, session.MaxOpenCalls) {
		return
	}
	m.answerAndStore(id, session.StoredResult{Code: core.Done, Value: m.wakeWaiters(on, n)})
}

// wakeWaiters moves up to n waiters from the queue of a cond to the queue of their lock, and
// returns how many it moved. If n is 1, the waiter remembers the cond, so that the signal can go to
// another waiter if it ends before it has the lock.
func (m *Machine) wakeWaiters(on core.Object, n int64) (woken int64) {
	for woken < n {
		id, ok := m.queues.Head(on, core.SideNone)
		if !ok {
			break
		}
		w, _ := m.queues.Remove(id, func(core.Object, core.Side) {}) // the waiters behind it wait for a signal too
		a := lock.Woken(w.Arms[0])
		if n == 1 {
			a = lock.Signalled(w.Arms[0])
		}
		w.Arms = []core.Arm{a}
		w.Ticket = m.queues.NextTicket()
		m.queues.Add(id, w)
		if cycle := m.findDeadlock(id, &w); cycle != nil {
			m.unpark(id) // the next waiter gets the signal
			m.answerDeadlock(id, cycle)
			continue
		}
		m.withdraw(w.Arms)
		m.markWaiter(id)
		woken++
	}
	return woken
}
