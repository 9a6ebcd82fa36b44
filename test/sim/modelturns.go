package main

import (
	"cmp"
	"slices"

	"coordd.dev/internal/core"
)

// The functions in this file are about the order in which a semaphore serves groups (rule D6).

// A turn is the place of a waiter in the queue of a semaphore. It is zero for a waiter from before the upgrade.
type turn struct {
	round    int
	heldBack bool     // it could not move up, because that would have been a deadlock
	passedBy []string // the group of each call that was served while this was the first waiter of its group
}

// A waiterGroup names the waiters of a semaphore that have the same priority and group.
type waiterGroup struct {
	on       *objectState
	priority int32
	name     string
}

func (o *objectState) groupOf(x *waiter) waiterGroup {
	return waiterGroup{o, x.wait.Priority, x.wait.Group}
}

// members returns the waiters in the order in which they came.
func (g waiterGroup) members() []*waiter {
	return slices.DeleteFunc(slices.Clone(g.on.queues[core.SideNone]), func(x *waiter) bool { return g.on.groupOf(x) != g })
}

// isAhead reports whether a is served before b, in a queue of any kind.
func (o *objectState) isAhead(a, b *waiter, cameBefore bool) bool {
	order := cmp.Compare(b.wait.Priority, a.wait.Priority)
	if x, y := a.wait.Arms[0].Fresh, b.wait.Arms[0].Fresh; x || y {
		return !x || y && cameBefore
	}
	if order == 0 && o.on.Kind == core.Semaphore {
		order = cmp.Compare(o.turns[a].round, o.turns[b].round)
	}
	return order < 0 || order == 0 && cameBefore
}

// assignTurn gives a waiter its round, before it enters the queue.
func (m *logModel) assignTurn(on *objectState, x *waiter) {
	if on.turns == nil {
		on.turns, on.servedRounds = map[*waiter]*turn{}, map[int32]int{}
	}
	if on.turns[x] = new(turn); m.version < core.VersionOfGroups {
		return
	}
	last := on.servedRounds[x.wait.Priority]
	for _, other := range on.groupOf(x).members() {
		last = max(last, on.turns[other].round)
	}
	on.turns[x].round = last + 1
}

// serveTurn records that a waiter was served, and checks that groups take turns fairly. Once a waiter
// is first in its group, each other group may be served at most twice before that waiter: once in the
// current round and once in the next.
func (o *objectState) serveTurn(w *world, x *waiter) {
	round := o.turns[x].round
	if round == 0 {
		return
	}
	o.servedRounds[x.wait.Priority] = max(o.servedRounds[x.wait.Priority], round)
	for _, other := range o.queues[core.SideNone] {
		t := o.turns[other]
		if other == x || other.wait.Priority != x.wait.Priority || t.heldBack || o.groupOf(other).members()[0] != other {
			continue
		}
		if i := slices.Index(t.passedBy, x.wait.Group); i >= 0 && slices.Contains(t.passedBy[i+1:], x.wait.Group) {
			w.failf("turns: group %q gets %s for the third time while call %v is the first of its group", x.wait.Group, o.on.Name, other.id)
		}
		t.passedBy = append(t.passedBy, x.wait.Group)
	}
}

// endTurn handles a waiter that has left the queue.
func (m *logModel) endTurn(on *objectState, x *waiter) {
	delete(on.turns, x)
	if !slices.ContainsFunc(on.queues[core.SideNone], func(other *waiter) bool { return other.wait.Priority == x.wait.Priority }) {
		delete(on.servedRounds, x.wait.Priority)
	}
	if x.cameStep < m.step { // otherwise it never had to wait
		m.shortened = append(m.shortened, on.groupOf(x))
	}
}

// closeGaps moves up the first waiter of each group that has lost one. The machine does this before each grant.
func (m *logModel) closeGaps(w *world) {
	for _, g := range m.shortened {
		members, next := g.members(), g.on.servedRounds[g.priority]+1
		if len(members) == 0 || g.on.turns[members[0]].round <= next {
			continue
		}
		t := g.on.turns[members[0]]
		was := t.round
		t.round = next
		if t.heldBack = len(m.stuckWaits()) > 0; t.heldBack {
			t.round = was
		}
		w.coverage.hitIf(!t.heldBack, reachedMovedUp)
	}
	m.shortened = m.shortened[:0]
}
