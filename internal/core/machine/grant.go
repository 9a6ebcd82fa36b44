package machine

import (
	"cmp"
	"math"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/lock"
)

// When an object becomes free, markRunnable marks the first waiter in its queue as runnable. Later,
// serveRunnable checks each marked waiter. If the waiter can proceed, unpark dequeues it and marks the
// waiters that are next in line. Finally, commit grants the request.

// A mark records that a waiter might be able to proceed. Marks are sorted by descending priority, then by ascending
// ticket.
type mark struct {
	priority int32
	ticket   uint64
	on       core.Object // for a select, the object that changed; zero if any arm may have become ready
}

func (a mark) Compare(b mark) int {
	if c := cmp.Compare(b.priority, a.priority); c != 0 {
		return c
	}
	if c := cmp.Compare(a.ticket, b.ticket); c != 0 {
		return c
	}
	return a.on.Compare(b.on)
}

func markOf(w *waitqueue.Waiter) mark { return mark{priority: w.Priority, ticket: w.Ticket} }

// markRunnable marks the first waiter in a queue, so that serveRunnable will try it.
func (m *Machine) markRunnable(on core.Object, side core.Side) {
	if head, ok := m.queues.Head(on, side); ok {
		m.markWaiter(head, on)
	}
}

// markAllRunnable marks the first waiter in each of an object's queues.
func (m *Machine) markAllRunnable(on core.Object) {
	switch on.Kind {
	case core.Channel:
		m.markRunnable(on, core.SideSend)
		m.markRunnable(on, core.SideRecv)
	case core.Once:
		m.markRunnable(on, core.SideNone)
		m.markRunnable(on, core.SideRecv)
	default:
		m.markRunnable(on, core.SideNone)
	}
}

// markWaiter marks a waiter so that its arms on the given object are rechecked. Pass the zero Object
// to recheck all its arms.
func (m *Machine) markWaiter(id core.ID, on core.Object) {
	w, ok := m.queues.Get(id)
	if !ok {
		return
	}
	at := markOf(&w)
	if len(w.Arms) > 1 && w.Commit != core.CommitAll && m.version >= core.VersionOfBounds {
		at.on = on
	}
	m.runnable.Put(at, id)
}

// serveRunnable serves every marked waiter that can proceed, in priority and ticket order (rule D5).
// It then processes the changed objects: it removes unused ones, moves dead letters into channels that
// have space, and updates timers.
func (m *Machine) serveRunnable() {
	if m.runnable.Len() == 0 && len(m.shortened) == 0 && len(m.changed) == 0 {
		return
	}
	m.grantRunnable()
	for i := 0; i < len(m.changed); i++ { // the loop body may append to m.changed
		on := m.changed[i]
		if m.queues.NumArmsOn(on) == 0 {
			m.objects(on.Kind).Tidy(on)
		}
		if on.Kind == core.Channel {
			m.moveDeadLetters(on)
			m.grantRunnable()
		}
		m.updateTimer(on)
	}
	m.changed = m.changed[:0]
}

// grantRunnable tries the marked waiters until no marks remain.
func (m *Machine) grantRunnable() {
	for m.closeGaps(); m.runnable.Len() > 0; m.closeGaps() {
		first, id, _ := m.runnable.First(mark{priority: math.MaxInt32})
		m.runnable.Delete(first)
		w, ok := m.queues.Get(id)
		if !ok || w.Ticket != first.ticket {
			continue // the call is no longer waiting, or has moved to another queue
		}
		if m.stillBlocked(id, &w, first.on) {
			// Increment opCount as m.try would, so that skipping m.try does not change any later result.
			m.opCount++
			continue
		}
		arm, ok := m.try(id, &w)
		if !ok {
			continue
		}
		if m.refuseOverQuota(id, &w, arm) {
			m.markWaiter(id, core.Object{})
			continue
		}
		m.unpark(id) // marks the waiters behind it, which are tried after the commit
		m.commit(id, &w, arm, true)
	}
}

