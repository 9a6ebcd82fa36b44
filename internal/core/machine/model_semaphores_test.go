package machine_test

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

// A modelLevel is the part of a queue that has one priority.
type modelLevel struct {
	on   core.Object
	prio int32
}

type modelGroup struct {
	modelLevel
	name string
}

func isSemaphore(a core.Arm) bool { return a.On.Kind == core.Semaphore }

// beforeAt compares the places of two calls in the queue of an object.
func beforeAt(on core.Object, a, b *modelCall) int {
	if a.wantsFresh() || b.wantsFresh() {
		return cmp.Or(cmp.Compare(boolValue(a.wantsFresh()), boolValue(b.wantsFresh())), cmp.Compare(a.ticket, b.ticket))
	}
	return cmp.Or(cmp.Compare(b.prio, a.prio), cmp.Compare(a.rounds[on], b.rounds[on]), cmp.Compare(a.ticket, b.ticket))
}

func (m *model) assignRounds(c *modelCall) {
	c.rounds = map[core.Object]int{}
	for _, a := range c.arms {
		if !isSemaphore(a) {
			continue
		}
		level := modelLevel{a.On, c.prio}
		others := slices.DeleteFunc(m.queue(a.On), func(o *modelCall) bool { return o.prio != c.prio })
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
				m.reachedWait("overtook another group", false, len(o.arms) > 1)
			}
		}
	}
}

// leaveGroups must be called when a wait ends, while it still has all its arms.
func (m *model) leaveGroups(c *modelCall) {
	for _, a := range c.arms {
		if isSemaphore(a) {
			m.leftGroups = append(m.leftGroups, modelGroup{modelLevel{a.On, c.prio}, c.group})
		}
	}
}

// moveUp moves up the first waiter of each group that a waiter has left.
func (m *model) moveUp() {
	for _, g := range m.leftGroups {
		q := slices.DeleteFunc(m.queue(g.on), func(c *modelCall) bool { return c.prio != g.prio || c.group != g.name })
		next := m.served[g.modelLevel] + 1
		if len(q) == 0 || q[0].rounds[g.on] <= next {
			continue
		}
		c, was := q[0], q[0].rounds[g.on]
		if c.rounds[g.on] = next; m.cycleThrough(c) > 0 {
			c.rounds[g.on] = was
			m.reached["did not move up into a deadlock"]++
			continue
		}
		m.reachedWait("moved up", false, len(c.arms) > 1)
	}
	m.leftGroups = nil
}

// grantPermits notes the rounds in which a call was served, and gives it the lowest free slots.
func (m *model) grantPermits(c *modelCall) {
	c.slots = map[core.Object][]int64{}
	for _, a := range c.arms {
		if !isSemaphore(a) {
			continue
		}
		level := modelLevel{a.On, c.prio}
		m.served[level] = max(m.served[level], c.rounds[a.On])
		for n := int64(0); len(c.slots[a.On]) < int(a.N); n++ {
			if !slices.ContainsFunc(m.calls, func(o *modelCall) bool { return o.state == held && slices.Contains(o.slots[a.On], n) }) {
				c.slots[a.On] = append(c.slots[a.On], n)
			}
		}
		if len(c.slotRanges(a)) > 1 {
			m.reached["slots with a gap"]++
		}
	}
}

func (c *modelCall) slotRanges(arms ...core.Arm) (out []machine.SlotRange) {
	for i, a := range arms {
		for _, n := range c.slots[a.On] {
			if slices.Contains(c.slots[a.On], n-1) {
				out[len(out)-1].N++
			} else {
				out = append(out, machine.SlotRange{Arm: i, SlotRange: lock.SlotRange{First: n, N: 1}})
			}
		}
	}
	return out
}

// releasePart executes OpRelease and OpReleaseSlots.
func (m *model) releasePart(s *modelSession, op *machine.Op) modelResult {
	c, n := m.call(s, op.Target), op.N+int64(len(op.Slots))
	switch {
	case c == nil || c.state != held:
		return modelResult{code: core.NotFound}
	case len(c.arms) != 1 || !isSemaphore(c.arms[0]) || n < 1 || n > c.arms[0].N:
		return invalid(c.arms[0].N)
	}
	a := c.arms[0]
	slots := slices.Clone(c.slots[a.On])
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
	c.slots[a.On] = slots[:min(len(slots), int(a.N))]
	if c.arms = []core.Arm{a}; a.N == 0 {
		c.state = closed
		m.endRequestOf(s, c.seq, modelResult{code: core.Over})
	}
	return done(0)
}

func (m *model) resize(s *modelSession, op *machine.Op) {
	if isChan(op.On.Kind) {
		m.resizeChan(s, op)
		return
	}
	l := m.limits[op.On]
	if l == nil {
		if m.rejectedBy(s, op, m.lacksOne(quota.Semaphores)) {
			return
		}
		l = &modelLimit{owner: m.caller}
		m.limits[op.On] = l
	}
	m.dropIdleTimeout(op.On, "a resize")
	lower := op.N < l.limit
	l.limit, l.stored = op.N, 0
	for _, c := range m.queue(op.On) {
		if slices.ContainsFunc(c.arms, func(a core.Arm) bool { return a.On == op.On && a.N > op.N }) {
			m.cancelWait(c, "a resize")
			m.reached["refused by a resize"]++
			m.answer(c.s, c.seq, core.Invalid, op.N)
		}
	}
	if q := m.queue(op.On); lower {
		slices.SortFunc(q, func(a, b *modelCall) int { return b.ticket - a.ticket })
		for _, c := range q {
			if m.refuseDeadlock(c) {
				m.leaveGroups(c)
				m.reached["deadlock by a resize"]++
			}
		}
	}
	m.addChange(&modelCall{s: s, seq: op.Seq}, core.Arm{On: op.On}, machine.Change{
		Type: machine.ChangeResized, N: op.N,
	})
	m.answerAndStore(s, op.Seq, core.Done, op.N)
	before := len(m.events)
	if m.serveWaiters(); len(m.events) > before {
		m.reached["granted by a resize"]++
	}
}

func (m *model) admitPermits(a core.Arm) (core.Code, int64) {
	l, needs := m.limits[a.On], []quota.Resource{quota.Holds, quota.SlotRanges}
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
		l = &modelLimit{a.Limit, a.Limit, m.caller}
		m.limits[a.On] = l
		m.created(a.On)
	case a.Limit != 0 && l.stored != 0 && a.Limit != l.stored:
		return core.Mismatch, l.stored
	}
	if a.N > l.limit {
		return core.Invalid, l.limit
	}
	return 0, 0
}
