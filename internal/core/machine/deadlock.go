package machine

import (
	"cmp"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
)

// This file, deadlock_graph.go and deadlock_objects.go implement deadlock detection (rule G). A caller
// can promise to keep some of its holds while it waits. A set of waiting calls can therefore block
// each other forever. Such calls are said to be stuck, according to these rules:
//
//   - A hold is stuck if a stuck call has promised to keep it. However, a hold that remains only
//     because of a lock-delay is never stuck.
//   - An arm on a lock, election or Once is stuck if it conflicts with a stuck hold. It is also stuck
//     if it is queued behind a stuck waiter.
//   - An arm on a semaphore is stuck if it needs permits that are tied up in stuck holds, or if it is
//     queued behind a stuck waiter. Waiters that are not stuck can be ignored, because they will
//     eventually leave the queue and release their permits.
//   - An arm on any other kind of object is never stuck.
//   - A LockAll is stuck if any of its arms is stuck. Any other call is stuck only if all its arms are
//     stuck.
//
// A call is considered stuck even if it has a timeout, or if a later resize, transfer, revocation or
// cancellation could unblock it. The search also assumes that the queue order is fixed, although a
// waiter can in fact move up when other calls in its group are cancelled (rule D6).
//
// If every client keeps its promises, the search misses no deadlocks and reports no false ones. To see
// why, note that the search eliminates calls that are not stuck, one at a time. Suppose that those
// calls are granted in the same order. Each one acquires a new hold, which no waiting call has
// promised to keep. That hold is therefore eventually released, allowing the next call to proceed.
//
// The state machine rejects a call as soon as it becomes stuck, unless the search exceeds its budget.
// There are therefore no old deadlocks to find, and the search only needs to examine the latest
// change. Three kinds of change can create a deadlock:
//
//   - A call starts waiting, or a signal moves it from a condition variable's queue to a lock's queue.
//     If this creates a deadlock, the call is rejected. Even a call that holds nothing can cause a
//     deadlock, because its priority or round might place it ahead of existing waiters.
//   - A waiter moves up to an earlier round and overtakes other waiters. If this creates a cycle, the
//     move is undone.
//   - An operator lowers a semaphore's limit, leaving too few permits. The new limit takes effect even
//     if it causes a deadlock. To resolve the deadlock, the state machine rejects the semaphore's
//     deadlocked waiters, newest first, until no cycle remains.
//
// No other change can cause a deadlock. A call that stops waiting only removes dependencies. A newly
// granted hold cannot be stuck, because no call has promised to keep it yet.
//
// Every deadlock contains a group of calls that are blocked only by each other. Since there was no
// such group before the new call arrived, the group must contain a cycle that includes the new call.
// The state machine reports that cycle to the client.
//
// Starting from the new call, the search can find the deadlocked group in two ways: by following the
// call's dependencies, or by following its dependents. The search tries both directions, because one
// can be much cheaper than the other.

// Search limits, measured in edges of the wait-for graph. They are fixed for a given state machine
// version (rule H1).
const (
	minSearchEdges = 64    // budget of the first attempt, in each direction
	maxSearchEdges = 4_096 // budget of the last attempt, in each direction

	// These limits bound the total work of the searches in one log entry. Once they have followed longEntryEdges
	// edges, each further search makes a single attempt with a budget of shortSearchEdges. That is enough to find a
	// cycle of three waits, if each is the only waiter in its queue. Once the total reaches maxEntryEdges, a search
	// checks only whether a wait is blocked by a hold that the wait itself promises to keep.
	longEntryEdges   = 8_192
	maxEntryEdges    = 24_576
	shortSearchEdges = 16
)

// These limits keep a deadlock's description well below the maximum message size of 1 MiB. Metadata
// and notes are included up to maxTextBytes.
const (
	maxCycleWaits = 32 // waits listed per cycle
	maxRefs       = 8  // held objects listed per wait
)

// A CycleWait is one wait in a deadlock cycle. Each wait is blocked by the next one, which either
// holds the wanted object or is ahead in its queue. The last wait is blocked by the first, which is
// the one being rejected.
type CycleWait struct {
	ID       core.ID
	Metadata string
	Note     string
	Holds    []ObjectRef // up to 8 objects that the wait promises to keep; the one that the previous wait wants comes first
	Wants    ObjectRef
	Skipped  int // number of waits omitted between this one and the next
}

