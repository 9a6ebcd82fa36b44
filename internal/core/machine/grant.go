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

// The way of a grant: something becomes free and calls markRunnable for the object's queue.
// serveRunnable tries the marked waiters. If one of them can proceed, unpark takes it out of its
// queues, which marks the next waiters, and commit gives it what it waits for.

// A mark says that a waiter may be able to proceed. Marks sort by the rank of their waiters: the highest
// priority first, then the lowest ticket.
type mark struct {
	priority int32
	ticket   uint64
	on       core.Object // the object of a select that has changed; zero if any arm may have become ready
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

// markRunnable marks the head of a queue, which may be able to proceed now.
func (m *Machine) markRunnable(on core.Object, side core.Side) {
	if head, ok := m.queues.Head(on, side); ok {
		m.markWaiter(head, on)
	}
}

// markAllRunnable marks the heads of all queues of an object.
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

// markWaiter marks a waiter because its arms on an object may have become ready, or any arm if on is zero.
func (m *Machine) markWaiter(id core.ID, on core.Object) {
	w, ok := m.queues.Get(id)
	if !ok {
		return
	}
	at := markOf(&w)
	if len(w.Arms) > 1 && w.Commit != core.CommitAll && m.version >= versionOfBounds {
		at.on = on
	}
	m.runnable.Put(at, id)
}

// serveRunnable grants everything that can be granted to marked waiters, in the order of their
// ranks (rule D5). Then it looks at the changed objects: it removes those that are no longer needed,
// moves dead letters into those that have room, and sets their timers.
func (m *Machine) serveRunnable() {
	if m.runnable.Len() == 0 && len(m.shortened) == 0 && len(m.changed) == 0 {
		return
	}
	m.grantRunnable()
	for i := 0; i < len(m.changed); i++ { // the loop may add more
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

// grantRunnable tries the marked waiters until none is left.
func (m *Machine) grantRunnable() {
	for m.closeGaps(); m.runnable.Len() > 0; m.closeGaps() {
		first, id, _ := m.runnable.First(mark{priority: math.MaxInt32})
		m.runnable.Delete(first)
		w, ok := m.queues.Get(id)
		if !ok || w.Ticket != first.ticket {
			continue // it no longer waits, or waits in another queue now
		}
		if m.stillBlocked(id, &w, first.on) {
			m.opCount++ // as for any other try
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

// markChanged notes that a channel or a limiter, or one of its queues, has changed. Other objects do
// not need this: those that may vanish do so with their last hold.
func (m *Machine) markChanged(on core.Object) {
	if on.Kind == core.Channel || on.Kind == core.Limiter {
		m.changed = append(m.changed, on)
	}
}

// refuseOverQuota refuses a call that would receive more data than its session may have: the
// waiter, which is about to proceed, or the receiver at its rendezvous. If it returns true, the
// waiter must be tried again, if it still waits. Nothing was taken from the channel.
func (m *Machine) refuseOverQuota(id core.ID, w *waitqueue.Waiter, arm int) bool {
	if arm == allArms || w.Arms[arm].On.Kind != core.Channel {
		return false
	}
	receiver := id
	if !receives(w.Arms[arm]) || !m.overQuota(id.Session) {
		peer, _, ok := m.rendezvousPeer(id, &w.Arms[arm])
		if !ok || w.Arms[arm].Side != core.SideSend || !m.overQuota(peer.Session) {
			return false
		}
		receiver = peer
	}
	m.unpark(receiver)
	m.answer(receiver, core.Full, session.MaxDataBytes)
	return true
}

// commit gives a waiter the arm that try has found. parked says that the call had to wait; it has
// left its queues already.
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
		m.rendezvous(id, w, arm, parked)
		return
	}
	m.deliver(id, w, arm, m.objects(a.On.Kind).Commit(id, a, w.Priority, nil), parked)
	if onChannel {
		m.markAllRunnable(a.On) // there is an element or a free slot for another waiter
		m.markChanged(a.On)     // this may have been the last element
	}
}

// deliver gives a call the result of its arm. The result of a wait group is stored, because its counter may
// rise again. That of a once is stored only if its waiter could miss it, because a once may have many (rule B3).
func (m *Machine) deliver(id core.ID, w *waitqueue.Waiter, arm int, r core.Result, parked bool) {
	stored := session.StoredResult{Code: r.Code, Value: r.Value, ArmIndex: uint16(arm), Data: r.Data} // below core.MaxArms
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

// storesOnceResults reports whether a session needs a copy of a result that expires, and has room for it.
func (m *Machine) storesOnceResults(s core.SessionID) bool {
	return m.version >= versionOfOnceResults && !m.sessions.Unary(s) && !m.overQuota(s)
}

// grant gives a call its hold.
func (m *Machine) grant(id core.ID, w *waitqueue.Waiter, arm int, r core.Result, parked bool) {
	h := session.Hold{Arms: w.Arms, Since: m.clock, Options: w.Options.Held()}
	if arm != allArms {
		h.Arms, h.ArmIndex = m.armForHold(w.Arms, arm), uint16(arm) // below core.MaxArms
	}
	if slices.ContainsFunc(h.Arms, m.isExclusive) {
		if m.lastToken == maxToken {
			panic("machine: out of tokens")
		}
		m.lastToken++
		h.Token = m.lastToken
	}
	for _, a := range h.Arms {
		m.addHoldChange(ChangeGranted, id, a, &h).Waited = int64(m.clock - w.Since)
	}
	m.sessions.AddHold(id, h)
	if !isOneLock(h.Arms) {
		m.recordPermitsAndData(id, w, &h)
	}
	if key := m.sessions.Key(id.Session); key != nil { // no client listens to a key session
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
		m.answer(id, core.Recalled, 0) // its other holds were recalled when it was revoked (rule A6)
	}
}

// recordPermitsAndData records the rounds and slots of a new hold's permits, and the size of its element.
func (m *Machine) recordPermitsAndData(id core.ID, w *waitqueue.Waiter, h *session.Hold) {
	for _, a := range h.Arms {
		if isSemaphore(a) {
			m.queues.Serve(w, a.On)
		}
	}
	if m.version >= core.VersionOfSlots {
		m.assignSlots(id, h.Arms)
	}
	m.sessions.AddHeldBytes(id, m.elementBytes(id, h))
}

// armForHold returns the granted arm for the hold. The hold must not keep the waiter's other arms
// in memory, and does not need what only waits use. It is not delegated if others wait for the
// object (rule F2).
func (m *Machine) armForHold(arms []core.Arm, arm int) []core.Arm {
	_, signalled := lock.TookSignal(arms[arm])
	wanted := arms[arm].Delegated && m.queues.NumArmsOn(arms[arm].On) > 0
	if len(arms) == 1 && !signalled && !wanted {
		return arms
	}
	granted := slices.Clone(arms[arm : arm+1])
	if signalled {
		granted[0].Value = "" // the cond from which the signal came
	}
	if wanted {
		granted[0].Delegated = false
	}
	return granted
}

// emitGrant tells a client that its call holds. waitedFor is the trace of the hold that the call
// waited for.
func (m *Machine) emitGrant(id core.ID, h session.Hold, r core.Result, waitedFor string) {
	var slots []SlotRange
	if !isOneLock(h.Arms) {
		slots = m.slotsOf(id, h.Arms...)
	}
	m.emit(Event{
		Type: EventOutcome, Session: id.Session, Seq: id.Seq, Request: m.sessions.RequestID(id),
		Code: core.Granted, Token: h.Token, Delegated: h.Arms[0].Delegated, Arm: int(h.ArmIndex),
		Value: r.Value, Data: r.Data, WaitedFor: waitedFor, Slots: slots, DeadLetter: r.DeadLetter,
	})
}

// emitHold tells a client once more that its call holds.
func (m *Machine) emitHold(id core.ID, h session.Hold) {
	m.emitGrant(id, h, m.objects(h.Arms[0].On.Kind).Held(id, h.Arms[0]), "")
}

// elementBytes returns how many bytes of data a call got with its hold. Only elements of channels
// have data.
func (m *Machine) elementBytes(id core.ID, h *session.Hold) int {
	if h.Arms[0].On.Kind != core.Channel { // a LockAll has no channels
		return 0
	}
	r := m.channels.Held(id, h.Arms[0])
	return len(r.Data) + r.DeadLetter.Size()
}

// addChange records a change that concerns an arm of a call. The caller fills in the rest at once.
func (m *Machine) addChange(t ChangeType, id core.ID, a core.Arm) *Change {
	m.revision++
	m.changes = append(m.changes, Change{
		Revision: m.revision, Type: t, On: a.On, ID: id, Metadata: m.sessions.Metadata(id.Session),
		Shared: a.Shared, N: a.N, Value: a.Value, Clock: m.clock,
	})
	return &m.changes[len(m.changes)-1]
}

// addHoldChange records a change that concerns an arm of a hold.
func (m *Machine) addHoldChange(t ChangeType, id core.ID, a core.Arm, h *session.Hold) *Change {
	c := m.addChange(t, id, a)
	options := h.Options.Get()
	c.Token, c.Note, c.Trace = h.Token, options.Note, options.Trace
	return c
}
