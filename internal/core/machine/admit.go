package machine

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
)

// This file validates calls that can wait, and checks them against limits and quotas.

// checkFeatures validates a request's optional features. Plain lock requests skip this step. It
// returns 0 on success, or an error code and the limit that was exceeded.
func (m *Machine) checkFeatures(id core.ID, op *Wait) (core.Code, int64) {
	switch {
	case m.version < core.VersionOfExactLimits && slices.ContainsFunc(op.Arms, receives) && m.resultsFull(id.Session):
		return core.Full, session.MaxDataBytes
	case !m.mayDelegate(id, op), !m.mayNotify(id, op):
		return core.Invalid, 0
	case slices.ContainsFunc(op.Arms, isCond):
		return core.Invalid, 0 // a wait on a condition variable must use condWait, which releases the lock
	}
	return checkWait(op)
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

// checkWaitOptions validates options that apply only to certain kinds of requests. It returns 0 on
// success, or Invalid and the limit that was exceeded.
func checkWaitOptions(op *Wait) (core.Code, int64) {
	single := func(k core.Kind) bool { return len(op.Arms) == 1 && op.Arms[0].On.Kind == k }
	noLock := func(a core.Arm) bool { return a.On.Kind != core.Lock }
	misusesFresh := func(a core.Arm) bool { return a.Fresh && (!a.Ack || !single(core.Channel)) }
	misusesPrefetch := func(a core.Arm) bool {
		return a.Prefetch != 0 && (!a.Ack || !single(core.Channel) || a.Fresh || !op.Try || op.LockDelay != 0 || a.Prefetch > core.MaxBatch)
	}
	switch {
	case slices.ContainsFunc(op.Arms, misusesPrefetch):
		return core.Invalid, core.MaxBatch
	case op.Group != "" && !core.ValidName(op.Group):
		return core.Invalid, core.MaxName
	case op.MinHold < 0 || op.MinHold > int64(core.MaxMinHold):
		return core.Invalid, int64(core.MaxMinHold)
	case op.Group != "" && !single(core.Semaphore), op.FailFast && !single(core.Limiter),
		op.MinHold > 0 && slices.ContainsFunc(op.Arms, noLock), slices.ContainsFunc(op.Arms, misusesFresh):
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

// ascending reports whether the arms are sorted and distinct, as a LockAll requires (rule D4).
func ascending(arms []core.Arm) bool {
	for i := 1; i < len(arms); i++ {
		if arms[i-1].On.Compare(arms[i].On) >= 0 {
			return false
		}
	}
	return true
}

// A rejection is an error code and the limit that was exceeded. The zero value means that the call is accepted.
type rejection struct {
	code  core.Code
	value int64
}

// admit checks a well-formed request against the requested objects and the client's quotas. It returns
// the arms to try, or nil if the call is rejected.
//
// If an arm of a select exceeds a limit, admit returns a rejection in addition to the arms, and replaces
// that arm with the zero Arm, which is never ready. The call is then rejected unless another arm can
// proceed immediately (rule Q5).
func (m *Machine) admit(id core.ID, op *Wait) (arms []core.Arm, r rejection) {
	arms = op.Arms
	exact := m.version >= core.VersionOfExactLimits
	for i, a := range op.Arms {
		if op.Commit == core.CommitAll && !AllowedInLockAll(a.On.Kind) {
			return nil, rejection{core.Invalid, 0}
		}
		switch code, value := m.admitArm(id.Session, a); {
		case exact && (code == core.Limit || code == core.Full) && len(arms) > 1 && op.Commit != core.CommitAll:
			if r.code == 0 {
				arms = slices.Clone(arms)
			}
			arms[i], r = core.Arm{}, rejection{code, value}
		case code != 0:
			return nil, rejection{code, value}
		case !exact && !op.Try && m.queueFull(a):
			return nil, rejection{core.Limit, MaxWaiters}
		}
	}
	if !exact && !op.Try {
		if code, limit := m.admitWaiter(op, !op.Lineage.Empty()); code != 0 {
			return nil, rejection{code, limit}
		}
	}
	// Check the channel arms again, because a later arm may have created an earlier arm's channel with a
	// different capacity.
	for _, a := range arms {
		if a.On.Kind != core.Channel {
			continue
		}
		if code, value := m.channels.Misfit(a); code != 0 {
			return nil, rejection{code, value}
		}
	}
	return arms, r
}

// admitArm validates an arm by calling Admit on the table that stores the arm's object. For a receive, it
// also checks that the session's data limit leaves room for the element.
func (m *Machine) admitArm(s core.SessionID, a core.Arm) (core.Code, int64) {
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
	if code == 0 && m.cannotReceive(s, &a) {
		return core.Full, session.MaxDataBytes
	}
	return code, value
}

// queueFull reports whether an arm's object has reached its limit on waiters.
func (m *Machine) queueFull(a core.Arm) bool { return m.queues.NumArmsOn(a.On) >= MaxWaiters }

// admitWaiter checks whether the client's quotas allow another waiting call.
func (m *Machine) admitWaiter(op *Wait, hasLineage bool) (code core.Code, limit int64) {
	jobs := int64(0)
	if m.version >= core.VersionOfJobWaits && !slices.ContainsFunc(op.Arms, func(a core.Arm) bool { return a.Ack }) {
		jobs = m.channels.Deliveries(m.ledger.Caller())
	}
	if code, limit = m.ledger.AdmitWait(jobs); code == 0 && hasLineage {
		return m.ledger.Admit(quota.NamedHolds, 1)
	}
	return code, limit
}

// mayPark reports whether a call that has to wait is within the limits on waiting calls. If not, it
// rejects the call. If the call releases a hold before it waits, the last argument identifies that hold.
func (m *Machine) mayPark(id core.ID, op *Wait, released core.ID) bool {
	keeps := func(n waitqueue.NamedHold) bool {
		_, live := m.sessions.Hold(n.ID)
		return live && n.ID != released
	}
	var r rejection
	switch {
	case m.version < core.VersionOfExactLimits: // admit has already made these checks
	case slices.ContainsFunc(op.Arms, m.queueFull):
		r = rejection{core.Limit, MaxWaiters}
	default:
		r.code, r.value = m.admitWaiter(op, op.Lineage != nil && slices.ContainsFunc(op.Lineage.Holds, keeps))
	}
	if r.code == 0 {
		r.code, r.value = m.ledger.Admit(quota.WaitingBytes, core.ValueBytes(op.Arms))
	}
	if r.code != 0 {
		m.answer(id, r.code, r.value)
	}
	return r.code == 0
}
