package query

import "coordd.dev/internal/core"

// This file and cycles.go look for deadlocks among calls that promise nothing, which the machine
// cannot refuse. The result is a suspicion, because it assumes that a client releases nothing while one
// of its calls is stuck:
//
//   - A hold is kept if its client has a stuck wait, unless the hold is in its lock-delay or delegated.
//   - An arm is stuck if kept holds of other clients leave too little for it, or if a stuck wait is
//     ahead of it. Arms on kinds that cannot deadlock are never stuck.
//   - A client that waits for what it holds itself probably has several threads that take turns. So its
//     own holds never block it, and neither do the waiters ahead, which wait for these holds too. A
//     reader does not wait for its own read lock, and can be stuck behind a writer.
//   - Young holds are not kept, and young waits are not stuck. Busy clients with several threads form
//     cycles all the time, which are over at the next release.
//   - A LockAll is stuck if one of its arms is; any other wait is stuck if all its arms are.
//
// The search begins with all waits stuck, and clears them until the rules hold for the rest.

// maxStuckSteps limits how many arms and holds the search reads, in addition to reading each four times.
const maxStuckSteps = 1 << 20

// findStuck clears the waits that are not stuck.
func (g *clientGraph) findStuck() {
	for i, a := range g.arms { // in a loop of its own, so that the cache misses overlap
		arm := &g.waits[a.wait].arms[a.arm]
		g.armInfo[i].permits, g.armInfo[i].shared = arm.N, arm.Shared
	}
	g.todo = make([]int32, 0, len(g.queues))
	for queue := range int32(len(g.queues)) {
		g.markPending(queue)
	}
	for steps := maxStuckSteps + 4*(len(g.arms)+len(g.holds)); len(g.todo) > 0 && !g.cut; g.cut = steps < 0 {
		queue := g.todo[0]
		g.todo, g.queueInfo[queue].pending = g.todo[1:], false
		steps -= g.review(queue)
	}
}

func (g *clientGraph) markPending(queue int32) {
	if info := &g.queueInfo[queue]; !info.pending {
		info.pending, g.todo = true, append(g.todo, queue)
	}
}

func (g *clientGraph) isKept(h *graphHold) bool {
	return h.mayBeKept && g.clients[h.client].stuckWaits > 0
}

// review clears the arms on an object that are not stuck. It returns how many arms and holds it read.
func (g *clientGraph) review(queue int32) (steps int) {
	q, holds := &g.queues[queue], g.holdsOf(queue)
	var kept, limit int64
	for i := range holds {
		if h := &holds[i]; g.isKept(h) {
			kept += h.permits
			g.clients[h.client].ownPermits += h.permits
		}
		g.clients[holds[i].client].ownHolds++
	}
	if q.on.Kind == core.Semaphore {
		limit = g.v.Traits(q.on).Limit
	}
	ahead := int32(none) // the first arm whose wait is stuck
	for i := q.first; i < q.end; i++ {
		info, wait := &g.armInfo[i], &g.waitInfo[g.arms[i].wait]
		c, conflicts := &g.clients[wait.client], !info.shared || !g.queueInfo[queue].shared
		switch {
		case !info.stuck:
		case !q.on.Kind.CanDeadlock(), g.waits[g.arms[i].wait].began.since > g.latest:
			g.clearArm(i)
		case conflicts && kept-c.ownPermits > max(limit-info.permits, 0):
			info.ahead = none
		case ahead != none && g.arms[ahead].wait != g.arms[i].wait && (!conflicts || c.ownHolds == 0):
			info.ahead = ahead
		default:
			g.clearArm(i)
		}
		if ahead == none && wait.stuck {
			ahead = i
		}
	}
	for i := range holds {
		c := &g.clients[holds[i].client]
		c.ownPermits, c.ownHolds = 0, 0
	}
	return len(holds) + int(q.end-q.first)
}

// clearArm marks an arm as not stuck, and its wait too if that follows. It marks the queues for
// another review in which this may clear more arms.
func (g *clientGraph) clearArm(arm int32) {
	wait := g.arms[arm].wait
	w := &g.waitInfo[wait]
	g.armInfo[arm].stuck = false
	if w.stuckArms--; !w.stuck || g.waits[wait].needsAll && w.stuckArms > 0 {
		return
	}
	w.stuck = false
	if arms := g.armsOf(wait); len(arms) > 1 {
		for _, a := range arms {
			g.markPending(g.armInfo[a].queue)
		}
	}
	c := &g.clients[w.client]
	if c.stuckWaits--; c.stuckWaits == 0 {
		for h := c.firstHold; h != none; h = g.holds[h].next {
			g.markPending(g.holds[h].queue)
		}
	}
}
