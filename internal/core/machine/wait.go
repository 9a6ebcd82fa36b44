package machine

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/lock"
)

// wait executes a call that acquires or receives something. If the call cannot proceed immediately, it
// joins the queue for each of its arms (rule D2).
func (m *Machine) wait(id core.ID, op *Wait) {
	if m.tooManyCalls(id, session.MaxOpenCalls) {
		return
	}
	plain := op.isPlainLock()
	if !plain {
		if code, value := m.checkFeatures(id, op); code != 0 {
			m.answer(id, code, value)
			return
		}
	}
	if code, value := m.admit(op); code != 0 {
		m.answer(id, code, value)
		return
	}
	w := m.newWaiter(op)
	if !plain && m.version >= core.VersionOfGroups {
		m.queues.AssignRounds(&w)
	}
	m.recheckBehind(&w)
	arm, ok := m.try(id, &w)
	for ok && !plain && m.refuseOverQuota(id, &w, arm) {
		arm, ok = m.try(id, &w)
	}
	switch {
	case ok:
		m.commit(id, &w, arm, false)
	case op.Try:
		m.answerBusy(id, &w)
	case op.FailFast && op.TimeLimit > 0 && m.expectedWait(&w) > op.TimeLimit:
		m.answer(id, core.TimedOut, 0)
	case plain || !m.tooManyWaitingBytes(id, op.Arms):
		m.park(id, w, op.TimeLimit)
	}
}

// isPlainLock reports whether a call requests a single lock, with no delegation and no options that
// need validation. This common case takes a fast path that skips all other features.
func (w *Wait) isPlainLock() bool {
	return isOneLock(w.Arms) && !w.Arms[0].Delegated && w.Arms[0].Value == "" && w.Commit == core.CommitAny &&
		w.LockDelay == 0 && w.TimeLimit == 0 && w.MinHold == 0 && !w.FailFast &&
		w.Note == "" && w.Trace == "" && w.Group == "" && w.Lineage == nil
}

// isOneLock reports whether arms consists of a single lock. Locks have no rounds, slots, data or
// timers.
func isOneLock(arms []core.Arm) bool { return len(arms) == 1 && arms[0].On.Kind == core.Lock }

// checkFeatures validates a request's optional features. Plain lock requests skip this step. It
// returns 0 on success, or an error code and the limit that was exceeded.
func (m *Machine) checkFeatures(id core.ID, op *Wait) (core.Code, int64) {
	switch {
	case slices.ContainsFunc(op.Arms, receives) && m.overQuota(id.Session):
		return core.Full, session.MaxDataBytes
	case !m.mayDelegate(id, op):
		return core.Invalid, 0
	case slices.ContainsFunc(op.Arms, isCond):
		return core.Invalid, 0 // must go through condWait, which releases the associated lock
	}
	return checkWait(op)
}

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

// checkWait checks that a Wait request is well formed, without reading any state. It returns 0 on
// success, or Invalid and the limit that was exceeded.
func checkWait(op *Wait) (core.Code, int64) {
	switch {
	case len(op.Arms) == 0 || len(op.Arms) > core.MaxArms:
		return core.Invalid, core.MaxArms
	case op.Commit < core.CommitAny || op.Commit > core.CommitAll:
		return core.Invalid, 0
	case len(op.Note) > core.MaxNote:
		return core.Invalid, core.MaxNote
	case len(op.Trace) > MaxTrace:
		return core.Invalid, MaxTrace
	case op.LockDelay < 0 || op.LockDelay > MaxLockDelay:
		return core.Invalid, MaxLockDelay
	case op.TimeLimit < 0 || op.TimeLimit > MaxTimeLimit:
		return core.Invalid, MaxTimeLimit
	case op.Commit == core.CommitAll && !ascending(op.Arms):
		return core.Invalid, 0
	case core.ValueBytes(op.Arms) > MaxValueBytes:
		return core.Invalid, MaxValueBytes
	}
	if code, value := checkWaitOptions(op); code != 0 {
		return code, value
	}
	return checkLineage(op.Lineage)
}

