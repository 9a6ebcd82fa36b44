package waitqueue

import (
	"cmp"
	"fmt"
	"iter"
	"math"
	"slices"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/wire"
)

// A semaphore's queue serves groups round-robin (rule D6). Each group has at most one waiter per
// round. In this example, group b's waiter arrives after three waiters from group a, and is served
// second:
//
//	round    1         2     3
//	waiter   a#1 b#4   a#2   a#3
//
// Within a group, a waiter with a higher ticket is always in a later round. A waiter with several arms
// cannot specify a group, so all such waiters belong to the default group, where they are ordered by
// ticket. Any two of these waiters therefore have the same relative order in every queue that they share.
// LockAll relies on this to avoid deadlocks.

// A level is the part of a semaphore's queue that has one priority. Each level counts its own rounds.
type level struct {
	object   core.Object
	priority int32
}

func (a level) Compare(b level) int {
	return cmp.Or(a.object.Compare(b.object), cmp.Compare(a.priority, b.priority))
}

func (a level) Append(b []byte) []byte { return wire.AppendInt(a.object.Append(b), a.priority) }

// A Round is one pass of a semaphore's queue, in which each group gets one turn. It is 0 in all
// other queues.
type Round uint64

// Append appends the encoding of the round.
func (r Round) Append(b []byte) []byte { return wire.AppendUint(b, r) }

// A Group identifies a semaphore's waiters that have the same priority and group name.
type Group struct {
	level level
	name  string
}

// Object returns the semaphore of the group.
func (g Group) Object() core.Object { return g.level.object }

// A member identifies a waiter within its group.
type member struct {
	group  Group
	ticket uint64
}

func (a member) Compare(b member) int {
	if c := a.group.level.Compare(b.group.level); c != 0 {
		return c
	}
	return cmp.Or(strings.Compare(a.group.name, b.group.name), cmp.Compare(a.ticket, b.ticket))
}

// Groups yields the index and the group of each arm that waits for a semaphore.
func (w *Waiter) Groups() iter.Seq2[int, Group] {
	return func(yield func(int, Group) bool) {
		for i := range w.Arms {
			on := w.Arms[i].On
			if on.Kind.HasRounds() && !yield(i, Group{level{on, w.Priority}, w.Options.Get().Group}) {
				return
			}
		}
	}
}

// AssignRounds assigns a new waiter a round for each semaphore. The round follows both the last
// round in the waiter's group and the most recently served round.
func (q *Queues) AssignRounds(w *Waiter) {
	for i, g := range w.Groups() {
		round, _ := q.served.Get(g.level)
		if last, id, ok := q.members.Last(member{g, math.MaxUint64}); ok && last.group == g {
			ahead, _ := q.waiters.Get(id)
			round = max(round, ahead.PlaceIn(g.level.object).Round)
		}
		if w.Rounds == nil {
			w.Rounds = make([]Round, len(w.Arms))
		}
		w.Rounds[i] = round + 1
	}
}

// Serve records that a waiter was granted a semaphore's permits. The waiter must not be in the queues.
func (q *Queues) Serve(w *Waiter, obj core.Object) {
	l, round := level{obj, w.Priority}, w.PlaceIn(obj).Round
	if last, _ := q.served.Get(l); round > last && q.hasMembers(l) {
		q.served.Put(l, round)
	}
}

// MoveUp promotes a group's first waiter to the next round to be served, if cancelled waits have left
// it in a later one. It then calls keep, and undoes the move unless keep returns true.
func (q *Queues) MoveUp(g Group, keep func(core.ID) bool) {
	first, id, ok := q.members.First(member{group: g})
	if !ok || first.group != g {
		return
	}
	w, _ := q.waiters.Get(id)
	served, _ := q.served.Get(g.level)
	if was := w.PlaceIn(g.level.object).Round; was > served+1 {
		q.setRound(id, g.level.object, served+1)
		if !keep(id) {
			q.setRound(id, g.level.object, was)
		}
	}
}

func (q *Queues) setRound(id core.ID, obj core.Object, round Round) {
	w, _ := q.waiters.Get(id)
	w.Rounds = slices.Clone(w.Rounds)
	for i := range w.Arms {
		if w.Arms[i].On == obj {
			q.positions.Delete(w.position(i))
			w.Rounds[i] = round
			q.positions.Put(w.position(i), id)
		}
	}
	q.waiters.Put(id, w)
}

// leaveGroups removes a waiter from its groups. If that leaves a level without waiters, the level restarts
// at round 1.
func (q *Queues) leaveGroups(w *Waiter) {
	for _, g := range w.Groups() {
		q.members.Delete(member{g, w.Ticket})
		if !q.hasMembers(g.level) {
			q.served.Delete(g.level)
		}
	}
}

func (q *Queues) hasMembers(l level) bool {
	first, _, ok := q.members.First(member{group: Group{level: l}})
	return ok && first.group.level == l
}

// SaveRounds emits each level's last served round as snapshot records.
func (q *Queues) SaveRounds(emit func([]byte) error) error { return q.served.Save(emit) }

// RestoreRounds reads what SaveRounds emitted.
func (q *Queues) RestoreRounds(take func() (*wire.Decoder, error)) error {
	return q.served.Restore(take, func(d *wire.Decoder) (level, Round) {
		return level{core.DecodeObject(d), d.Int32()}, Round(d.Uint(maxUint))
	})
}

// checkRounds verifies the group index. It also checks that, within each group, a waiter with a higher ticket is in
// a later round.
func (q *Queues) checkRounds() error {
	rounds := map[member]Round{}
	for _, w := range q.waiters.All() {
		for i, g := range w.Groups() {
			rounds[member{g, w.Ticket}] = w.Place(i).Round
		}
	}
	if q.members.Len() != len(rounds) {
		return fmt.Errorf("%d members of groups are indexed, should be %d", q.members.Len(), len(rounds))
	}
	var ahead member
	for m, id := range q.members.All() {
		round, ok := rounds[m]
		if !ok || m.group == ahead.group && rounds[ahead] != 0 && round <= rounds[ahead] {
			return fmt.Errorf("waiter %v has round %d in group %v, behind round %d", id, round, m.group, rounds[ahead])
		}
		ahead = m
	}
	for l := range q.served.All() {
		if !q.hasMembers(l) {
			return fmt.Errorf("%v has a round but no waiters", l)
		}
	}
	return nil
}