// markChanged schedules a channel or limiter for cleanup by serveRunnable, after the object or one of
// its queues has changed. Other kinds of objects need no cleanup: they either persist until deleted,
// or are removed when their last hold is released.
func (m *Machine) markChanged(on core.Object) {
	if on.Kind == core.Channel || on.Kind == core.Limiter {
		m.changed = append(m.changed, on)
	}
}

// commit executes the arm selected by the try method. If parked is true, the call had to wait and has
// already been removed from its queues.
func (m *Machine) commit(id core.ID, w *waitqueue.Waiter, arm int, parked bool) {
	if arm == allArms {
		for _, a := range w.Arms {
			m.objects(a.On.Kind).Commit(id, a, w.Priority, nil)
		}
		m.grant(id, w, arm, core.Result{Code: core.Granted}, parked)
		return
	}
	a := w.Arms[arm]
	onChannel := a.On.Kind == core.Channel
	if onChannel && m.channels.Ready(a) == core.Rendezvous {
		m.deliver(id, w, arm, m.rendezvous(id, w, arm), parked)
		return
	}
	m.deliver(id, w, arm, m.objects(a.On.Kind).Commit(id, a, w.Priority, nil), parked)
	if onChannel {
		m.markAllRunnable(a.On) // another waiter may now find an element or free space
		m.markChanged(a.On)     // this may have been the last element
	}
}

// deliver sends a call's result to its client. It also stores the result if the client might need it
// when retrying the call (rule B3). For example, a wait group's result is always stored, because the
// counter might increase again before the client retries. A Once already stores its own result, so a
// copy is needed only if that result can expire.
func (m *Machine) deliver(id core.ID, w *waitqueue.Waiter, arm int, r core.Result, parked bool) {
	// The conversion is safe, because arm is less than core.MaxArms.
	stored := session.StoredResult{Code: r.Code, Value: r.Value, ArmIndex: uint16(arm), Data: r.Data}
	switch {
	case r.Code == core.Granted:
		m.grant(id, w, arm, r, parked)
	case r.Code == core.Done && w.Arms[arm].On.Kind != core.Once:
		m.answerAndStore(id, stored)
	case r.Code == core.Done:
		left := m.dueIn(w.Arms[arm].On)
		if parked && left != 0 && w.Arms[arm].Side == core.SideNone && m.storesOnceResults(id.Session) {
			stored.Expires = true
			m.sessions.StoreResult(id, stored)
		}
		m.answerResult(id, stored)
		m.events[len(m.events)-1].ExpiresIn = left
	default:
		m.answerResult(id, stored)
	}
}

// storesOnceResults reports whether a session should store its own copy of a Once result, in case the
// original expires. It returns false if the session has reached its data limit. It also returns false
// if the session has no stream, because such sessions already store every result.
func (m *Machine) storesOnceResults(s core.SessionID) bool {
	return m.version >= core.VersionOfOnceResults && !m.sessions.Unary(s) && !m.resultsFull(s)
}

// grant creates a call's hold, assigns a fencing token if the hold is exclusive, and notifies the
// client.
func (m *Machine) grant(id core.ID, w *waitqueue.Waiter, arm int, r core.Result, parked bool) {
	h := session.Hold{Arms: w.Arms, Since: m.clock, Options: w.Options.Held()}
	if arm != allArms {
		h.Arms, h.ArmIndex = m.armForHold(w.Arms, arm), uint16(arm) // safe: arm is less than core.MaxArms
	}
	if slices.ContainsFunc(h.Arms, m.isExclusive) {
		if m.lastToken == maxToken {
			panic("machine: out of tokens")
		}
		m.lastToken++
		h.Token = m.lastToken
		if r.Batch != nil { // each element has its own token
			m.lastToken += min(core.Token(len(*r.Batch)-1), maxToken-m.lastToken)
		}
	}
	for _, a := range h.Arms {
		m.addHoldChange(ChangeGranted, id, a, &h).Waited = int64(m.clock - w.Since)
	}
	m.sessions.AddHold(id, h)
	if !isOneLock(h.Arms) {
		m.recordPermitsAndData(id, w, &h, r)
	}
	if key := m.sessions.Key(id.Session); key != nil { // a key session has no client to notify
		if key.Place {
			m.startTurn(id.Session)
		}
		return
	}
	waitedFor := ""
	if parked {
		waitedFor = m.traceWaitedFor(w, h.Arms)
	}
	m.emitGrant(id, h, r, waitedFor)
	if st, _ := m.sessions.State(id.Session); st.Revoked {
		m.answer(id, core.Recalled, 0) // recall the new hold too, because the session is revoked (rule A6)
	}
}

