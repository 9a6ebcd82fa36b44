package machine

import (
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/lock"
)

// A SlotRange is a range of slots that belongs to one of a hold's arms.
type SlotRange struct {
	Arm int // index into the hold's arms; 0 except in a LockAll
	lock.SlotRange
}

func isSemaphore(a core.Arm) bool { return a.On.Kind == core.Semaphore }

// assignSlots assigns slot numbers to the permits of a hold (rule E2). An arm gets no slots if they would
// bring the hold's total above core.MaxSlots.
func (m *Machine) assignSlots(id core.ID, arms []core.Arm) {
	left := int64(core.MaxSlots)
	for _, a := range arms {
		if isSemaphore(a) && a.N <= left {
			m.locks.AssignSlots(id, a)
			left -= a.N
		}
	}
}

// slotsOf returns the slots that belong to the given arms of a hold.
func (m *Machine) slotsOf(id core.ID, arms ...core.Arm) (slots []SlotRange) {
	for i, a := range arms {
		if !isSemaphore(a) {
			continue
		}
		for _, s := range m.locks.Slots(id, a.On) {
			slots = append(slots, SlotRange{i, s})
		}
	}
	return slots
}

// releasePart releases n of a hold's permits, identified by slots. If slots is nil, it releases the
// highest-numbered permits. The result is stored, because a retry must not release more permits.
func (m *Machine) releasePart(id core.ID, to core.Seq, n int64, slots []int64) {
	target := core.ID{Session: id.Session, Seq: to}
	if m.tooManyCalls(id, 2*session.MaxOpenCalls) {
		return
	}
	h, ok := m.activeHold(target)
	switch {
	case !ok:
		m.answer(id, core.NotFound, 0)
		return
	case len(h.Arms) != 1 || !isSemaphore(h.Arms[0]) || n < 1 || n > h.Arms[0].N:
		m.answer(id, core.Invalid, h.Arms[0].N)
		return
	case slots != nil:
		if code, value := m.locks.DropSlots(target, h.Arms[0].On, slots); code != 0 {
			m.answer(id, code, value)
			return
		}
	}
	if n == h.Arms[0].N {
		m.release(target, EndReleased)
	} else {
		a, part := h.Arms[0], h.Arms[0]
		a.N, part.N = a.N-n, n
		h.Arms = []core.Arm{a}
		m.sessions.UpdateHold(target, h)
		m.objects(a.On.Kind).Release(target, a, n)
		m.afterRelease(target, part, &h, EndReleased)
	}
	m.answerAndStore(id, session.StoredResult{Code: core.Done})
}

// closeGaps promotes the first waiter in each group that has lost a waiter (rule D6), unless overtaking other
// waiters would cause a deadlock.
func (m *Machine) closeGaps() {
	// heldBack contains the groups whose promotion was undone since the last successful promotion. Trying
	// them again would give the same result.
	var heldBack map[waitqueue.Group]bool
	for _, g := range m.shortened {
		if heldBack[g] {
			continue
		}
		m.queues.MoveUp(g, func(id core.ID) bool {
			if w, _ := m.queues.Get(id); m.mayStayAhead(id, &w) {
				heldBack = nil
				m.recheckBehind(&w)
				m.markWaiter(id, g.Object())
				return true
			}
			if heldBack == nil {
				heldBack = map[waitqueue.Group]bool{}
			}
			heldBack[g] = true
			return false
		})
	}
	m.shortened = reuse(m.shortened)
}

// mayStayAhead reports whether a promoted waiter may keep its new position. The waiter loses the position
// if the promotion causes a deadlock. Before core.VersionOfBounds, it also loses the position if the
// deadlock search exceeds its budget.
func (m *Machine) mayStayAhead(id core.ID, w *waitqueue.Waiter) bool {
	if m.queues.NumNamed() == 0 {
		return true
	}
	if m.version < core.VersionOfBounds {
		g, whole := m.search([]core.ID{id}, nil)
		return whole && g.cycle(id) == nil
	}
	return m.findDeadlock(id, w) == nil
}

// resize sets the limit of a semaphore or the capacity of a channel. It rejects waiters that request more
// permits than the new limit.
func (m *Machine) resize(id core.ID, on core.Object, limit int64) {
	if m.tooManyCalls(id, m.maxCallsForResult()) {
		return
	}
	if m.resizeChannel(id, on, limit) {
		return
	}
	was, _ := m.locks.Semaphore(on)
	if n := m.heldShards(on); n > 0 && limit != was.Limit {
		m.answer(id, core.Busy, n)
		return
	}
	code, value := m.locks.Resize(on, limit)
	if code != core.Done {
		m.answer(id, code, value)
		return
	}
	if m.version >= core.VersionOfAnyLimit {
		m.locks.AcceptAnyLimit(on)
	}
	m.stopIdleTimer(on) // otherwise the new limit would be lost when the semaphore is deleted
	m.refuseTooLarge(on, limit)
	if limit < was.Limit {
		m.refuseStuckAfterResize(on)
		if head, ok := m.queues.Head(on, core.SideNone); ok {
			m.recheckArm(head, on)
		}
	}
	m.addChange(ChangeResized, id, core.Arm{On: on, N: limit})
	m.markRunnable(on, core.SideNone)
	m.answerAndStore(id, session.StoredResult{Code: core.Done, Value: value})
}

// heldShards returns how many shards of a shard set are held or in their lock-delay (rule E13). The given object
// is the set's semaphore. For any other object, heldShards returns 0.
func (m *Machine) heldShards(on core.Object) (held int64) {
	if on.Kind != core.Semaphore || m.version < core.VersionOfShardGuard {
		return 0
	}
	prefix := core.Object{Kind: core.Election, Name: on.Name + "/"}
	if first, _ := m.elections.First(prefix); !strings.HasPrefix(first.Name, prefix.Name) {
		return 0
	}
	n := m.numShards(on.Name)
	note := core.ShardNote(n)
	for shard := range n {
		if id, ok := m.elections.Leader(core.Object{Kind: core.Election, Name: core.ShardName(on.Name, shard)}); ok {
			if h, _ := m.sessions.Hold(id); h.Options.Get().Note == note {
				held++
			}
		}
	}
	return held
}

// numShards returns the limit of a shard set's semaphore, or 0 if the semaphore does not exist or its limit
// is too large for a shard set.
func (m *Machine) numShards(set string) int {
	if limit := m.Traits(core.Object{Kind: core.Semaphore, Name: set}).Limit; limit <= core.MaxShards {
		return int(limit)
	}
	return 0
}

// refuseTooLarge rejects an object's waiters that request more than limit permits or tokens.
func (m *Machine) refuseTooLarge(on core.Object, limit int64) {
	for _, waiter := range m.queues.Larger(on, limit) {
		m.cancelWait(waiter)
		m.answer(waiter, core.Invalid, limit)
	}
}
