package machine

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/lock"
)

// wait executes a call that acquires or receives something. If the call cannot proceed immediately, it
// joins the queue for each of its arms (rule D2).
func (m *Machine) wait(id core.ID, op *Wait) {
	if m.tooManyCalls(id, m.maxCallsForResult()) {
		return
	}
	plain := op.isPlainLock()
	if !plain {
		if code, value := m.checkFeatures(id, op); code != 0 {
			m.answer(id, code, value)
			return
		}
	}
	arms, rejected := m.admit(id, op)
	if arms == nil {
		m.answer(id, rejected.code, rejected.value)
		return
	}
	w := m.newWaiter(op)
	w.Arms = arms
	if !plain && m.version >= core.VersionOfGroups {
		m.queues.AssignRounds(&w)
	}
	m.recheckBehind(&w)
	arm, ok := m.try(id, &w)
	for ok && !plain && m.refuseOverQuota(id, &w, arm) {
		arm, ok = m.try(id, &w)
	}
	switch {
	case ok && (arm == allArms || m.acquiresHold(&arms[arm])) && m.tooManyCalls(id, session.MaxCallsForHold):
	case ok:
		m.commit(id, &w, arm, false)
	case rejected.code != 0:
		m.answer(id, rejected.code, rejected.value)
	case op.Try:
		m.answerBusy(id, &w)
	case op.FailFast && op.TimeLimit > 0 && m.expectedWait(&w) > op.TimeLimit:
		m.answer(id, core.TimedOut, 0)
	case !m.tooManyCalls(id, session.MaxOpenCalls) && m.mayPark(id, op, core.ID{}):
		m.park(id, w, op.TimeLimit)
	}
}

// isPlainLock reports whether a call requests a single lock, with no delegation and no options that
// need validation. This common case takes a fast path that skips all other features.
func (w *Wait) isPlainLock() bool {
	return isOneLock(w.Arms) && !notifies(&w.Arms[0]) && w.Arms[0].Value == "" && !w.Arms[0].Fresh && w.Arms[0].Prefetch == 0 &&
		w.Commit == core.CommitAny && w.LockDelay == 0 && w.TimeLimit == 0 && w.MinHold == 0 && !w.FailFast &&
		w.Note == "" && w.Trace == "" && w.Group == "" && w.Lineage == nil
}

// isOneLock reports whether arms consists of a single lock. Locks have no rounds, slots, data or
// timers.
func isOneLock(arms []core.Arm) bool { return len(arms) == 1 && arms[0].On.Kind == core.Lock }

// receives reports whether an arm is a channel receive, whose result may carry data.
func receives(a core.Arm) bool {
	return a.On.Kind == core.Channel && a.Side == core.SideRecv
}

// isCond reports whether an arm waits on a condition variable. Such an arm is always the only one in
// its call.
func isCond(a core.Arm) bool { return a.On.Kind == core.Cond }

// newWaiter creates a waiter with a new ticket, which places it at the back of its queues.
func (m *Machine) newWaiter(op *Wait) waitqueue.Waiter {
	return waitqueue.Waiter{
		Arms: op.Arms, Commit: op.Commit, Priority: op.Priority, Ticket: m.queues.NextTicket(),
		Since: m.clock, Options: waitqueue.NewOptions(waitqueue.Options{
			Delay: op.LockDelay, Note: op.Note, Trace: op.Trace, Lineage: m.liveLineage(op.Lineage),
			Group: op.Group, MinHold: op.MinHold,
		}),
	}
}

// liveLineage filters out holds that have already ended, because the caller cannot promise to keep
// them. It returns nil if the resulting lineage is empty.
func (m *Machine) liveLineage(l *waitqueue.Lineage) *waitqueue.Lineage {
	dead := func(n waitqueue.NamedHold) bool {
		_, live := m.sessions.Hold(n.ID)
		return !live
	}
	if l != nil && slices.ContainsFunc(l.Holds, dead) {
		l = &waitqueue.Lineage{Site: l.Site, Holds: slices.DeleteFunc(slices.Clone(l.Holds), dead)}
	}
	if l.Empty() {
		return nil
	}
	return l
}

// allArms is a special arm index, meaning that all of a waiter's arms are granted.
const allArms = -1

// try reports whether a waiter can proceed now. If so, it returns the index of the arm to grant, or
// allArms.
func (m *Machine) try(id core.ID, w *waitqueue.Waiter) (arm int, ok bool) {
	m.opCount++
	ready := 0
	for i := range w.Arms {
		switch free := m.canProceed(id, w, i); {
		case free && w.Commit == core.CommitFirst:
			return i, true
		case free:
			ready++
			arm = i
		case w.Commit == core.CommitAll:
			return 0, false
		}
	}
	switch {
	case ready == 0:
		return 0, false
	case w.Commit == core.CommitAll:
		return allArms, true
	case ready == 1:
		return arm, true
	}
	return m.chooseArm(id, w, ready), true
}

