package model

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This is the model of conds. A wait for a cond is never ready, until a signal turns
// it into a wait for the lock.

func isCond(a core.Arm) bool { return a.On.Kind == core.Cond }

// admitWait checks the arms of OpWait, which may not contain a cond.
func (m *Model) admitWait(s *Session, w *machine.Wait) (r result, overQuota []int) {
	if slices.ContainsFunc(w.Arms, isCond) {
		m.reached["a cond in a select refused"]++
		return invalid(0), nil
	}
	return m.admit(s, w)
}

// admitOther checks an arm on a cond, which must be the only one, or on a map, which is always
// refused.
func admitOther(w *machine.Wait, a core.Arm) (core.Code, int64) {
	switch {
	case a.On.Kind == core.Map || w.Commit == core.CommitAll:
		return core.Invalid, 0
	case a.On.Name == "":
		return core.Invalid, 256
	case a.N != 1 || a.Limit != 0 || a.Shared:
		return core.Invalid, 1
	case a.Value == "":
		return core.Invalid, 256
	}
	return 0, 0
}

// condWait releases a lock and waits for a cond.
func (m *Model) condWait(s *Session, op *machine.Op) {
	h := m.Call(s, op.Target)
	if h == nil || h.State != Held {
		m.reached["await without a hold"]++
		m.answer(s, op.Seq, core.NotFound, 0)
		return
	}
	w := &op.Wait
	if w.Try || len(w.Arms) != 1 || !isCond(w.Arms[0]) || len(h.Arms) != 1 || h.Arms[0].Shared || h.minHold > 0 ||
		h.Arms[0].On != (core.Object{Kind: core.Lock, Name: w.Arms[0].Value}) {
		m.reached["await refused"]++
		m.answer(s, op.Seq, core.Invalid, 0)
		return
	}
	if r, _ := m.admit(s, w); r.code != 0 {
		m.reached["await not admitted"]++
		m.answerResult(s, op.Seq, r)
		return
	}
	keeps := slices.DeleteFunc(m.liveHolds(w.Lineage), func(id core.ID) bool { return id == h.ID() })
	if m.rejectedBy(s, op, m.lacksToPark(w.Arms, keeps)) {
		return
	}
	if h.LockDelay > 0 {
		m.reached["await with a lock that had a lock-delay"]++
	}
	m.release(h, machine.EndReleased)
	m.Ticket++
	c := &Call{
		Session: s, Seq: op.Seq, State: Parked, Arms: w.Arms, Commit: w.Commit, prio: w.Priority, ticket: m.Ticket,
		since: m.Clock, LockDelay: max(w.LockDelay, h.LockDelay), note: w.Note, trace: w.Trace, namedHolds: keeps,
	}
	if w.TimeLimit > 0 {
		c.deadline = m.Clock + w.TimeLimit
	}
	m.Calls = append(m.Calls, c)
	m.reached["awaited"]++
	m.reachedUnary(s, "unary await")
}

// signal wakes one waiter of a cond or more.
func (m *Model) signal(s *Session, op *machine.Op) {
	if op.On.Kind != core.Cond || op.On.Name == "" || op.N < 1 {
		m.reached["signal refused"]++
		m.answer(s, op.Seq, core.Invalid, 0)
		return
	}
	n := m.wakeWaiters(op.On, op.N)
	switch {
	case n == 0:
		m.reached["signalled without waiters"]++
	case op.N == 1:
		m.reached["signalled"]++
		m.reachedUnary(s, "unary signalled")
	case n > 1:
		m.reached["broadcast to several"]++
	}
	if len(m.Queue(op.On)) > 0 && n > 0 {
		m.reached["signalled some of the waiters"]++
	}
	m.answerAndStore(s, op.Seq, core.Done, n)
}

// wakeWaiters turns the first waits for a cond into waits for their locks.
func (m *Model) wakeWaiters(on core.Object, n int64) int64 {
	woken := int64(0)
	for _, c := range m.Queue(on) {
		if woken == n {
			break
		}
		m.Ticket++
		c.Arms = []core.Arm{{On: core.Object{Kind: core.Lock, Name: c.Arms[0].Value}, N: 1}}
		c.ticket, c.signal, c.woken = m.Ticket, "", true
		if n == 1 {
			c.signal = on.Name
		}
		if c.prio != 0 {
			m.reached["woken with a priority"]++
		}
		if m.refuseDeadlock(c) {
			m.reached["deadlock by a signal"]++
			continue
		}
		m.withdraw(c, "withdrawn by a signal")
		woken++
	}
	return woken
}

// cancelWait ends a wait. If the waiter had taken a Signal, the next waiter gets it.
func (m *Model) cancelWait(c *Call, why string) {
	m.leaveGroups(c)
	c.State = Closed
	switch {
	case c.woken && c.signal == "":
		m.reached["a broadcast lost by "+why]++
	case isCond(c.Arms[0]):
		m.reached["not signalled, ended by "+why]++
	case c.signal != "":
		on := core.Object{Kind: core.Cond, Name: c.signal}
		q := m.Queue(on)
		if len(q) > 0 && q[0].Session == c.Session {
			m.reached["a Signal passed on within its session"]++
		}
		if m.wakeWaiters(on, 1) == 0 {
			m.reached["a Signal lost without waiters"]++
			break
		}
		m.reached["a Signal passed on"]++
		m.reached["a Signal passed on after "+why]++
		for _, w := range q {
			w.gotPassedSignal = w.gotPassedSignal || w.signal != ""
		}
		if c.gotPassedSignal {
			m.reached["a Signal passed on twice"]++
		}
	}
}

// countWoken counts calls that get the lock after a signal.
func (m *Model) countWoken(c *Call) {
	switch {
	case c.signal != "":
		m.reached["granted after a signal"]++
	case c.woken:
		m.reached["granted after a broadcast"]++
	}
}

// sessionWaits returns the waits of a session, ordered by seq.
func (m *Model) sessionWaits(s *Session) (waits []*Call) {
	for _, c := range m.Calls {
		if c.Session == s && c.State == Parked {
			waits = append(waits, c)
		}
	}
	slices.SortFunc(waits, func(a, b *Call) int { return int(a.Seq) - int(b.Seq) })
	return waits
}

// ID returns the ID of the call.
func (c *Call) ID() core.ID { return core.ID{Session: c.Session.ID, Seq: c.Seq} }