// recordPermitsAndData does the bookkeeping for a new hold. For a semaphore, it updates the rounds and
// slots. For a channel, it records the size of the elements, and isolates a suspect.
func (m *Machine) recordPermitsAndData(id core.ID, w *waitqueue.Waiter, h *session.Hold, r core.Result) {
	for _, a := range h.Arms {
		if isSemaphore(a) {
			m.queues.Serve(w, a.On)
		}
	}
	if m.version >= core.VersionOfSlots {
		m.assignSlots(id, h.Arms)
	}
	if h.Arms[0].On.Kind == core.Channel { // the first arm is enough, because a LockAll cannot include a channel
		m.recordDelivery(id, h, r)
	}
}

// armForHold prepares a granted arm to be stored in a hold. It drops the waiter's other arms so that
// their memory can be freed, and clears the fields that are needed only while waiting. It also
// clears Delegated and Notify if other calls are waiting for the object (rules F2 and F13).
func (m *Machine) armForHold(arms []core.Arm, arm int) []core.Arm {
	_, signalled := lock.TookSignal(arms[arm])
	wanted := notifies(&arms[arm]) && m.queues.NumArmsOn(arms[arm].On) > 0
	if len(arms) == 1 && !signalled && !wanted {
		return arms
	}
	granted := slices.Clone(arms[arm : arm+1])
	if signalled {
		granted[0].Value = "" // Value held the name of the signalled condition variable
	}
	if wanted {
		granted[0].Delegated, granted[0].Notify = false, false
	}
	return granted
}

// emitGrant notifies a client that its call was granted. If the call had to wait, waitedFor is the
// trace context of the hold that blocked it.
func (m *Machine) emitGrant(id core.ID, h session.Hold, r core.Result, waitedFor string) {
	var slots []SlotRange
	if !isOneLock(h.Arms) {
		slots = m.slotsOf(id, h.Arms...)
	}
	m.emit(Event{
		Type: EventOutcome, Session: id.Session, Seq: id.Seq, Request: m.sessions.RequestID(id),
		Code: core.Granted, Token: h.Token, Delegated: notifies(&h.Arms[0]), Arm: int(h.ArmIndex),
		Value: r.Value, Data: r.Data, WaitedFor: waitedFor, Slots: slots, DeadLetter: r.DeadLetter,
		Batch: r.Batch, Backlog: r.Backlog,
	})
}

// emitHold resends the Granted result for an existing hold.
func (m *Machine) emitHold(id core.ID, h session.Hold) {
	m.emitGrant(id, h, m.objects(h.Arms[0].On.Kind).Held(id, h.Arms[0]), "")
}

// addChange records a change for one of a call's arms. The caller must fill in the remaining fields
// before adding another change.
func (m *Machine) addChange(t ChangeType, id core.ID, a core.Arm) *Change {
	m.revision++
	m.changes = append(m.changes, Change{
		Revision: m.revision, Type: t, On: a.On, ID: id, Metadata: m.sessions.Metadata(id.Session),
		Shared: a.Shared, N: a.N, Value: a.Value, Clock: m.clock,
	})
	return &m.changes[len(m.changes)-1]
}

// addHoldChange is like addChange, but also records the hold's token, note and trace context.
func (m *Machine) addHoldChange(t ChangeType, id core.ID, a core.Arm, h *session.Hold) *Change {
	c := m.addChange(t, id, a)
	options := h.Options.Get()
	c.Token, c.Note, c.Trace = h.Token, options.Note, options.Trace
	return c
}
