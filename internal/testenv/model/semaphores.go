package model

import (
	"cmp"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/lock"
)

// This is the model of semaphores: their limits, their slots, of which each hold has a list (rule E2),
// and the rounds of their waiters (rule D6).

// A queueLevel is the part of a queue that has one priority.
type queueLevel struct {
	on   core.Object
	prio int32
}

type waiterGroup struct {
	queueLevel
	name string
}

func isSemaphore(a core.Arm) bool { return a.On.Kind == core.Semaphore }

// beforeAt compares the places of two calls in the queue of an object.
func beforeAt(on core.Object, a, b *Call) int {
	if a.wantsFresh() || b.wantsFresh() {
		return cmp.Or(cmp.Compare(boolValue(a.wantsFresh()), boolValue(b.wantsFresh())), cmp.Compare(a.ticket, b.ticket))
	}
	return cmp.Or(cmp.Compare(b.prio, a.prio), cmp.Compare(a.rounds[on], b.rounds[on]), cmp.Compare(a.ticket, b.ticket))
}

func (m *Model) assignRounds(c *Call) {
	c.rounds = map[core.Object]int{}
	for _, a := range c.Arms {
		if !isSemaphore(a) {
			continue
		}
		level := queueLevel{a.On, c.prio}
		others := slices.DeleteFunc(m.Queue(a.On), func(o *Call) bool { return o.prio != c.prio })
		if len(others) == 0 {
			delete(m.served, level)
		}
		last := m.served[level]
		for _, o := range others {
			if o.group == c.group {
				last = max(last, o.rounds[a.On])
			}
		}
		c.rounds[a.On] = last + 1
		for _, o := range others {
			if o.rounds[a.On] > last+1 {
				m.reachedWait("overtook another group", false, len(o.Arms) > 1)
			}
		}
	}
}

// leaveGroups must be called when a wait ends, while it still has all its arms.
func (m *Model) leaveGroups(c *Call) {
	for _, a := range c.Arms {
		if isSemaphore(a) {
			m.leftGroups = append(m.leftGroups, waiterGroup{queueLevel{a.On, c.prio}, c.group})
		}
	}
}

// moveUp moves up the first waiter of each group that a waiter has left.
func (m *Model) moveUp() {
	for _, g := range m.leftGroups {
		q := slices.DeleteFunc(m.Queue(g.on), func(c *Call) bool { return c.prio != g.prio || c.group != g.name })
		next := m.served[g.queueLevel] + 1
		if len(q) == 0 || q[0].rounds[g.on] <= next {
			continue
		}
		c, was := q[0], q[0].rounds[g.on]
		if c.rounds[g.on] = next; m.cycleThrough(c) > 0 {
			c.rounds[g.on], c.heldBack = was, true
			m.reached["did not move up into a deadlock"]++
			continue
		}
		c.heldBack = false
		m.reachedWait("moved up", false, len(c.Arms) > 1)
	}
	m.leftGroups = nil
}

// grantPermits notes the rounds in which a call was served, and gives it the lowest free slots.
func (m *Model) grantPermits(c *Call) {
	c.Slots = map[core.Object][]int64{}
	for _, a := range c.Arms {
		if !isSemaphore(a) {
			continue
		}
		level := queueLevel{a.On, c.prio}
		m.checkTurns(waiterGroup{level, c.group})
		m.served[level] = max(m.served[level], c.rounds[a.On])
		for n := int64(0); len(c.Slots[a.On]) < int(a.N); n++ {
			if !slices.ContainsFunc(m.Calls, func(o *Call) bool { return o.State == Held && slices.Contains(o.Slots[a.On], n) }) {
				c.Slots[a.On] = append(c.Slots[a.On], n)
			}
		}
		if len(c.SlotRanges(a)) > 1 {
			m.reached["slots with a gap"]++
		}
	}
}

// checkTurns checks that the rounds are fair when a group is served. Once a waiter is first in its group, each other
// group may be served at most twice before it: once in the current round and once in the next.
func (m *Model) checkTurns(served waiterGroup) {
	seen := map[string]bool{served.name: true}
	for _, c := range m.Queue(served.on) {
		if c.prio != served.prio || seen[c.group] {
			continue
		}
		if seen[c.group] = true; c.heldBack {
			continue
		}
		if i := slices.Index(c.passedBy, served); i >= 0 && slices.Contains(c.passedBy[i+1:], served) {
			m.record("group %q gets %v for the third time while %v is the first of its group", served.name, served.on, c.ID())
		}
		c.passedBy = append(c.passedBy, served)
	}
}