// An ObjectRef is an object, together with the source location that acquired it or is waiting for it.
type ObjectRef struct {
	On   core.Object
	Site string // file:line
}

// findDeadlock returns the deadlock cycle that a new waiter is part of, or nil. The waiter must
// already be in its queues.
func (m *Machine) findDeadlock(id core.ID, w *waitqueue.Waiter) []CycleWait {
	if m.queues.NumNamed() == 0 || !m.mayBlockOthers(w) {
		return nil
	}
	g, whole := m.search([]core.ID{id}, w.Arms)
	cycle := g.cycle(id)
	if cycle == nil && !whole {
		m.unsearched++
	}
	return cycle
}

// mayBlockOthers reports whether another wait might depend on w, either by being queued behind w or by
// waiting for a hold that w promises to keep. If not, w cannot be part of a cycle. Almost all searches
// end with this check.
func (m *Machine) mayBlockOthers(w *waitqueue.Waiter) bool {
	limit, looked := m.searchLimit(), 0
	tooMany := func() bool {
		// The first few lookups do not count against the entry's budget, so that many cheap waits do not use it up.
		if looked++; looked <= shortSearchEdges {
			return false
		}
		m.searched++
		return looked > limit
	}
	for i := range w.Arms {
		if _, ok := m.queues.NextBehind(w.Arms[i].On, w.Arms[i].Side, w.Place(i)); ok || tooMany() {
			return true
		}
	}
	for _, n := range w.NamedHolds() {
		h, _ := m.sessions.Hold(n.ID)
		for i := range h.Arms {
			if m.queues.NumArmsOn(h.Arms[i].On) > 0 || tooMany() {
				return true
			}
		}
	}
	return false
}

// searchLimit returns how many edges the next search may follow in each direction.
func (m *Machine) searchLimit() int {
	switch {
	case m.searched < longEntryEdges || m.version < core.VersionOfBounds:
		return maxSearchEdges
	case m.searched < maxEntryEdges:
		return shortSearchEdges
	default:
		return 0
	}
}

// refuseStuckAfterResize rejects the waits that can never proceed after a semaphore's limit is lowered.
func (m *Machine) refuseStuckAfterResize(on core.Object) {
	limit := m.searchLimit()
	if m.queues.NumNamed() == 0 || m.queues.NumArmsOn(on) == 0 || m.isAcyclic([]core.Arm{{On: on}}, limit) {
		return
	}
	if m.queues.NumArmsOn(on) > int64(limit) { // each waiter counts as an edge
		m.unsearched++
		return
	}
	type waiting struct {
		id     core.ID
		ticket uint64
	}
	var queue []waiting
	var roots []core.ID
	for id, w := range m.queues.OfObject(on) {
		queue = append(queue, waiting{id, w.Ticket})
		roots = append(roots, id)
	}
	g, whole := m.search(roots, nil)
	if !whole {
		m.unsearched++
	}
	slices.SortFunc(queue, func(a, b waiting) int { return cmp.Compare(b.ticket, a.ticket) })
	for _, s := range queue {
		if cycle := g.cycle(s.id); cycle != nil {
			m.unpark(s.id)
			m.answerDeadlock(s.id, cycle)
			g.remove(s.id)
		}
	}
}

// answerDeadlock rejects a call that would deadlock.
func (m *Machine) answerDeadlock(id core.ID, cycle []CycleWait) {
	if m.sessions.Key(id.Session) != nil { // a queued Redis client, whose session exists only for this wait
		m.endSession(id.Session, EndReleased)
		return
	}
	m.emit(Event{
		Type: EventOutcome, Session: id.Session, Seq: id.Seq, Request: m.sessions.RequestID(id),
		Code: core.Deadlock, Cycle: cycle,
	})
	m.recordEnd(id, session.StoredResult{Code: core.Deadlock})
}

// A pathStep records how a cycleSearch reached a node: the waiting call that it came from, and the arm
// that it followed.
type pathStep struct {
	wait, arm int
	hold      int // the hold that blocks the arm; -1 if a waiter ahead blocks it
}

