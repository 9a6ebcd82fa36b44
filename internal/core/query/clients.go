package query

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/lock"
)

// holdersPerSearch is the relative cost of a lookup. Looking up one lock takes about as long as
// scanning this many holders.
const holdersPerSearch = 40

// none represents a missing index.
const none = -1

// A Process identifies the program that owns a session. The zero value means that the process is
// unknown.
type Process struct {
	Host, PID string
	Client    string // distinguishes clients with the same host and PID, in one process or in different containers
}

// A clientGraph records the clients that are holding or waiting for each contended object. It extends
// a waitList with information about holds and clients.
type clientGraph struct {
	*waitList
	v      view
	latest core.Clock // holds and waits that started after this time are excluded from cycles

	clients   []graphClient
	holds     []graphHold
	waitInfo  []graphWait   // parallel to waits
	armInfo   []graphArm    // parallel to arms
	queueInfo []graphObject // parallel to queues
	waitArms  []int32       // indexes into arms, grouped by wait

	mayBeKept int // number of graphHolds whose mayBeKept flag is set; if 0, no wait is stuck

	todo []int32 // queues whose arms might no longer be stuck
	cut  bool    // the search reached its step limit, so no cycles are reported
}

type graphClient struct {
	firstWait, firstHold int32 // heads of the client's linked lists; only holds with mayBeKept set are linked
	stuckWaits           int32
	// The following fields refer to the object that the review method is currently checking.
	ownPermits int64 // permits that the client holds on the object and is assumed to keep
	ownHolds   int32 // number of the client's holds on the object, whether or not it is assumed to keep them
}

type graphWait struct {
	client, next int32
	firstArm     int32 // index into waitArms
	stuckArms    int32
	stuck        bool
}

type graphArm struct {
	permits       int64
	queue         int32
	ahead         int32 // the earlier arm in the queue that blocks this arm; none if holds block this arm
	shared, stuck bool
}

type graphHold struct {
	id                  core.ID
	permits             int64
	client, queue, next int32
	mayBeKept           bool
}

type graphObject struct {
	first, end int32 // the object's holds are clientGraph.holds[first:end]
	shared     bool  // the holds are read locks
	pending    bool  // the object's queue is in clientGraph.todo
}

// buildClientGraph builds the graph for the waiting calls in l. Every call is initially marked as
// stuck.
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

// lasts reports whether a hold could be part of a deadlock. Recently acquired holds are excluded,
// because they are likely to be released soon. A hold is also excluded if it is delegated or remains
// only because of a lock-delay, since it will be released even if the program is blocked.
func (g *clientGraph) lasts(id core.ID) bool {
	h, _ := g.v.SessionTable.Hold(id)
	return h.Since <= g.latest && h.DelayedUntil == 0 && !h.Arms[0].Delegated
}

// addHolds finds every object that has waiters and adds its holds to the graph.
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

// scanHolders adds the holds on contended locks and semaphores to the graph, in a single pass over the
// lock table. These objects come first in the list of queues, so scanHolders returns the index at
// which the caller should continue with the other kinds.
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

// addClients adds the client that owns each waiting call and each hold in the graph. It returns a map
// from session ID to client index.
//
// A streaming client makes all its calls in one session, so each session with a stream is treated as a
// separate client. In contrast, a client without a stream might use several sessions, so those
// sessions are grouped by process whenever the process is known.
func (g *clientGraph) addClients(processOf func(metadata string) Process) map[core.SessionID]int32 {
	ids := make([]core.SessionID, 0, len(g.waits)+len(g.holds))
	for i := range g.holds {
		ids = append(ids, g.holds[i].id.Session)
	}
	slices.Sort(ids) // improves locality, because adjacent IDs share a B-tree node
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

// armsOf returns the indexes of a wait's arms.
func (g *clientGraph) armsOf(wait int32) []int32 {
	return g.waitArms[g.waitInfo[wait].firstArm:][:len(g.waits[wait].arms)]
}