// SlotRanges returns the slots that the call holds for the given arms.
func (c *Call) SlotRanges(arms ...core.Arm) (out []machine.SlotRange) {
	for i, a := range arms {
		for _, n := range c.Slots[a.On] {
			if slices.Contains(c.Slots[a.On], n-1) {
				out[len(out)-1].N++
			} else {
				out = append(out, machine.SlotRange{Arm: i, SlotRange: lock.SlotRange{First: n, N: 1}})
			}
		}
	}
	return out
}

// releasePart executes OpRelease and OpReleaseSlots.
func (m *Model) releasePart(s *Session, op *machine.Op) result {
	c, n := m.Call(s, op.Target), op.N+int64(len(op.Slots))
	switch {
	case c == nil || c.State != Held:
		return result{code: core.NotFound}
	case len(c.Arms) != 1 || !isSemaphore(c.Arms[0]) || n < 1 || n > c.Arms[0].N:
		return invalid(c.Arms[0].N)
	}
	a := c.Arms[0]
	slots := slices.Clone(c.Slots[a.On])
	for _, slot := range op.Slots {
		i := slices.Index(slots, slot)
		if i < 0 {
			m.reached["released a slot that it lacks"]++
			return invalid(0)
		}
		slots = slices.Delete(slots, i, i+1)
	}
	m.reached["released slots"] += len(op.Slots)
	m.endHold(c, a, n, machine.EndReleased)
	a.N -= n
	c.Slots[a.On] = slots[:min(len(slots), int(a.N))]
	if c.Arms = []core.Arm{a}; a.N == 0 {
		c.State = Closed
		m.endRequestOf(s, c.Seq, result{code: core.Over})
	}
	return done(0)
}

func (m *Model) resize(s *Session, op *machine.Op) {
	if isChan(op.On.Kind) {
		m.resizeChan(s, op)
		return
	}
	l := m.Semaphores[op.On]
	if l == nil {
		if m.rejectedBy(s, op, m.lacksOne(quota.Semaphores)) {
			return
		}
		l = &Semaphore{owner: m.caller}
		m.Semaphores[op.On] = l
	}
	m.dropIdleTimeout(op.On, "a resize")
	lower := op.N < l.limit
	l.limit, l.Stored = op.N, 0
	for _, c := range m.Queue(op.On) {
		if slices.ContainsFunc(c.Arms, func(a core.Arm) bool { return a.On == op.On && a.N > op.N }) {
			m.cancelWait(c, "a resize")
			m.reached["refused by a resize"]++
			m.answer(c.Session, c.Seq, core.Invalid, op.N)
		}
	}
	if q := m.Queue(op.On); lower {
		slices.SortFunc(q, func(a, b *Call) int { return b.ticket - a.ticket })
		for _, c := range q {
			if m.refuseDeadlock(c) {
				m.leaveGroups(c)
				m.reached["deadlock by a resize"]++
			}
		}
	}
	m.addChange(&Call{Session: s, Seq: op.Seq}, core.Arm{On: op.On}, machine.Change{
		Type: machine.ChangeResized, N: op.N,
	})
	m.answerAndStore(s, op.Seq, core.Done, op.N)
	before := len(m.events)
	if m.serveWaiters(); len(m.events) > before {
		m.reached["granted by a resize"]++
	}
}

func (m *Model) admitPermits(a core.Arm) (core.Code, int64) {
	l, needs := m.Semaphores[a.On], []quota.Resource{quota.Holds, quota.SlotRanges}
	if l == nil && a.Limit != 0 {
		needs = append(needs, quota.Semaphores)
	}
	switch limit := m.lacksOne(needs...); {
	case limit != 0:
		return core.Limit, limit
	case l == nil && a.Limit == 0:
		return core.NotFound, 0
	case l == nil && a.N > a.Limit:
		return core.Invalid, a.Limit
	case l == nil:
		l = &Semaphore{a.Limit, a.Limit, m.caller}
		m.Semaphores[a.On] = l
		m.created(a.On)
	case a.Limit != 0 && l.Stored != 0 && a.Limit != l.Stored:
		return core.Mismatch, l.Stored
	}
	if a.N > l.limit {
		return core.Invalid, l.limit
	}
	return 0, 0
}
