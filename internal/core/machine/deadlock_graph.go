package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/waitqueue"
)

// A graph is the part of the wait-for graph that a search has explored. Its nodes are waits, holds, and places
// (positions in queues). A place has only two dependencies: the waiter that occupies it, and the previous place in
// the queue. The number of edges is therefore linear in a queue's length, rather than quadratic.
type graph struct {
	m       *Machine
	nodes   []node
	edges   []edge
	indexOf map[nodeKey]int // never iterated over
	budget  int             // remaining number of edges that the search may follow; negative if the budget was exceeded
}

// A nodeKey identifies a node in a graph. The node is a wait unless one of the fields below makes it a
// hold or a place.
type nodeKey struct {
	id   core.ID
	hold bool        // if set, the node is the hold that the call acquired
	on   core.Object // if set, the node is the call's place in one of this object's queues
	side core.Side
}

// A node is a wait, a hold or a place in a graph. If needsAll is set, the node is stuck if any of its arms
// is stuck. Otherwise it is stuck only if all its arms are stuck. A hold or a place has a single arm,
// which is stuck if it depends on a stuck node.
type node struct {
	nodeKey
	w        waitqueue.Waiter // set if the node is a wait
	needsAll bool
	cleared  bool       // the search has shown that the node is not stuck
	arms     []armState // nil if the node is never stuck
	out, in  []int      // outgoing and incoming edges, as indexes into graph.edges
}

// isWait reports whether the node is a wait.
func (n *node) isWait() bool { return !n.hold && n.on == core.Object{} }

// An armState counts the stuck nodes that block an arm.
type armState struct {
	neverStuck   bool
	stuckAhead   int   // stuck waiters ahead in the queue; for a hold or a place, all stuck dependencies
	stuckPermits int64 // permits of stuck holds; for a lock, the number of incompatible stuck holds
	sparePermits int64 // how many permits can be stuck without blocking the arm; 0 for a lock
}

// An edge records that one of a node's arms depends on another node.
type edge struct {
	from, arm, to int
	permits       int64 // the conflictWeight of the hold that the edge leads to; 0 if the target is not a hold
}

func (a *armState) stuck() bool {
	return !a.neverStuck && (a.stuckAhead > 0 || a.stuckPermits > a.sparePermits)
}

// stuckBy reports whether an edge would block the arm if its target node were stuck. A stuck hold
// does not block a semaphore arm if enough other permits remain.
func (a *armState) stuckBy(e *edge) bool {
	return !a.neverStuck && (e.permits == 0 || a.stuckPermits > a.sparePermits)
}

func (n *node) stuck() bool {
	for i := range n.arms {
		if n.arms[i].stuck() == n.needsAll {
			return n.needsAll
		}
	}
	return !n.needsAll && len(n.arms) > 0
}

// search explores either all dependencies of the given waits or all their dependents. Either direction is
// sufficient, but one may need only a few edges while the other needs thousands. The search therefore tries both
// directions with a small budget before raising the budget. If both exceed the final budget, search returns false,
// and the graph shows only whether each wait blocks itself.
//
// If there is a single root, the caller can pass its arms; otherwise arms must be nil. If isAcyclic rules out a
// cycle for these arms, the returned graph is empty.
func (m *Machine) search(roots []core.ID, arms []core.Arm) (g *graph, whole bool) {
	limit := m.searchLimit()
	for left := min(minSearchEdges, limit); 0 < left && left <= limit; left *= 8 {
		if arms != nil && m.isAcyclic(arms, left) {
			return &graph{}, true
		}
		for _, from := range []func(*graph, int){(*graph).addDependencies, (*graph).addDependents} {
			if g := m.buildGraph(roots, from, left); g.budget >= 0 {
				return g, true
			}
		}
	}
	return m.buildGraph(roots, (*graph).addOwnHolds, max(limit, shortSearchEdges)), false
}

// buildGraph explores the graph from the given waits and clears all nodes that are not stuck. It calls the given
// function to add the edges of each node. If the budget runs out, unexplored nodes are treated as not stuck.
func (m *Machine) buildGraph(roots []core.ID, from func(*graph, int), left int) *graph {
	g := &graph{m: m, nodes: make([]node, 0, left/2), indexOf: make(map[nodeKey]int, left/2), budget: left}
	for i := 0; i < len(roots) && g.budget >= 0; i++ {
		g.node(nodeKey{id: roots[i]})
	}
	for i := 0; i < len(g.nodes) && g.budget >= 0; i++ {
		from(g, i)
	}
	m.searched += left - max(g.budget, 0)
	g.reduce()
	return g
}

