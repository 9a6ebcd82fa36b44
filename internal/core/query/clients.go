package query

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/lock"
)

// holdersPerSearch is how many holders a scan reads in the time that the search for one lock takes.
const holdersPerSearch = 40

// none stands for a missing index.
const none = -1

// A Process identifies the program behind a session. The zero Process is an unknown one.
type Process struct {
	Host, PID string
	Client    string // tells apart the clients of one process, and containers with equal hosts and pids
}

// A clientGraph is a waitList with the holds of its objects, and the clients of all these calls.
type clientGraph struct {
	*waitList
	v      view
	latest core.Clock // holds and waits that began later are in no cycle

	clients   []graphClient
	holds     []graphHold
	waitInfo  []graphWait   // for each of waits
	armInfo   []graphArm    // for each of arms
	queueInfo []graphObject // for each of queues
	waitArms  []int32       // indexes of arms, grouped by wait

	mayBeKept int // number of such holds; without one, no wait is stuck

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
	permits       int64
	queue         int32
	ahead         int32 // the arm ahead that blocks a stuck arm; none if holds do
	shared, stuck bool
}

type graphHold struct {
	id                  core.ID
	permits             int64
	client, queue, next int32
	mayBeKept           bool
}

type graphObject struct {
	first, end int32 // its range of holds
	shared     bool  // the holds are read locks
	pending    bool  // the queue is in todo
}

// buildClientGraph returns the graph of all waits, with all of them stuck.
func (v view) buildClientGraph(l *waitList, minAge int64, processOf func(metadata string) Process) *clientGraph {
	g := &clientGraph{
		waitList: l, v: v, latest: v.Clock - core.Clock(minAge),
		holds: make([]graphHold, 0, len(l.queues)), waitInfo: make([]graphWait, len(l.waits)),
		armInfo: make([]graphArm, len(l.arms)), queueInfo: make([]graphObject, len(l.queues)), waitArms: make([]int32, len(l.arms)),
	}
	g.addHolds()
	clientOf := g.addClients(processOf)
	firstArm := int32(0)
	for i := range g.waits {
		client, arms := clientOf[g.waits[i].id.Session], int32(len(g.waits[i].arms))
		c := &g.clients[client]
		g.waitInfo[i] = graphWait{client: client, next: c.firstWait, firstArm: firstArm, stuckArms: arms, stuck: true}
		c.firstWait, c.stuckWaits, firstArm = int32(i), c.stuckWaits+1, firstArm+arms
	}
	for queue := range int32(len(g.queues)) {
		for i := g.queues[queue].first; i < g.queues[queue].end; i++ {
			g.armInfo[i] = graphArm{queue: queue, ahead: none, stuck: true}
			g.waitArms[g.waitInfo[g.arms[i].wait].firstArm+g.arms[i].arm] = i
		}
	}
	for i := range g.holds {
		h := &g.holds[i]
		h.client = clientOf[h.id.Session]
		if c := &g.clients[h.client]; c.firstWait != none && g.lasts(h.id) {
			h.mayBeKept, h.next, c.firstHold = true, c.firstHold, int32(i)
			g.mayBeKept++
		}
	}
	return g
}

// lasts reports whether a hold is old enough for a cycle, and lasts until its program releases it.
func (g *clientGraph) lasts(id core.ID) bool {
	h, _ := g.v.SessionTable.Hold(id)
	return h.Since <= g.latest && h.DelayedUntil == 0 && !h.Arms[0].Delegated
}

// addHolds adds the holds of all objects that have waiters.
func (g *clientGraph) addHolds() {
	locks, next := g.v.LockTable, int32(0)
	if len(g.queues)*holdersPerSearch > locks.NumHolders() {
		next = g.scanHolders()
	}
	for queue := next; int(queue) < len(g.queues); queue++ {
		on := g.queues[queue].on
		if on.Kind == core.Lock || on.Kind == core.Semaphore {
			for id, share := range locks.Shares(on) {
				g.addHold(queue, id, share)
			}
			continue
		}
		for id := range g.v.Holders(on) {
			g.addHold(queue, id, lock.Share{N: 1})
		}
	}
}

// scanHolders adds the holds of locks and semaphores, which are the first kinds, in one pass over all
// their holders. It returns the first queue whose holds it has not added.
func (g *clientGraph) scanHolders() (queue int32) {
	for h := range prefetch(g.v.LockTable.AllHolders(), func(h *lock.Holder) string { return h.On.Name }) {
		for ; int(queue) < len(g.queues); queue++ {
			c := g.queues[queue].on.Compare(h.On)
			if c == 0 {
				g.addHold(queue, h.ID, h.Share)
			}
			if c >= 0 {
				break
			}
		}
	}
	if n := len(g.holds); n > 0 && g.holds[n-1].queue == queue {
		queue++
	}
	return queue
}

func (g *clientGraph) addHold(queue int32, id core.ID, share lock.Share) {
	info := &g.queueInfo[queue]
	if info.first == info.end {
		info.first = int32(len(g.holds))
	}
	g.holds = append(g.holds, graphHold{id: id, permits: share.N, queue: queue, next: none})
	info.end, info.shared = int32(len(g.holds)), share.Shared
}

// addClients adds the clients of all waits and holds, and returns their indexes by session. A session with a
// stream is a client of its own, because such a client needs only one. Other sessions are one client if
// their process is known and the same.
func (g *clientGraph) addClients(processOf func(metadata string) Process) map[core.SessionID]int32 {
	ids := make([]core.SessionID, 0, len(g.waits)+len(g.holds))
	for i := range g.holds {
		ids = append(ids, g.holds[i].id.Session)
	}
	slices.Sort(ids) // neighbours are in the same node of the tree
	for i := range g.waits {
		ids = append(ids, g.waits[i].id.Session)
	}
	ids = slices.Compact(ids)
	clientOf, byProcess := make(map[core.SessionID]int32, len(ids)), make(map[Process]int32)
	g.clients = make([]graphClient, 0, len(ids))
	for s := range prefetch(g.v.unarySessions(ids), func(s *leasedSession) string { return s.lease.Metadata }) {
		if p := processOf(s.lease.Metadata); p != (Process{}) {
			client, known := byProcess[p]
			if !known {
				client = g.addClient()
				byProcess[p] = client
			}
			clientOf[s.id] = client
		}
	}
	for _, id := range ids {
		if _, known := clientOf[id]; !known {
			clientOf[id] = g.addClient()
		}
	}
	return clientOf
}

func (g *clientGraph) addClient() int32 {
	g.clients = append(g.clients, graphClient{firstWait: none, firstHold: none})
	return int32(len(g.clients) - 1)
}

func (g *clientGraph) holdsOf(queue int32) []graphHold {
	return g.holds[g.queueInfo[queue].first:g.queueInfo[queue].end]
}

// armsOf returns the indexes of the arms of a wait.
func (g *clientGraph) armsOf(wait int32) []int32 {
	return g.waitArms[g.waitInfo[wait].firstArm:][:len(g.waits[wait].arms)]
}
