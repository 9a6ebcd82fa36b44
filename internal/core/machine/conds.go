package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/lock"
)

// This file implements the ops on condition variables.

// condWait atomically releases a lock and waits for a signal on its condition variable. Once
// signalled, the call waits for the lock, so its result is a new hold on the lock. That hold
// inherits the old one's lock-delay.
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
	if code, value := checkWait(op); code != 0 {
		m.answer(id, code, value)
		return
	}
	if _, r := m.admit(id, op); r.code != 0 {
		m.answer(id, r.code, r.value)
		return
	}
	if !m.mayPark(id, op, target) {
		return
	}
	wait := *op
	if m.version >= core.VersionOfLockDelays {
		wait.LockDelay = max(op.LockDelay, h.Options.Get().Delay)
	}
	m.release(target, EndReleased)
	m.park(id, m.newWaiter(&wait), op.TimeLimit)
}

// signal wakes up to n of a condition variable's waiters, in queue order.
func (m *Machine) signal(id core.ID, on core.Object, n int64) {
	if on.Kind != core.Cond || !core.ValidName(on.Name) || n < 1 {
		m.answer(id, core.Invalid, 0)
		return
	}
	if m.tooManyCalls(id, m.maxCallsForResult()) {
		return
	}
	m.answerAndStore(id, session.StoredResult{Code: core.Done, Value: m.wakeWaiters(on, n)})
}

// wakeWaiters moves up to n waiters from a condition variable's queue to their lock's queue, and returns how many
// it moved. If n is 1, the moved waiter records which condition variable signalled it. If that waiter ends before
// acquiring the lock, the signal can then be passed to another waiter.
func (m *Machine) wakeWaiters(on core.Object, n int64) (woken int64) {
	for woken < n {
		id, ok := m.queues.Head(on, core.SideNone)
		if !ok {
			break
		}
		// The callback marks nothing as runnable, because each remaining waiter needs its own signal.
		w, _ := m.queues.Remove(id, func(core.Object, core.Side) {})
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
		m.recheckBehind(&w)
		m.markWaiter(id, a.On)
		woken++
	}
	return woken
}