// node returns the index of a node, and adds the node if it is new.
func (g *graph) node(r nodeKey) int {
	i, ok := g.indexOf[r]
	if ok {
		return i
	}
	n := node{nodeKey: r, arms: make([]armState, 1)}
	if n.isWait() {
		n.w, _ = g.m.queues.Get(r.id)
		n.needsAll = n.w.Commit == core.CommitAll
		n.arms = g.arms(&n)
	}
	i = len(g.nodes)
	g.nodes = append(g.nodes, n)
	g.indexOf[r] = i
	return i
}

// The arms method returns the initial state of a wait's arms, or nil if the wait can never be stuck.
func (g *graph) arms(n *node) []armState {
	if g.budget -= len(n.w.Arms); g.budget < 0 {
		return nil
	}
	arms := make([]armState, len(n.w.Arms))
	for i, a := range n.w.Arms {
		if arms[i].neverStuck = !a.On.Kind.CanDeadlock(); arms[i].neverStuck && !n.needsAll {
			return nil
		}
		if a.On.Kind == core.Semaphore {
			s, _ := g.m.locks.Semaphore(a.On)
			arms[i].sparePermits = s.Limit - a.N
		}
	}
	return arms
}

// addEdge records that an arm of a node depends on another node.
func (g *graph) addEdge(from, arm, to int, held int64) {
	g.budget--
	g.nodes[from].out = append(g.nodes[from].out, len(g.edges))
	g.nodes[to].in = append(g.nodes[to].in, len(g.edges))
	g.edges = append(g.edges, edge{from, arm, to, held})
	if a := &g.nodes[from].arms[arm]; held > 0 {
		a.stuckPermits += held
	} else {
		a.stuckAhead++
	}
}

// conflictWeight measures the conflict between a waiting arm (the first argument) and a held arm (the second). It
// returns 0 if the arms are compatible. Otherwise it returns the number of held permits for a semaphore, and 1 for
// any other kind of object.
func conflictWeight(a, of core.Arm) int64 {
	switch {
	case a.Shared && of.Shared:
		return 0
	case a.On.Kind == core.Semaphore:
		return of.N
	}
	return 1
}

// holdCanBeStuck reports whether a hold can be stuck: a wait has promised to keep it, and its
// session is live.
func (g *graph) holdCanBeStuck(hold core.ID) bool {
	h, ok := g.m.sessions.Hold(hold)
	return ok && h.DelayedUntil == 0 && g.m.queues.IsNamed(hold)
}

// reduce clears all nodes that are not stuck.
func (g *graph) reduce() {
	for i := range g.nodes {
		if !g.nodes[i].stuck() {
			g.clear(i)
		}
	}
}

// remove removes a wait from the graph.
func (g *graph) remove(wait core.ID) {
	if i, ok := g.indexOf[nodeKey{id: wait}]; ok {
		g.clear(i)
	}
}

// clear marks a node as not stuck, along with all nodes that were stuck only because of it.
func (g *graph) clear(i int) {
	if g.nodes[i].cleared {
		return
	}
	g.nodes[i].cleared = true
	for todo := []int{i}; len(todo) > 0; {
		i, todo = todo[len(todo)-1], todo[:len(todo)-1]
		for _, e := range g.nodes[i].in {
			edge := g.edges[e]
			n := &g.nodes[edge.from]
			if edge.permits > 0 {
				n.arms[edge.arm].stuckPermits -= edge.permits
			} else {
				n.arms[edge.arm].stuckAhead--
			}
			if !n.cleared && !n.stuck() {
				n.cleared = true
				todo = append(todo, edge.from)
			}
		}
	}
}

// addDependencies adds everything that a node depends on.
func (g *graph) addDependencies(i int) {
	n := g.nodes[i]
	switch {
	case n.hold:
		for wait := range g.m.queues.WaitsNaming(n.id) {
			if g.budget < 0 {
				return
			}
			g.addEdge(i, 0, g.node(nodeKey{id: wait}), 0)
		}
	case n.isWait():
		for arm := range n.arms {
			g.addArmDependencies(i, arm)
		}
	default:
		w, _ := g.m.queues.Get(n.id)
		g.addEdge(i, 0, g.node(nodeKey{id: n.id}), 0)
		g.addEdgeToAhead(i, 0, n.on, n.side, &w)
	}
}

