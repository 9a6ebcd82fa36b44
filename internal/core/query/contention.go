package query

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/waitqueue"
)

// These limits keep the contention graph readable and its encoded size below 3 MiB.
const (
	maxContended  = 30 // objects displayed
	maxSideEdges  = 6  // holders displayed per object; the same limit applies to waiters
	maxPlainEdges = 3  // how many of those holders or waiters may be outside any cycle or chain of waits
)

// Contention is a graph that shows which clients hold contended objects and which clients are waiting
// for them.
type Contention struct {
	Clients []ContendingClient
	Objects []ContendedObject // objects in cycles first, then by longest wait, with idle channels last
	Edges   []ContentionEdge  // grouped by object, with holders before waiters

	Contended int64 // number of objects with waiters, including those not shown
	Cycles    int64 // number of cycles, including those not shown
	Cut       bool  // the cycle search reached its step limit

	WorkerWaits int64 // number of waits by shard workers, which all other fields exclude
}

// A ContendingClient is a client node in the contention graph.
type ContendingClient struct {
	Session  core.SessionID // one of its sessions
	Metadata string
	Key      bool // the session is a key session
}

// A ContendedObject is an object node in the contention graph.
type ContendedObject struct {
	On               core.Object
	Holders, Waiting int64
	LongestWait      int64 // nanoseconds
}

// A ContentionEdge connects a client to an object that it holds or is waiting for.
type ContentionEdge struct {
	Client, Object int32 // indexes into Clients and Objects
	Holds          bool
	Cycle          int32 // cycle number, starting at 1; 0 if the edge is not in a cycle

	// If the edge represents several calls, these fields describe the oldest one.
	Session core.SessionID
	Note    string
	Age     int64 // nanoseconds
}

// FindContention returns the contended objects in scope, along with their holders and waiters.
//
// It also searches for cycles, ignoring waiting calls and holds that are less than minAge nanoseconds
// old. The search examines the whole cluster, but the result includes only objects in scope.
//
// Sessions without a stream are treated as one client if they belong to the same process. The
// processOf function identifies the process from a session's metadata.
func FindContention(state machine.View, scope *Scope, minAge int64, processOf func(metadata string) Process) Contention {
	v := view{machine.TablesOf(state)}
	waits, ofWorkers := v.listWaits().withoutWorkers(scope)
	queues := waits.matching(scope.Has)
	if len(queues) == 0 {
		return Contention{WorkerWaits: ofWorkers}
	}
	g := v.buildClientGraph(waits, minAge, processOf)
	b := contentionBuilder{clientGraph: g, cycles: g.findCycles(queues), indexes: make(map[int32]int32)}
	b.out = Contention{Contended: int64(len(queues)), Cycles: int64(b.cycles.count), Cut: g.cut, WorkerWaits: ofWorkers}
	shown := b.chooseObjects(queues)
	b.findChains(shown)
	for _, queue := range shown {
		b.addObject(queue)
	}
	return b.out
}

// A contentionBuilder builds a Contention by selecting the most relevant parts of a clientGraph.
type contentionBuilder struct {
	*clientGraph
	cycles  cycleSet
	out     Contention
	indexes map[int32]int32 // maps an index in clients to an index in out.Clients; never iterated over

	holdsShown, waitsShown []bool // whether each client holds, or waits for, an object in the result
}

// chooseObjects returns up to maxContended queues to display. Queues that are part of a cycle come
// first, grouped by cycle. The rest are sorted by how long their oldest call has been waiting, longest
// first.
func (b *contentionBuilder) chooseObjects(queues []int32) []int32 {
	var byCycle [maxContended + 1][]int32
	for _, queue := range queues {
		if cycle := b.cycles.ofQueue[queue]; cycle <= maxContended {
			byCycle[cycle] = append(byCycle[cycle], queue)
		}
	}
	var shown []int32
	for _, ofCycle := range byCycle[1:] {
		shown = append(shown, b.longestWaits(ofCycle, maxContended)...)
	}
	shown = append(shown, b.longestWaits(byCycle[0], maxContended)...)
	return shown[:min(len(shown), maxContended)]
}