// A cycleSearch is a breadth-first search among the stuck nodes, from one wait back to itself.
type cycleSearch struct {
	g          *graph
	cameFrom   []pathStep // indexed by node
	seen       []bool     // indexed by node; set for the starting wait only when the search returns to it
	waitQueue  []int      // waits to visit next
	otherQueue []int      // holds and queue positions to visit next
}

// cycle returns the shortest cycle through a wait, or nil if there is none.
func (g *graph) cycle(id core.ID) []CycleWait {
	root, ok := g.indexOf[nodeKey{id: id}]
	if !ok || g.nodes[root].cleared {
		return nil
	}
	g.m.searched += len(g.edges)
	w := &cycleSearch{g: g, cameFrom: make([]pathStep, len(g.nodes)), seen: make([]bool, len(g.nodes)), waitQueue: []int{root}}
	for len(w.waitQueue) > 0 && !w.seen[root] {
		next := w.waitQueue[0]
		w.waitQueue = w.waitQueue[1:]
		w.expand(next)
	}
	if !w.seen[root] {
		return nil
	}
	path := []pathStep{w.cameFrom[root]} // built in reverse, from the last wait to the first
	for at := w.cameFrom[root].wait; at != root; at = w.cameFrom[at].wait {
		path = append(path, w.cameFrom[at])
	}
	slices.Reverse(path)
	return g.describeCycle(path)
}

// expand visits the waits that block the given wait.
func (w *cycleSearch) expand(wait int) {
	n := &w.g.nodes[wait]
	for _, e := range n.out {
		if edge := &w.g.edges[e]; n.arms[edge.arm].stuckBy(edge) {
			w.visit(edge.to, pathStep{wait, edge.arm, -1})
		}
	}
	for len(w.otherQueue) > 0 {
		i := w.otherQueue[0]
		w.otherQueue = w.otherQueue[1:]
		via := w.cameFrom[i]
		if w.g.nodes[i].hold {
			via.hold = i
		}
		for _, e := range w.g.nodes[i].out {
			w.visit(w.g.edges[e].to, via)
		}
	}
}

func (w *cycleSearch) visit(to int, via pathStep) {
	n := &w.g.nodes[to]
	if n.cleared || w.seen[to] {
		return
	}
	w.seen[to], w.cameFrom[to] = true, via
	if n.isWait() {
		w.waitQueue = append(w.waitQueue, to)
	} else {
		w.otherQueue = append(w.otherQueue, to)
	}
}

// describeCycle describes a cycle for the client. Each step of the path leads from one wait to the
// next.
func (g *graph) describeCycle(path []pathStep) []CycleWait {
	var cycle []CycleWait
	textBytes := 0
	for i, s := range path {
		if i >= maxCycleWaits-1 && i < len(path)-1 {
			cycle[len(cycle)-1].Skipped++
			continue
		}
		n := &g.nodes[s.wait]
		c := CycleWait{ID: n.id, Holds: g.heldObjects(n, path[(i+len(path)-1)%len(path)])}
		c.Wants.On = n.w.Arms[s.arm].On
		options := n.w.Options.Get()
		if options.Lineage != nil {
			c.Wants.Site = options.Lineage.Site
		}
		if textBytes < maxTextBytes {
			c.Metadata, c.Note = g.m.sessions.Metadata(n.id.Session), options.Note
			textBytes += len(c.Metadata) + len(c.Note)
		}
		cycle = append(cycle, c)
	}
	return cycle
}

// heldObjects returns the objects that a wait promises to keep. If the previous wait in the cycle
// wants one of them, that object comes first.
func (g *graph) heldObjects(n *node, before pathStep) []ObjectRef {
	var refs []ObjectRef
	first := ObjectRef{}
	if before.hold >= 0 {
		first.On = g.nodes[before.wait].w.Arms[before.arm].On
		refs = append(refs, first)
	}
	for _, name := range n.w.NamedHolds() {
		blocks := before.hold >= 0 && g.nodes[before.hold].id == name.ID
		if blocks {
			refs[0].Site = name.Site
		}
		if len(refs) == maxRefs {
			continue
		}
		h, _ := g.m.sessions.Hold(name.ID)
		for i := 0; i < len(h.Arms) && len(refs) < maxRefs; i++ {
			if on := h.Arms[i].On; !blocks || on != first.On {
				refs = append(refs, ObjectRef{on, name.Site})
			}
		}
	}
	return refs
}