// chooseArm chooses fairly between several arms that can proceed (rule D3).
func (m *Machine) chooseArm(id core.ID, w *waitqueue.Waiter, ready int) int {
	nth := int(mix64(m.opCount) % uint64(ready))
	for i := range w.Arms {
		if m.canProceed(id, w, i) {
			if nth == 0 {
				return i
			}
			nth--
		}
	}
	panic("machine: an arm that was ready is not ready any more")
}

// mix64 is the finalizer of SplitMix64 (Steele, Lea and Flood, 2014).
func mix64(z uint64) uint64 {
	z += 0x9e3779b97f4a7c15
	z = (z ^ z>>30) * 0xbf58476d1ce4e5b9
	z = (z ^ z>>27) * 0x94d049bb133111eb
	return z ^ z>>31
}

// canProceed reports whether an arm can proceed now without overtaking another waiter. If the arm
// exchanges a channel element directly with a waiter (a rendezvous), that waiter is excluded from the
// check (rule D2).
func (m *Machine) canProceed(id core.ID, w *waitqueue.Waiter, arm int) bool {
	a := &w.Arms[arm]
	var peer core.ID
	switch m.objects(a.On.Kind).Ready(*a) {
	case core.Ready:
		if a.On.Kind == core.Limiter && m.limiters.ReservedAhead(a.On, w.Ticket) {
			return false
		}
	case core.Rendezvous:
		var ok bool
		if peer, ok = m.queues.HeadExcept(a.On, oppositeSide(a.Side), id); !ok {
			return false
		}
	case core.Blocked:
		return false
	}
	return !m.queues.AnyAhead(a.On, a.Side, w.Place(arm), peer)
}

// answerBusy responds to a nonblocking call that cannot proceed. The response describes the first
// unavailable object.
func (m *Machine) answerBusy(id core.ID, w *waitqueue.Waiter) {
	arm := 0
	for m.canProceed(id, w, arm) {
		arm++
	}
	d := m.describe(w.Arms[arm].On, busyParties, 0)
	m.emit(Event{
		Type: EventOutcome, Session: id.Session, Seq: id.Seq, Request: m.sessions.RequestID(id),
		Code: core.Busy, Arm: arm, Description: d,
	})
	m.recordEnd(id, session.StoredResult{Code: core.Busy})
	m.withdraw(w.Arms)
}

// park queues a call, unless waiting would deadlock (rule G2). The limit argument is the timeout in
// nanoseconds, or 0 for no timeout.
func (m *Machine) park(id core.ID, w waitqueue.Waiter, limit int64) {
	if limit > 0 {
		w.Deadline = m.clock + core.Clock(limit)
	}
	m.queues.Add(id, w)
	if cycle := m.findDeadlock(id, &w); cycle != nil {
		m.queues.Remove(id, func(core.Object, core.Side) {}) // this waiter was just added, so removing it unblocks no others
		m.answerDeadlock(id, cycle)
		return
	}
	if w.Deadline != 0 {
		m.sessions.SetTimer(w.Deadline, id)
	}
	m.sessions.AddWait(id)
	m.withdraw(w.Arms)
}

// unpark removes a call from its queues and marks any new queue heads as runnable. It does nothing if
// the call is not waiting.
func (m *Machine) unpark(id core.ID) {
	w, ok := m.queues.Remove(id, m.markRunnable)
	if !ok {
		return
	}
	if w.Deadline != 0 {
		m.sessions.StopTimer(w.Deadline, id)
	}
	m.sessions.RemoveWait(id)
	delete(m.uncheckedArms, id)
	for _, g := range w.Groups() {
		m.shortened = append(m.shortened, g)
	}
	for _, a := range w.Arms {
		m.markChanged(a.On)
	}
}

// cancelWait cancels a call without granting anything, and reports whether the call was waiting. If
// the call had consumed a condition variable's signal and was waiting to reacquire the lock,
// cancelWait wakes another waiter so that the signal is not lost.
func (m *Machine) cancelWait(id core.ID) bool {
	w, waits := m.queues.Get(id)
	if !waits {
		return false
	}
	m.unpark(id)
	if len(w.Arms) == 1 {
		if cond, took := lock.TookSignal(w.Arms[0]); took {
			m.wakeWaiters(cond, 1)
		}
	}
	return true
}
