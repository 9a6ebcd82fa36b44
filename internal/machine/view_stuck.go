package machine

import (
	"coordd.dev/internal/primitive"
	"coordd.dev/internal/waitqueue"
)

// This file and view_cycles.go look for deadlocks among calls that promise nothing, which deadlock.go
// cannot refuse. The result is a suspicion, because it assumes that a client releases nothing while one
// of its calls is stuck:
//
//   - A hold is kept if its client has a stuck wait, unless the hold is in its lock-delay or delegated.
//   - An arm is stuck if kept holds of other clients leave too little for it, or if a stuck wait is
//     ahead of it. Arms on kinds that cannot deadlock are never stuck.
//   - A client that waits for what it holds itself probably has several threads that take turns. So its
//     own holds never block it, and neither do the waiters ahead, which wait for these holds too. A
//     reader does not wait for its own read lock, and can be stuck behind a writer.
//   - A LockAll is stuck if one of its arms is; any other wait is stuck if all its arms are.
//
// The search begins with all waits stuck, and clears them until the rules hold for the rest.

// maxStuckSteps limits how many arms and holds the search reads, in addition to reading each four times.
const maxStuckSteps = 1 << 20

// none stands for a missing index.
const none = -1

// A Process identifies the program behind a session. The zero Process is an unknown one.
type Process struct {
	Host, PID string
	Client    string // tells apart the clients of one process, and containers with equal hosts and pids
}

// A clientKey is what the sessions of one client have in common.
type clientKey struct {
	Process
	instance uint64
}

// A clientGraph is a waitList with the holds of its objects, and the clients of all these calls.
type clientGraph struct {
	*waitList
	v         View
	processOf func(metadata string) Process
	bySession map[waitqueue.SessionID]int32 // never iterated over
	byKey     map[clientKey]int32           // never iterated over

	clients   []graphClient
	holds     []graphHold
	waitInfo  []graphWait   // for each of waits
	armInfo   []graphArm    // for each of arms
	queueInfo []graphObject // for each of queues
	waitArms  []int32       // indexes of arms, grouped by wait

	todo []int32 // queues whose arms may no longer be stuck
	cut  bool    // the search gave up, so nothing counts as stuck
}

type graphClient struct {
	firstWait, firstHold int32 // of its linked lists; the second has only holds that may be kept
	stuckWaits           int32
	ownPermits           int64 // of its kept holds of the object that review looks at
	ownHolds             int32 // of that object, kept or not
}

type graphWait struct {
	client, next int32
	firstArm     int32 // in waitArms
	stuckArms    int32
	stuck        bool
}

type graphArm struct {
	queue int32
	ahead int32 // the arm ahead that blocks a stuck arm; none if holds do
	stuck bool
}

type graphHold struct {
	id                  waitqueue.ID
	permits             int64
	client, queue, next int32
	mayBeKept           bool
}

type graphObject struct {
	first, end int32 // its range of holds
	shared     bool  // the holds are read locks
	pending    bool  // the queue is in todo
}

// findStuck builds the graph of all waits, and finds those that are stuck.
func (v View) findStuck(processOf func(metadata string) Process) *clientGraph {
	l := v.listWaits()
	g := &clientGraph{
		waitList: l, v: v, processOf: processOf,
		bySession: make(map[waitqueue.SessionID]int32), byKey: make(map[clientKey]int32),
		holds: make([]graphHold, 0, len(l.queues)), waitInfo: make([]graphWait, len(l.waits)),
		armInfo: make([]graphArm, len(l.arms)), queueInfo: make([]graphObject, len(l.queues)),
		waitArms: make([]int32, len(l.arms)), todo: make([]int32, 0, len(l.queues)),
	}
	g.addWaits()
	for i := range l.queues {
		g.addQueue(int32(i))
	}
	for steps := maxStuckSteps + 4*(len(g.arms)+len(g.holds)); len(g.todo) > 0 && !g.cut; g.cut = steps < 0 {
		queue := g.todo[0]
		g.todo, g.queueInfo[queue].pending = g.todo[1:], false
		steps -= g.review(queue)
	}
	return g
}

