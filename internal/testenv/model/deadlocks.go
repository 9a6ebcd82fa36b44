package model

import (
	"cmp"
	"fmt"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/waitqueue"
)

// This is the model of deadlocks, which it finds by looking at all waits for each question.

// admitLineage returns why a lineage is refused, or 0.
func (m *Model) admitLineage(l *waitqueue.Lineage) (core.Code, int64) {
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
func (m *Model) liveHolds(l *waitqueue.Lineage) (names []core.ID) {
	if l == nil {
		return nil
	}
	for _, n := range l.Holds {
		for _, c := range m.Calls {
			if c.State == Held && c.ID() == n.ID {
				names = append(names, n.ID)
			}
		}
	}
	return names
}

// stuckWaits returns all waits that can never proceed.
func (m *Model) stuckWaits() map[*Call]bool {
	if !slices.ContainsFunc(m.Calls, func(c *Call) bool { return c.State == Parked && len(c.namedHolds) > 0 }) {
		return nil
	}
	set := map[*Call]bool{}
	for _, c := range m.Calls {
		if c.State == Parked {
			set[c] = true
		}
	}
	for {
		n := len(set)
		for c := range set {
			arms := 0
			for _, a := range c.Arms {
				if len(m.blockers(set, c, a)) > 0 {
					arms++
				}
			}
			if arms == 0 || c.Commit != core.CommitAll && arms < len(c.Arms) {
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
func (m *Model) blockers(set map[*Call]bool, c *Call, a core.Arm) (all []*Call) {
	if isCond(a) || a.On.Kind == core.WaitGroup || isChan(a.On.Kind) || isLimiter(a) { // no hold is in their way
		return nil
	}
	var keepers []*Call
	kept := int64(0)
	for _, o := range m.Calls {
		for _, b := range o.Arms {
			if b.On != a.On {
				continue
			}
			if set[o] && beforeAt(a.On, o, c) < 0 && a.Side == b.Side {
				all = append(all, o)
			}
			if o.State != Held || o.DelayedUntil != 0 || a.Shared && b.Shared {
				continue
			}
			promised := false
			for w := range set {
				if slices.Contains(w.namedHolds, o.ID()) {
					keepers = append(keepers, w)
					promised = true
				}
			}
			if promised {
				kept += b.N
			}
		}
	}
	if a.On.Kind != core.Semaphore || kept > m.Semaphores[a.On].limit-a.N {
		all = append(all, keepers...)
	}
	return all
}

// cycleThrough returns the number of waits in the shortest cycle through a stuck wait, or 0.
func (m *Model) cycleThrough(c *Call) int {
	set := m.stuckWaits()
	if !set[c] {
		return 0
	}
	reached := map[*Call]bool{}
	for at, n := []*Call{c}, 1; len(at) > 0; n++ {
		var next []*Call
		for _, from := range at {
			for _, a := range from.Arms {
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
func (m *Model) refuseDeadlock(c *Call) bool {
	n := m.cycleThrough(c)
	if n == 0 {
		return false
	}
	m.checkCycle(m.answerTo(c).Cycle)
	c.State = Closed
	m.reached[fmt.Sprintf("deadlock of %d", min(n, 3))]++
	m.reachedUnary(c.Session, "unary deadlock")
	if len(c.namedHolds) == 0 {
		m.reached["deadlock by a wait without a lineage"]++
	}
	m.record("deadlock %d/%d %q of %d", c.Session.ID, c.Seq, c.Session.RequestID(c.Seq), n)
	m.endRequestOf(c.Session, c.Seq, result{code: core.Deadlock})
	return true
}

// checkCycle checks the cycle that the machine has reported. Each wait must be followed by one that keeps or wants
// its object.
func (m *Model) checkCycle(cycle []machine.CycleWait) {
	for i, w := range cycle {
		id := cycle[(i+1)%len(cycle)].ID
		next := cmp.Or(m.Call(m.Session(id.Session), id.Seq), &Call{State: Closed})
		blocks := func(c *Call) bool {
			return (c == next || c.State == Held && slices.Contains(next.namedHolds, c.ID())) &&
				slices.ContainsFunc(c.Arms, func(a core.Arm) bool { return a.On == w.Wants.On })
		}
		if w.Skipped == 0 && (next.State != Parked || !slices.ContainsFunc(m.Calls, blocks)) {
			m.record("in the reported cycle, %v does not block %v", id, w.ID)
		}
	}
}