// admit checks a well-formed request against the requested objects and the client's quotas. It returns
// 0 on success, or an error code and the limit that was exceeded.
func (m *Machine) admit(op *Wait) (core.Code, int64) {
	for _, a := range op.Arms {
		if op.Commit == core.CommitAll && !AllowedInLockAll(a.On.Kind) {
			return core.Invalid, 0
		}
		if code, value := m.admitArm(a); code != 0 {
			return code, value
		}
		if m.queues.NumArmsOn(a.On) >= MaxWaiters && !op.Try {
			return core.Limit, MaxWaiters
		}
	}
	if code, value := m.admitWaiter(op); code != 0 {
		return code, value
	}
	for _, a := range op.Arms { // recheck: a later arm may have created an earlier arm's channel with a different capacity
		if a.On.Kind != core.Channel {
			continue
		}
		if code, value := m.channels.Misfit(a); code != 0 {
			return code, value
		}
	}
	return 0, 0
}

// admitArm validates an arm by calling Admit on the table that stores the arm's object.
func (m *Machine) admitArm(a core.Arm) (core.Code, int64) {
	if a.On.Kind == core.Lock {
		return m.locks.Admit(a)
	}
	if a.On.Kind != core.Channel {
		m.markUsed(a.On)
		m.markChanged(a.On) // a limiter needs its timer regardless of the call's outcome
		return m.objects(a.On.Kind).Admit(a)
	}
	channels := m.channels.Len()
	code, value := m.channels.Admit(a)
	if m.channels.Len() > channels { // the first arm that specifies a capacity creates the channel
		m.channelCreated(a.On)
		m.markChanged(a.On)
	}
	return code, value
}

// checkWaitOptions validates options that apply only to certain kinds of requests. It returns 0 on
// success, or Invalid and the limit that was exceeded.
func checkWaitOptions(op *Wait) (core.Code, int64) {
	single := func(k core.Kind) bool { return len(op.Arms) == 1 && op.Arms[0].On.Kind == k }
	noLock := func(a core.Arm) bool { return a.On.Kind != core.Lock }
	switch {
	case op.Group != "" && !core.ValidName(op.Group):
		return core.Invalid, core.MaxName
	case op.MinHold < 0 || op.MinHold > int64(core.MaxMinHold):
		return core.Invalid, int64(core.MaxMinHold)
	case op.Group != "" && !single(core.Semaphore), op.FailFast && !single(core.Limiter),
		op.MinHold > 0 && slices.ContainsFunc(op.Arms, noLock):
		return core.Invalid, 0
	}
	return 0, 0
}

// checkLineage validates the list of holds that a caller promises to keep while it waits. It returns 0
// on success, or an error code and the limit that was exceeded.
func checkLineage(l *waitqueue.Lineage) (core.Code, int64) {
	if l == nil {
		return 0, 0
	}
	if len(l.Holds) > core.MaxLineage {
		return core.Invalid, core.MaxLineage
	}
	if len(l.Site) > waitqueue.MaxSite {
		return core.Invalid, waitqueue.MaxSite
	}
	for i, n := range l.Holds {
		if len(n.Site) > waitqueue.MaxSite {
			return core.Invalid, waitqueue.MaxSite
		}
		again := slices.ContainsFunc(l.Holds[:i], func(o waitqueue.NamedHold) bool { return o.ID == n.ID })
		if again || n.ID.Session == 0 || n.ID.Seq == 0 {
			return core.Invalid, 0
		}
	}
	return 0, 0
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

// admitWaiter checks whether the client's quotas allow another waiting call.
func (m *Machine) admitWaiter(op *Wait) (code core.Code, limit int64) {
	if op.Try {
		return 0, 0
	}
	if code, limit = m.ledger.Admit(quota.Waits, 1); code == 0 && !op.Lineage.Empty() {
		return m.ledger.Admit(quota.NamedHolds, 1)
	}
	return code, limit
}

// tooManyWaitingBytes reports whether queuing a call would exceed the client's quota for data in
// waiting calls. If so, it also rejects the call.
func (m *Machine) tooManyWaitingBytes(id core.ID, arms []core.Arm) bool {
	code, limit := m.ledger.Admit(quota.WaitingBytes, core.ValueBytes(arms))
	if code != 0 {
		m.answer(id, code, limit)
	}
	return code != 0
}

// ascending reports whether the arms are sorted and distinct, as a LockAll requires (rule D4).
func ascending(arms []core.Arm) bool {
	for i := 1; i < len(arms); i++ {
		if arms[i-1].On.Compare(arms[i].On) >= 0 {
			return false
		}
	}
	return true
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
