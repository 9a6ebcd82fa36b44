package query

import "slices"

// A cycleGraph is the dependency graph for the stuck calls in a clientGraph. Its nodes are clients,
// waiting calls and objects, numbered in that order. It has the following edges:
//
//	client -> each of its stuck waits
//	wait   -> the object whose holds block it, or else the stuck wait ahead of it (one edge per stuck arm)
//	object -> each client that has a kept hold on it
//
// A cycle is a strongly connected component that contains waiting calls from at least two clients. A
// call is not part of a cycle merely because the cycle blocks it. The call must also block one of the
// cycle's members.
type cycleGraph struct {
	*clientGraph
	starts    []int32 // index in edges of each node's first edge; the last element is len(edges)
	edges     []int32
	component []int32 // the representative of each node's component
}

// A cycleSet maps each arm, hold and queue to its cycle number, or to 0 if it is not in a cycle.
// Cycles are numbered from 1, starting with the cycle that contains the oldest waiting call.
type cycleSet struct {
	ofArm, ofHold, ofQueue []int32
	count                  int32
}

func (g *cycleGraph) waitNode(wait int32) int32 { return int32(len(g.clients)) + wait }

func (g *cycleGraph) objectNode(queue int32) int32 { return int32(len(g.clients)+len(g.waits)) + queue }

// blockerNode returns the node that blocks a stuck arm.
func (g *cycleGraph) blockerNode(arm int32) int32 {
	if ahead := g.armInfo[arm].ahead; ahead != none {
		return g.waitNode(g.arms[ahead].wait)
	}
	return g.objectNode(g.armInfo[arm].queue)
}

// findCycles returns the cycles that involve any of the given queues.
func (g *clientGraph) findCycles(queues []int32) cycleSet {
	set := cycleSet{ofArm: make([]int32, len(g.arms)), ofHold: make([]int32, len(g.holds)), ofQueue: make([]int32, len(g.queues))}
	if g.mayBeKept == 0 {
		return set
	}
	if g.findStuck(); g.cut || !g.anyStuck() {
		return set
	}
	c := &cycleGraph{clientGraph: g}
	c.addEdges()
	c.findComponents()
	groups := newUnionFind(len(c.component))
	c.mark(&set, groups)
	numbers := make([]int32, len(c.component)) // cycle number of each group
	queues = slices.DeleteFunc(slices.Clone(queues), func(queue int32) bool { return set.ofQueue[queue] == 0 })
	for _, queue := range g.longestWaits(queues, len(queues)+1) {
		if group := groups.find(c.objectNode(queue)); numbers[group] == 0 {
			set.count++
			numbers[group] = set.count
		}
	}
	for queue := range set.ofQueue {
		set.ofQueue[queue] *= numbers[groups.find(c.objectNode(int32(queue)))]
	}
	for arm := range set.ofArm {
		set.ofArm[arm] *= set.ofQueue[g.armInfo[arm].queue]
	}
	for hold := range set.ofHold {
		set.ofHold[hold] *= set.ofQueue[g.holds[hold].queue]
	}
	return set
}

func (g *clientGraph) anyStuck() bool {
	return slices.ContainsFunc(g.clients, func(c graphClient) bool { return c.stuckWaits > 0 })
}

func (g *cycleGraph) addEdges() {
	g.starts = make([]int32, 1, len(g.clients)+len(g.waits)+len(g.queues)+1)
	g.edges = make([]int32, 0, len(g.waits)+len(g.arms)+len(g.holds))
	endNode := func() { g.starts = append(g.starts, int32(len(g.edges))) }
	for i := range g.clients {
		for wait := g.clients[i].firstWait; wait != none; wait = g.waitInfo[wait].next {
			if g.waitInfo[wait].stuck {
				g.edges = append(g.edges, g.waitNode(wait))
			}
		}
		endNode()
	}
	for wait := range int32(len(g.waits)) {
		for _, arm := range g.armsOf(wait) {
			if g.waitInfo[wait].stuck && g.armInfo[arm].stuck {
				g.edges = append(g.edges, g.blockerNode(arm))
			}
		}
		endNode()
	}
	for queue := range int32(len(g.queues)) {
		for i, holds := 0, g.holdsOf(queue); i < len(holds); i++ {
			if g.isKept(&holds[i]) {
				g.edges = append(g.edges, holds[i].client)
			}
		}
		endNode()
	}
}