// clientOf returns the index of the client of a session, and adds the client if it is new.
func (g *clientGraph) clientOf(s waitqueue.SessionID) int32 {
	if i, ok := g.bySession[s]; ok {
		return i
	}
	i := int32(len(g.clients))
	l, _ := g.v.m.sessions.Lease(s)
	if key := (clientKey{g.processOf(l.Metadata), l.Instance}); key.Process != (Process{}) {
		if known, ok := g.byKey[key]; ok {
			g.bySession[s] = known
			return known
		}
		g.byKey[key] = i
	}
	g.bySession[s] = i
	g.clients = append(g.clients, graphClient{firstWait: none, firstHold: none})
	return i
}

func (g *clientGraph) addWaits() {
	firstArm := int32(0)
	for i := range g.waits {
		client, arms := g.clientOf(g.waits[i].id.Session), int32(len(g.waits[i].arms))
		c := &g.clients[client]
		g.waitInfo[i] = graphWait{client: client, next: c.firstWait, firstArm: firstArm, stuckArms: arms, stuck: true}
		c.firstWait = int32(i)
		c.stuckWaits++
		firstArm += arms
	}
}

// addQueue adds the arms and the holds of an object.
func (g *clientGraph) addQueue(queue int32) {
	q, info := &g.queues[queue], &g.queueInfo[queue]
	for i := q.first; i < q.end; i++ {
		a := g.arms[i]
		g.armInfo[i] = graphArm{queue: queue, ahead: none, stuck: true}
		g.waitArms[g.waitInfo[a.wait].firstArm+a.arm] = i
	}
	info.first = int32(len(g.holds))
	if q.on.Kind == primitive.Lock || q.on.Kind == primitive.Semaphore {
		for id, share := range g.v.m.locks.Shares(q.on) {
			info.shared = share.Shared
			g.addHold(id, queue, share.N)
		}
	} else {
		for id := range g.v.m.objects(q.on.Kind).Holders(q.on) {
			g.addHold(id, queue, 1)
		}
	}
	info.end = int32(len(g.holds))
	g.markPending(queue)
}

func (g *clientGraph) addHold(id waitqueue.ID, queue int32, permits int64) {
	h := graphHold{id: id, permits: permits, client: g.clientOf(id.Session), queue: queue, next: none}
	if c := &g.clients[h.client]; c.firstWait != none {
		if hold, _ := g.v.m.sessions.Hold(id); hold.DelayedUntil == 0 && !hold.Arms[0].Delegated {
			h.mayBeKept, h.next, c.firstHold = true, c.firstHold, int32(len(g.holds))
		}
	}
	g.holds = append(g.holds, h)
}

func (g *clientGraph) markPending(queue int32) {
	if info := &g.queueInfo[queue]; !info.pending {
		info.pending, g.todo = true, append(g.todo, queue)
	}
}

func (g *clientGraph) holdsOf(queue int32) []graphHold {
	return g.holds[g.queueInfo[queue].first:g.queueInfo[queue].end]
}

// armsOf returns the indexes of the arms of a wait.
func (g *clientGraph) armsOf(wait int32) []int32 {
	return g.waitArms[g.waitInfo[wait].firstArm:][:len(g.waits[wait].arms)]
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
	if q.on.Kind == primitive.Semaphore {
		limit = g.v.Traits(q.on).Limit
	}
	ahead := int32(none) // the first arm whose wait is stuck
	for i := q.first; i < q.end; i++ {
		a, info, wait := g.arm(g.arms[i]), &g.armInfo[i], &g.waitInfo[g.arms[i].wait]
		c, conflicts := &g.clients[wait.client], !a.Shared || !g.queueInfo[queue].shared
		switch {
		case !info.stuck:
		case !kindCanDeadlock(q.on.Kind):
			g.clearArm(i)
		case conflicts && kept-c.ownPermits > max(limit-a.N, 0):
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