func (g *graph) addArmDependencies(i, arm int) {
	w := g.nodes[i].w
	a := w.Arms[arm]
	if g.nodes[i].arms[arm].neverStuck {
		return
	}
	for id, of := range g.m.holdersOf(a.On) {
		if g.budget--; g.budget < 0 {
			return
		}
		if held := conflictWeight(a, of); held > 0 && g.holdCanBeStuck(id) {
			g.addEdge(i, arm, g.node(nodeKey{id: id, hold: true}), held)
		}
	}
	g.addEdgeToAhead(i, arm, a.On, a.Side, &w)
}

// addEdgeToAhead makes an arm depend on the place ahead of a waiter, if there is one.
func (g *graph) addEdgeToAhead(i, arm int, on core.Object, side core.Side, w *waitqueue.Waiter) {
	if ahead, ok := g.m.queues.NextAhead(on, side, w.PlaceIn(on)); ok {
		g.addEdge(i, arm, g.node(nodeKey{id: ahead, on: on, side: side}), 0)
	}
}

// addDependents adds everything that depends on a node.
func (g *graph) addDependents(i int) {
	n := g.nodes[i]
	switch {
	case n.hold:
		h, _ := g.m.sessions.Hold(n.id)
		for _, a := range h.Arms {
			if g.budget--; g.budget < 0 {
				return
			}
			g.addHoldDependents(i, a)
		}
	case n.isWait():
		for _, a := range n.w.Arms {
			if g.budget < 0 {
				return
			}
			if a.On.Kind.CanDeadlock() { // a second arm in the same queue adds a superfluous edge, which does no harm
				g.addEdge(g.node(nodeKey{id: n.id, on: a.On, side: a.Side}), 0, i, 0)
			}
		}
		for _, name := range n.w.NamedHolds() {
			if g.budget--; g.budget >= 0 && g.holdCanBeStuck(name.ID) {
				g.addEdge(g.node(nodeKey{id: name.ID, hold: true}), 0, i, 0)
			}
		}
	default:
		w, _ := g.m.queues.Get(n.id)
		if behind, ok := g.m.queues.NextBehind(n.on, n.side, w.PlaceIn(n.on)); ok {
			g.addEdge(g.node(nodeKey{id: behind, on: n.on, side: n.side}), 0, i, 0)
			g.addArmEdges(behind, i, func(a *core.Arm) (int64, bool) { return 0, a.On == n.on && a.Side == n.side })
		}
	}
}

// addHoldDependents adds the waits that are blocked by one of a hold's arms.
func (g *graph) addHoldDependents(i int, a core.Arm) {
	for id := range g.m.queues.OfObject(a.On) {
		if g.budget--; g.budget < 0 {
			return
		}
		g.addEdgesToHold(id, i, a)
	}
}

// addOwnHolds adds the edges that show whether a wait blocks itself by waiting for an object that
// it promises to keep.
func (g *graph) addOwnHolds(i int) {
	n := g.nodes[i]
	if !n.isWait() {
		return
	}
	for _, name := range n.w.NamedHolds() {
		if g.budget--; !g.holdCanBeStuck(name.ID) {
			continue
		}
		hold := g.node(nodeKey{id: name.ID, hold: true})
		g.addEdge(hold, 0, i, 0)
		h, _ := g.m.sessions.Hold(name.ID)
		for _, a := range h.Arms {
			if g.budget -= len(n.arms); g.budget < 0 {
				return
			}
			g.addEdgesToHold(n.id, hold, a)
		}
	}
}

// addEdgesToHold finds the arms of a wait that conflict with the given held arm, and adds an edge from each of them
// to the hold.
func (g *graph) addEdgesToHold(wait core.ID, hold int, of core.Arm) {
	if !of.On.Kind.CanDeadlock() {
		return
	}
	g.addArmEdges(wait, hold, func(a *core.Arm) (int64, bool) {
		if a.On != of.On {
			return 0, false
		}
		held := conflictWeight(*a, of)
		return held, held > 0
	})
}

// addArmEdges calls depends for each of a wait's arms. If it returns true, addArmEdges adds an edge from that arm
// to the given node.
func (g *graph) addArmEdges(wait core.ID, to int, depends func(*core.Arm) (held int64, ok bool)) {
	from := g.node(nodeKey{id: wait})
	for arm := range g.nodes[from].arms {
		if held, ok := depends(&g.nodes[from].w.Arms[arm]); ok {
			g.addEdge(from, arm, to, held)
		}
	}
}
