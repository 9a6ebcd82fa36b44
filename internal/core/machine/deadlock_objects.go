package machine

import "coordd.dev/internal/core"

// The wait-for graph grows with the queues, so a search through a long queue runs out of budget. This file
// searches the object graph instead, whose size does not depend on queue length. That graph has an edge from
// object A to object B if a waiter has arms on both, or if a waiter for B has promised to keep a hold on A.
//
// Queue order alone cannot form a cycle, because waiters with several arms have the same relative order in all
// their queues. Every cycle of waits therefore passes through a hold. It follows that a wait can be in a cycle only
// if some path starts at one of its objects, passes through a hold, and returns to one of its objects.

// An objectSearch explores the object graph.
type objectSearch struct {
	m      *Machine
	budget int
	own    map[core.Object]bool // the objects that the search started from
	seen   map[visit]bool
	todo   []visit
}

// A visit is an object or a wait that the search has reached.
type visit struct {
	on       core.Object
	wait     core.ID
	pastHold bool // the search reached this object or wait through a hold
}

// isAcyclic tries to prove that a wait with these arms is not in a cycle, and reports whether it
// succeeded. The budget is the number of edges that it may follow.
func (m *Machine) isAcyclic(arms []core.Arm, budget int) bool {
	if len(arms) > budget {
		return false
	}
	s := objectSearch{m: m, budget: budget, own: map[core.Object]bool{}, seen: map[visit]bool{}}
	for i := range arms {
		s.own[arms[i].On] = true
	}
	ok := s.addArms(arms, false)
	for i := 0; ok && i < len(s.todo); i++ {
		ok = s.addJointWaiters(s.todo[i]) && s.addNamedHolds(s.todo[i].on)
	}
	m.searched += budget - max(s.budget, 0)
	return ok
}

// addArms adds the arms' objects to the search. Like the other methods of objectSearch, it returns false
// if the search has reached one of its starting objects through a hold, or has used up its budget.
func (s *objectSearch) addArms(arms []core.Arm, pastHold bool) bool {
	for i := range arms {
		v := visit{on: arms[i].On, pastHold: pastHold}
		if s.budget--; s.budget < 0 {
			return false
		}
		if !v.on.Kind.CanDeadlock() || s.seen[v] {
			continue
		}
		if pastHold && s.own[v.on] {
			return false
		}
		s.seen[v], s.todo = true, append(s.todo, v)
	}
	return true
}

func (s *objectSearch) addWait(id core.ID, pastHold bool) bool {
	v := visit{wait: id, pastHold: pastHold}
	if s.budget--; s.seen[v] {
		return s.budget >= 0
	}
	s.seen[v] = true
	w, _ := s.m.queues.Get(id)
	return s.addArms(w.Arms, pastHold)
}

func (s *objectSearch) addJointWaiters(v visit) bool {
	for id := range s.m.queues.Joint(v.on) {
		if !s.addWait(id, v.pastHold) {
			return false
		}
	}
	return true
}

// addNamedHolds adds the waits that have promised to keep a hold on an object. To find those holds, it
// intersects two sorted sets: the object's holders and all promised holds. It alternates between seeking
// in one set and in the other, so it is fast if either set is small.
func (s *objectSearch) addNamedHolds(on core.Object) bool {
	for from := (core.ID{}); s.budget >= 0; s.budget-- {
		holder, ok := s.m.nextHolder(on, from)
		if !ok {
			return true
		}
		if from, ok = s.m.queues.NextNamed(holder); !ok {
			return true
		}
		if from != holder {
			continue
		}
		for id := range s.m.queues.WaitsNaming(holder) {
			if !s.addWait(id, true) {
				return false
			}
		}
		from.Seq++
	}
	return false
}

// nextHolder returns an object's first holder with an ID greater than or equal to the given one. The object must be
// of a kind that can deadlock.
func (m *Machine) nextHolder(on core.Object, from core.ID) (core.ID, bool) {
	if on.Kind == core.Lock || on.Kind == core.Semaphore {
		return m.locks.NextHolder(on, from)
	}
	for id := range m.objects(on.Kind).Holders(on) { // there is at most one
		return id, id.Compare(from) >= 0
	}
	return core.ID{}, false
}
