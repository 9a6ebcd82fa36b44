package query

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/waitqueue"
)

// Limits of a Contention, so that people can read its drawing and its message stays below 3 MiB.
const (
	maxContended  = 30 // objects
	maxSideEdges  = 6  // holders of an object, and waiters for it
	maxPlainEdges = 3  // of these, the ones that are in no cycle and continue no chain
)

// Contention is a graph of clients and of the objects for which they wait.
type Contention struct {
	Clients []ContendingClient
	Objects []ContendedObject // those in cycles first, then by longest wait, with idle channels last
	Edges   []ContentionEdge  // by object; first its holders, then its waiters

	Contended int64 // objects with waiters, also those that are left out
	Cycles    int64 // also those that are left out
	Cut       bool  // the search for cycles gave up

	WorkerWaits int64 // waits of workers of shards, which all other fields leave out
}

// A ContendingClient is a client in a Contention.
type ContendingClient struct {
	Session  core.SessionID // one of its sessions
	Metadata string
	Key      bool // the session is a key session
}

// A ContendedObject is an object in a Contention.
type ContendedObject struct {
	On               core.Object
	Holders, Waiting int64
	LongestWait      int64 // nanoseconds
}

// A ContentionEdge says that a client holds an object, or waits for it.
type ContentionEdge struct {
	Client, Object int32 // indexes
	Holds          bool
	Cycle          int32 // from 1 on; 0 if the edge is in none

	// These describe the oldest such call of the client.
	Session core.SessionID
	Note    string
	Age     int64 // nanoseconds
}

// FindContention returns who waits for the objects of a scope, and who holds them. It looks for cycles among
// all waits and holds that are at least minAge nanoseconds old, and reports the part of each that is in the
// scope. processOf interprets the metadata of a session without a stream; such sessions are one client if
// their process is known and the same.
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

// A contentionBuilder chooses the part of a clientGraph that a Contention shows.
type contentionBuilder struct {
	*clientGraph
	cycles  cycleSet
	out     Contention
	indexes map[int32]int32 // from clients to out.Clients; never iterated over

	holdsShown, waitsShown []bool // for each client: it holds a shown object, or waits for one
}

// chooseObjects returns the queues to show: those of each cycle together, and then the first others.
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

// A candidate is a call that may become an edge.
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

// addEdges adds an edge for each chosen client among the holders or the waiters of the next object. call
// returns these calls by their indexes.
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

// chooseClients returns the clients in cycles, then those that continue a chain, then the first others.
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

// showClient returns the index of a client in the result. If it is new, it is described by the session.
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