func (b *contentionBuilder) findChains(shown []int32) {
	b.holdsShown, b.waitsShown = make([]bool, len(b.clients)), make([]bool, len(b.clients))
	for _, queue := range shown {
		for _, h := range b.holdsOf(queue) {
			b.holdsShown[h.client] = true
		}
		for _, a := range b.arms[b.queues[queue].first:b.queues[queue].end] {
			b.waitsShown[b.waitInfo[a.wait].client] = true
		}
	}
}

// A candidate is a call that is being considered for display as an edge.
type candidate struct {
	id            core.ID
	client, cycle int32
}

func (b *contentionBuilder) addObject(queue int32) {
	q, holds := &b.queues[queue], b.queueInfo[queue]
	b.addEdges(holds.first, holds.end, true, func(i int32) candidate {
		return candidate{b.holds[i].id, b.holds[i].client, b.cycles.ofHold[i]}
	})
	b.addEdges(q.first, q.end, false, func(i int32) candidate {
		wait := b.arms[i].wait
		return candidate{b.waits[wait].id, b.waitInfo[wait].client, b.cycles.ofArm[i]}
	})
	b.out.Objects = append(b.out.Objects, ContendedObject{
		On: q.on, Holders: int64(holds.end - holds.first), Waiting: int64(q.end - q.first), LongestWait: b.longestWait(queue, b.v.Clock),
	})
}

// addEdges adds an edge between an object and each client that is displayed for it. These clients are the
// object's holders if the holds argument is true, and its waiters otherwise. call(i) returns the holder or
// waiter at index i. The caller must append the object to the result afterwards, because the edges already
// refer to the object's future index.
func (b *contentionBuilder) addEdges(first, end int32, holds bool, call func(int32) candidate) {
	chosen := b.chooseClients(first, end, holds, call)
	edges := make([]ContentionEdge, len(chosen))
	for i := first; i < end; i++ {
		c := call(i)
		k := slices.Index(chosen, c.client)
		if k < 0 {
			continue
		}
		e := &edges[k]
		e.Cycle = max(e.Cycle, c.cycle)
		if since, options := b.describeCall(c.id, holds); e.Session == 0 || int64(b.v.Clock-since) > e.Age {
			e.Session, e.Note, e.Age = c.id.Session, options.Get().Note, int64(b.v.Clock-since)
		}
	}
	for k, e := range edges {
		e.Client, e.Object, e.Holds = b.showClient(chosen[k], e.Session), int32(len(b.out.Objects)), holds
		b.out.Edges = append(b.out.Edges, e)
	}
}

// chooseClients selects the clients to display for an object. It first picks clients that are in a
// cycle. Next, it picks clients that hold one displayed object and wait for another. If there is still
// room, it adds up to maxPlainEdges other clients.
func (b *contentionBuilder) chooseClients(first, end int32, holds bool, call func(int32) candidate) (chosen []int32) {
	choose := func(limit int, wanted func(candidate) bool) {
		for i := first; i < end && len(chosen) < limit; i++ {
			if c := call(i); wanted(c) && !slices.Contains(chosen, c.client) {
				chosen = append(chosen, c.client)
			}
		}
	}
	choose(maxSideEdges, func(c candidate) bool { return c.cycle != 0 })
	choose(maxSideEdges, func(c candidate) bool { return holds && b.waitsShown[c.client] || !holds && b.holdsShown[c.client] })
	choose(min(len(chosen)+maxPlainEdges, maxSideEdges), func(candidate) bool { return true })
	return chosen
}

func (b *contentionBuilder) describeCall(id core.ID, holds bool) (since core.Clock, options *waitqueue.Options) {
	if holds {
		h, _ := b.v.SessionTable.Hold(id)
		return h.Since, h.Options
	}
	w, _ := b.v.WaitQueues.Get(id)
	return w.Since, w.Options
}

// showClient returns a client's index in the result. If the client is not in the result yet,
// showClient adds it using the metadata from session s.
func (b *contentionBuilder) showClient(client int32, s core.SessionID) int32 {
	i, ok := b.indexes[client]
	if !ok {
		l, _ := b.v.SessionTable.Lease(s)
		i = int32(len(b.out.Clients))
		b.indexes[client] = i
		b.out.Clients = append(b.out.Clients, ContendingClient{s, l.Metadata, l.Key != nil})
	}
	return i
}
