package machine_test

import (
	"fmt"
	"slices"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/waitqueue"
)

// This is the model of conds and deadlocks. A wait for a cond is never ready, until a signal turns
// it into a wait for the lock. Deadlocks are found by looking at all waits for each question.

func isCond(a core.Arm) bool { return a.On.Kind == core.Cond }

// admitWait checks the arms of OpWait, which may not contain a cond.
func (m *model) admitWait(w *machine.Wait) (r modelResult, overQuota []int) {
	if slices.ContainsFunc(w.Arms, isCond) {
		m.reached["a cond in a select refused"]++
		return invalid(0), nil
	}
	return m.admit(w)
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
func (m *model) condWait(s *modelSession, op *machine.Op) {
	h := m.call(s, op.Target)
	if h == nil || h.state != held {
		m.reached["await without a hold"]++
		m.answer(s, op.Seq, core.NotFound, 0)
		return
	}
	w := &op.Wait
	if w.Try || len(w.Arms) != 1 || !isCond(w.Arms[0]) || len(h.arms) != 1 || h.arms[0].Shared || h.minHold > 0 ||
		h.arms[0].On != (core.Object{Kind: core.Lock, Name: w.Arms[0].Value}) {
		m.reached["await refused"]++
		m.answer(s, op.Seq, core.Invalid, 0)
		return
	}
	if r, _ := m.admit(w); r.code != 0 {
		m.reached["await not admitted"]++
		m.answerResult(s, op.Seq, r)
		return
	}
	keeps := slices.DeleteFunc(m.liveHolds(w.Lineage), func(id core.ID) bool { return id == h.id() })
	if m.rejectedBy(s, op, m.lacksToPark(w.Arms, keeps)) {
		return
	}
	if h.delay > 0 {
		m.reached["await with a lock that had a lock-delay"]++
	}
	m.release(h, machine.EndReleased)
	m.ticket++
	c := &modelCall{
		s: s, seq: op.Seq, state: parked, arms: w.Arms, commit: w.Commit, prio: w.Priority, ticket: m.ticket,
		since: m.clock, delay: max(w.LockDelay, h.delay), note: w.Note, trace: w.Trace, namedHolds: keeps,
	}
	if w.TimeLimit > 0 {
		c.deadline = m.clock + w.TimeLimit
	}
	m.calls = append(m.calls, c)
	m.reached["awaited"]++
	m.reachedUnary(s, "unary await")
}

// signal wakes one waiter of a cond or more.
func (m *model) signal(s *modelSession, op *machine.Op) {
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
	if len(m.queue(op.On)) > 0 && n > 0 {
		m.reached["signalled some of the waiters"]++
	}
	m.answerAndStore(s, op.Seq, core.Done, n)
}

// wakeWaiters turns the first waits for a cond into waits for their locks.
func (m *model) wakeWaiters(on core.Object, n int64) int64 {
	woken := int64(0)
	for _, c := range m.queue(on) {
		if woken == n {
			break
		}
		m.ticket++
		c.arms = []core.Arm{{On: core.Object{Kind: core.Lock, Name: c.arms[0].Value}, N: 1}}
		c.ticket, c.signal, c.woken = m.ticket, "", true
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
func (m *model) cancelWait(c *modelCall, why string) {
	m.leaveGroups(c)
	c.state = closed
	switch {
	case c.woken && c.signal == "":
		m.reached["a broadcast lost by "+why]++
	case isCond(c.arms[0]):
		m.reached["not signalled, ended by "+why]++
	case c.signal != "":
		on := core.Object{Kind: core.Cond, Name: c.signal}
		q := m.queue(on)
		if len(q) > 0 && q[0].s == c.s {
			m.reached["a Signal passed on within its session"]++
		}
		if m.wakeWaiters(on, 1) == 0 {
			m.reached["a Signal lost without waiters"]++
			break
		}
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
func (m *model) countWoken(c *modelCall) {
	switch {
	case c.signal != "":
		m.reached["granted after a signal"]++
	case c.woken:
		m.reached["granted after a broadcast"]++
	}
}

// sessionWaits returns the waits of a session, ordered by seq.
func (m *model) sessionWaits(s *modelSession) (waits []*modelCall) {
	for _, c := range m.calls {
		if c.s == s && c.state == parked {
			waits = append(waits, c)
		}
	}
	slices.SortFunc(waits, func(a, b *modelCall) int { return int(a.seq) - int(b.seq) })
	return waits
}

func (c *modelCall) id() core.ID { return core.ID{Session: c.s.id, Seq: c.seq} }

// admitLineage returns why a lineage is refused, or 0.
func (m *model) admitLineage(l *waitqueue.Lineage) (core.Code, int64) {
	if l == nil {
		return 0, 0
	}
	if len(l.Holds) > 64 {
		return core.Invalid, 64
	}
	seen := map[core.ID]bool{}
	if len(l.Site) > 256 {
		return core.Invalid, 256
	}
	for _, n := range l.Holds {
		if len(n.Site) > 256 {
			return core.Invalid, 256
		}
		if seen[n.ID] || n.ID.Session == 0 || n.ID.Seq == 0 {
			return core.Invalid, 0
		}
		seen[n.ID] = true
	}
	return 0, 0
}

// liveHolds returns the holds of a lineage that exist.
func (m *model) liveHolds(l *waitqueue.Lineage) (names []core.ID) {
	if l == nil {
		return nil
	}
	for _, n := range l.Holds {
		for _, c := range m.calls {
			if c.state == held && c.id() == n.ID {
				names = append(names, n.ID)
			}
		}
	}
	return names
}

// stuckWaits returns all waits that can never proceed.
func (m *model) stuckWaits() map[*modelCall]bool {
	set, promises := map[*modelCall]bool{}, 0
	for _, c := range m.calls {
		if c.state == parked {
			set[c] = true
			promises += len(c.namedHolds)
		}
	}
	if promises == 0 {
		return nil
	}
	for {
		n := len(set)
		for c := range set {
			arms := 0
			for _, a := range c.arms {
				if len(m.blockers(set, c, a)) > 0 {
					arms++
				}
			}
			if arms == 0 || c.commit != core.CommitAll && arms < len(c.arms) {
				delete(set, c)
			}
		}
		if len(set) == n {
			return set
		}
	}
}

// blockers returns the waits of a stuck set that block an arm: those ahead of it, and those that
// promise to keep what it needs.
func (m *model) blockers(set map[*modelCall]bool, c *modelCall, a core.Arm) (all []*modelCall) {
	if isCond(a) || a.On.Kind == core.WaitGroup || isChan(a.On.Kind) || isLimiter(a) { // no hold is in their way
		return nil
	}
	var keepers []*modelCall
	kept := int64(0)
	for _, o := range m.calls {
		for _, b := range o.arms {
			if b.On != a.On {
				continue
			}
			if set[o] && beforeAt(a.On, o, c) < 0 && a.Side == b.Side {
				all = append(all, o)
			}
			if o.state != held || o.delayedUntil != 0 || a.Shared && b.Shared {
				continue
			}
			promised := false
			for w := range set {
				if slices.Contains(w.namedHolds, o.id()) {
					keepers = append(keepers, w)
					promised = true
				}
			}
			if promised {
				kept += b.N
			}
		}
	}
	if a.On.Kind != core.Semaphore || kept > m.limits[a.On].limit-a.N {
		all = append(all, keepers...)
	}
	return all
}

// cycleThrough returns the number of waits in the shortest cycle through a stuck wait, or 0.
func (m *model) cycleThrough(c *modelCall) int {
	set := m.stuckWaits()
	if !set[c] {
		return 0
	}
	reached := map[*modelCall]bool{}
	for at, n := []*modelCall{c}, 1; len(at) > 0; n++ {
		var next []*modelCall
		for _, from := range at {
			for _, a := range from.arms {
				for _, to := range m.blockers(set, from, a) {
					if to == c {
						return n
					}
					if !reached[to] {
						reached[to] = true
						next = append(next, to)
					}
				}
			}
		}
		at = next
	}
	return 0
}

// refuseDeadlock refuses a wait that could never proceed, and reports whether it did.
func (m *model) refuseDeadlock(c *modelCall) bool {
	n := m.cycleThrough(c)
	if n == 0 {
		return false
	}
	c.state = closed
	m.reached[fmt.Sprintf("deadlock of %d", min(n, 3))]++
	m.reachedUnary(c.s, "unary deadlock")
	if len(c.namedHolds) == 0 {
		m.reached["deadlock by a wait without a lineage"]++
	}
	m.record("deadlock %v/%d %q of %d", c.s.id, c.seq, c.s.requestID(c.seq), n)
	m.endRequestOf(c.s, c.seq, modelResult{code: core.Deadlock})
	return true
}

// drawLineage returns a lineage, mostly with holds of the same session.
func (h *history) drawLineage(s core.SessionID) *waitqueue.Lineage {
	if h.intn(3) == 0 {
		return nil
	}
	l := &waitqueue.Lineage{}
	if h.intn(2) == 0 {
		l.Site = fmt.Sprint("a.go:", h.intn(99))
	}
	for _, c := range h.model.calls {
		if c.state == held && (c.s.id == s && h.intn(8) > 0 || h.intn(20) == 0) {
			l.Holds = append(l.Holds, waitqueue.NamedHold{ID: c.id(), Site: fmt.Sprint("b.go:", h.intn(99))})
		}
	}
	switch h.intn(60) {
	case 0:
		l.Holds = append(l.Holds, waitqueue.NamedHold{ID: core.ID{Session: s, Seq: core.Seq(h.intn(9))}})
	case 1:
		l.Site = strings.Repeat("s", 257)
	case 2:
		for n := range 65 - h.intn(2) {
			l.Holds = append(l.Holds, waitqueue.NamedHold{ID: core.ID{Session: 1 << 40, Seq: core.Seq(n + 1)}})
		}
	}
	if l.Empty() {
		return nil
	}
	return l
}

// cycleLength returns the number of waits in a cycle, including those that are left out.
func cycleLength(cycle []machine.CycleWait) int {
	n := len(cycle)
	for _, c := range cycle {
		n += c.Skipped
	}
	return n
}
