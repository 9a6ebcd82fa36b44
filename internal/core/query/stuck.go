package query

import "coordd.dev/internal/core"

// This file and cycles.go search for suspected deadlocks. The state machine can reject a deadlocking
// call only if callers promise to keep their holds (rule G1). This search needs no such promise.
// Instead, it assumes that a client releases nothing while one of its calls is stuck. This assumption
// can produce false positives. The search uses the following rules:
//
//   - If one of a client's calls is stuck, the client is assumed to keep its holds. The exceptions are
//     delegated holds and holds that remain only because of a lock-delay.
//   - An arm is stuck if it is blocked by holds that other clients are assumed to keep. It is also
//     stuck if it is queued behind a stuck call. This rule applies only to object kinds that can
//     deadlock.
//   - If a client is waiting for an object that it already holds, it probably has several threads that
//     take turns using the object. The search therefore ignores the client's own hold and any waiters
//     that this hold blocks. Read locks are an exception, because readers do not take turns: if a
//     client requests a second read lock, the request can get stuck behind a waiting writer.
//   - Busy multithreaded clients constantly form short-lived cycles that disappear at the next
//     release. To avoid reporting these, the search ignores holds and waiting calls that are younger
//     than a minimum age.
//   - A LockAll is stuck if any of its arms is stuck. Any other call is stuck only if all its arms are
//     stuck.
//
// The search starts by marking every waiting call as stuck. It then repeatedly unmarks calls that do
// not satisfy these rules, until nothing changes.

// maxStuckSteps is the search's base budget in steps, where a step is one visit to an arm or hold. The
// search gets four additional steps for each arm and hold in the graph.
const maxStuckSteps = 1 << 20

// findStuck determines which waiting calls are stuck, and clears the stuck flag on all others.
func (g *clientGraph) findStuck() {
	// Copy these fields in a separate tight loop, so that the CPU can overlap the cache misses.
	for i, a := range g.arms {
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

// review rechecks the arms in one queue and unmarks any that are not stuck. It returns the number of
// arms and holds that it visited.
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

// clearArm marks an arm as not stuck. If this allows the arm's call to complete, clearArm also marks
// the call as not stuck. It then schedules the affected queues to be rechecked, because other arms
// might now be unblocked.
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
