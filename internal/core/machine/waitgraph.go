package machine

import "coordd.dev/internal/core"

// maxBlockedEdges limits the number of edges that Blockers and KeptBy return.
const maxBlockedEdges = 100

// An Edge in the wait-for graph indicates that a waiting call is blocked by a hold or another waiter.
// Edges exist for all waiting calls, not only for deadlocked ones.
type Edge struct {
	From core.ID     // the wait
	On   core.Object // what it waits for
	To   core.ID     // the hold, or the waiter ahead
	Held bool        // To is a hold
	Kept bool        // To is a hold that a wait promises to keep
}

// Blockers returns the edges to everything that blocks a wait: for each arm, the incompatible holds
// and the waiter directly ahead. more is true if some edges were omitted. The result is empty if the
// call is not waiting.
func (m *Machine) Blockers(id core.ID) (edges []Edge, more bool) {
	w, ok := m.queues.Get(id)
	if !ok {
		return nil, false
	}
	for i, a := range w.Arms {
		for hold, of := range m.holdersOf(a.On) {
			if conflictWeight(a, of) == 0 {
				continue
			}
			if len(edges) == maxBlockedEdges {
				return edges, true
			}
			edges = append(edges, Edge{From: id, On: a.On, To: hold, Held: true, Kept: m.queues.IsNamed(hold)})
		}
		if ahead, ok := m.queues.NextAhead(a.On, a.Side, w.Place(i)); ok {
			if len(edges) == maxBlockedEdges {
				return edges, true
			}
			edges = append(edges, Edge{From: id, On: a.On, To: ahead})
		}
	}
	return edges, false
}

// KeptBy returns the waits that promise to keep a hold, ordered by ID. more is true if some were omitted.
func (m *Machine) KeptBy(hold core.ID) (waits []core.ID, more bool) {
	for wait := range m.queues.WaitsNaming(hold) {
		if len(waits) == maxBlockedEdges {
			return waits, true
		}
		waits = append(waits, wait)
	}
	return waits, false
}

// A WaitGraph shows the dependencies between calls. It combines the results of Blockers and KeptBy.
type WaitGraph struct {
	Index uint64 // index of the last entry
	Calls []GraphCall
	Edges []GraphEdge
	Cut   bool // the graph was truncated
}

// A GraphCall is a call that is waiting or has a hold.
type GraphCall struct {
	Party
	ID      core.ID
	Objects []ObjectRef // at most maxRefs
	Waits   bool
}

// A GraphEdge leads from a call to one that has to proceed first.
type GraphEdge struct {
	From, To core.ID
	On       core.Object
	Reason   EdgeReason
}

// An EdgeReason explains why an edge exists in the wait-for graph. The values appear in messages and
// must never be reordered.
type EdgeReason uint8

const (
	EdgeHeld  EdgeReason = iota + 1 // To holds what From waits for
	EdgeAhead                       // To is ahead of From in a queue
	EdgeKept                        // To is a wait that promises to keep the hold From
)

// A graphBuilder explores the wait-for graph breadth first.
type graphBuilder struct {
	m         *Machine
	maxEdges  int
	graph     WaitGraph
	seen      map[core.ID]bool // never iterated over
	waitQueue []core.ID        // waits to visit next
	textBytes int              // size of all names, metadata and notes so far
}

// WaitGraph returns the waits for an object and everything that they depend on, limited to the given
// number of edges. If the object has no name, the graph contains all waits.
func (m *Machine) WaitGraph(on core.Object, most int) WaitGraph {
	s := &graphBuilder{m: m, maxEdges: most, graph: WaitGraph{Index: m.index}, seen: make(map[core.ID]bool)}
	waits := m.queues.OfObject(on)
	if on.Name == "" {
		waits = m.queues.All()
	}
	for id := range waits {
		if s.graph.Cut {
			break
		}
		s.addCall(id, true)
		for len(s.waitQueue) > 0 && !s.graph.Cut {
			next := s.waitQueue[0]
			s.waitQueue = s.waitQueue[1:]
			s.expand(next)
		}
	}
	return s.graph
}

// addCall adds a call to the graph unless it is already there. It applies maxEdges to the number of calls
// too, because a wait without blockers adds no edges and would otherwise escape the limit.
func (s *graphBuilder) addCall(id core.ID, waits bool) {
	if s.seen[id] {
		return
	}
	if s.textBytes > maxTextBytes || len(s.graph.Calls) > s.maxEdges {
		s.graph.Cut = true
		return
	}
	s.seen[id] = true
	c := GraphCall{ID: id, Waits: waits}
	var arms []core.Arm
	site := ""
	if waits {
		w, _ := s.m.queues.Get(id)
		c.Party, arms = s.m.newParty(id, w.Options, w.Since), w.Arms
		if l := w.Options.Get().Lineage; l != nil {
			site = l.Site
		}
		s.waitQueue = append(s.waitQueue, id)
	} else {
		h, _ := s.m.sessions.Hold(id)
		c.Party, arms = s.m.newParty(id, h.Options, h.Since), h.Arms
	}
	for _, a := range arms[:min(len(arms), maxRefs)] {
		c.Objects = append(c.Objects, ObjectRef{a.On, site})
		s.textBytes += len(a.On.Name) + len(site)
	}
	s.textBytes += c.size()
	s.graph.Calls = append(s.graph.Calls, c)
}

// expand adds a wait's blockers to the graph. For each blocking hold, it also adds the waits whose callers have
// promised to keep that hold.
func (s *graphBuilder) expand(wait core.ID) {
	edges, more := s.m.Blockers(wait)
	s.graph.Cut = s.graph.Cut || more
	for _, e := range edges {
		if !e.Held {
			s.addEdge(GraphEdge{From: wait, To: e.To, On: e.On, Reason: EdgeAhead}, true)
			continue
		}
		known := s.seen[e.To]
		s.addEdge(GraphEdge{From: wait, To: e.To, On: e.On, Reason: EdgeHeld}, false)
		if known || !e.Kept {
			continue
		}
		keepers, more := s.m.KeptBy(e.To)
		s.graph.Cut = s.graph.Cut || more
		for _, keeper := range keepers {
			s.addEdge(GraphEdge{From: e.To, To: keeper, On: e.On, Reason: EdgeKept}, true)
		}
	}
}

func (s *graphBuilder) addEdge(e GraphEdge, toWait bool) {
	if len(s.graph.Edges) >= s.maxEdges {
		s.graph.Cut = true
		return
	}
	if s.addCall(e.To, toWait); s.seen[e.To] {
		s.graph.Edges = append(s.graph.Edges, e)
		s.textBytes += len(e.On.Name)
	}
}