// findComponents finds the strongly connected components using Tarjan's algorithm. It uses an explicit
// stack instead of recursion, because a path can be a million nodes long.
func (g *cycleGraph) findComponents() {
	type step struct{ node, edge int32 }
	n := len(g.starts) - 1
	order, low := make([]int32, n), make([]int32, n) // order is 0 until a node is visited
	g.component = make([]int32, n)
	var path []step
	var open []int32 // visited nodes that have not been assigned to a component yet
	visited := int32(0)
	visit := func(node int32) {
		visited++
		order[node], low[node], g.component[node] = visited, visited, none
		path, open = append(path, step{node, g.starts[node]}), append(open, node)
	}
	for root := range int32(n) {
		if order[root] == 0 {
			visit(root)
		}
		for len(path) > 0 {
			at := &path[len(path)-1]
			if at.edge < g.starts[at.node+1] {
				to := g.edges[at.edge]
				if order[to] == 0 {
					visit(to) // this edge is examined again after the visit
					continue
				}
				if g.component[to] == none {
					low[at.node] = min(low[at.node], low[to])
				}
				at.edge++
				continue
			}
			for low[at.node] == order[at.node] && g.component[at.node] == none {
				g.component[open[len(open)-1]], open = at.node, open[:len(open)-1]
			}
			path = path[:len(path)-1]
		}
	}
}

// mark finds every arm, hold and queue that is part of a cycle, and flags it with a 1 in the cycleSet.
// The caller later replaces each 1 with a cycle number. If two cycles share a client or an object,
// mark merges their groups so that both cycles get the same number.
func (g *cycleGraph) mark(set *cycleSet, groups unionFind) {
	isCycle := g.componentsOfSeveralClients()
	inCycle := func(from, to int32) bool { return isCycle[g.component[from]] && g.component[from] == g.component[to] }
	markArm := func(arm int32) {
		queue := g.armInfo[arm].queue
		set.ofArm[arm], set.ofQueue[queue] = 1, 1
		groups.join(g.waitInfo[g.arms[arm].wait].client, g.objectNode(queue))
	}
	for arm := range int32(len(g.arms)) {
		if info := g.armInfo[arm]; info.stuck && inCycle(g.waitNode(g.arms[arm].wait), g.blockerNode(arm)) {
			if markArm(arm); info.ahead != none {
				markArm(info.ahead)
			}
		}
	}
	for i := range g.holds {
		if h := &g.holds[i]; g.isKept(h) && inCycle(g.objectNode(h.queue), h.client) {
			set.ofHold[i] = 1
			groups.join(h.client, g.objectNode(h.queue))
		}
	}
}

// componentsOfSeveralClients reports which components contain waiting calls from two or more clients.
func (g *cycleGraph) componentsOfSeveralClients() []bool {
	several := make([]bool, len(g.component))
	// For each component, last records the client of the most recently visited wait. It stores the client's index
	// plus 1, so that 0 means that no wait has been visited.
	last := make([]int32, len(g.component))
	for wait := range int32(len(g.waits)) {
		c, client := g.component[g.waitNode(wait)], g.waitInfo[wait].client+1
		several[c] = several[c] || last[c] != 0 && last[c] != client
		last[c] = client
	}
	return several
}

// A unionFind partitions nodes into disjoint groups. Element i is the parent of node i.
type unionFind []int32

func newUnionFind(n int) unionFind {
	u := make(unionFind, n)
	for i := range u {
		u[i] = int32(i)
	}
	return u
}

// find returns the representative of a node's group.
func (u unionFind) find(node int32) int32 {
	for u[node] != node {
		u[node] = u[u[node]]
		node = u[node]
	}
	return node
}

func (u unionFind) join(a, b int32) { u[u.find(a)] = u.find(b) }
