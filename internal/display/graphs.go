package display

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
)

// maxChain is the maximum number of links reported for a wait chain.
const maxChain = 8

// Graphs holds two graphs that describe which clients are waiting for each other. Either graph may be
// nil or incomplete, for example because the user lacks permission.
type Graphs struct {
	// Waits contains dependencies that are known for certain. A waiting call can declare which objects
	// its caller already holds (the call's lineage), and this graph is built from those declarations.
	Waits *coordv1.GetWaitGraphResponse
	// Contention records what each client holds and what it is waiting for, even if its calls declare
	// no lineage. These dependencies are only inferred: a client might hold an object in one thread
	// and wait in an unrelated thread.
	Contention *coordv1.GetContentionResponse
	// Names formats a list of objects for display. It must be set before calling [Diagnose].
	Names func([]*coordv1.Ref) string
}

// Deadlock reports the deadlock that is blocking an object. It first looks for a cycle that includes
// the object itself. If there is none, it looks for a cycle that blocks the object's holders, directly
// or indirectly. It returns the zero Finding if there is no deadlock.
func (g Graphs) Deadlock(d *coordv1.Description) Finding {
	text := "It is part of a deadlock: clients are waiting for each other in a cycle."
	for queue, i := []object{{d.GetKind(), d.GetName()}}, 0; i < len(queue); i++ {
		for _, e := range g.Contention.GetEdges() {
			switch on := g.objectOf(e); {
			case on == queue[i] && e.GetCycle() != 0:
				return Finding{Severity: Danger, Text: text, Cycle: e.GetCycle()}
			case !e.GetHolds() && !slices.Contains(queue, on) && g.holdOf(d, queue[i], e) != nil:
				queue = append(queue, on)
			}
		}
		text = "A holder is blocked by a deadlock: clients are waiting for each other in a cycle."
	}
	return Finding{}
}

type object struct {
	kind coordv1.Kind
	name string
}

func (o object) is(r *coordv1.Ref) bool { return o == object{r.GetKind(), r.GetName()} }

func (g Graphs) objectOf(e *coordv1.ContentionEdge) object {
	o := g.Contention.GetObjects()[e.GetObject()]
	return object{o.GetKind(), o.GetName()}
}

// holdOf checks whether a waiting client holds the given object. It returns the holder's details if
// so, and nil otherwise. It searches the holders in d before the contention graph, because the graph
// omits objects without waiters.
func (g Graphs) holdOf(d *coordv1.Description, on object, wait *coordv1.ContentionEdge) *coordv1.Party {
	c := g.Contention.GetClients()[wait.GetClient()]
	if on == (object{d.GetKind(), d.GetName()}) {
		for _, p := range d.GetHolders() {
			// Match clients by metadata as well as by session id, because the Python and TypeScript
			// clients open a separate session for each hold.
			if m := p.GetWho().GetMetadata(); p.GetSessionId() == c.GetSessionId() || m["client"] != "" && maps.Equal(m, c.GetWho().GetMetadata()) {
				return p
			}
		}
	}
	for _, e := range g.Contention.GetEdges() {
		if e.GetHolds() && e.GetClient() == wait.GetClient() && g.objectOf(e) == on {
			return &coordv1.Party{SessionId: e.GetSessionId(), Who: c.GetWho(), Note: e.GetNote(), Redis: c.GetRedis(), For: e.GetFor()}
		}
	}
	return nil
}

// chain follows the wait chain from the object described by d. It finds the objects that the holders
// are waiting for, then continues breadth first from those objects. Each object is reported once.
// Declared dependencies take precedence over inferred ones.
func (g Graphs) chain(d *coordv1.Description) (all []Finding) {
	for queue, i := []object{{d.GetKind(), d.GetName()}}, 0; i < len(queue); i++ {
		for _, f := range append(g.declaredLinks(queue[i]), g.likelyLinks(d, queue[i])...) {
			if next := (object{f.WaitsFor.GetKind(), f.WaitsFor.GetName()}); len(all) < maxChain && !slices.Contains(queue, next) {
				all, queue = append(all, f), append(queue, next)
			}
		}
	}
	return all
}

// declaredLinks reports what an object's holders are waiting for, according to the wait graph.
func (g Graphs) declaredLinks(on object) (all []Finding) {
	calls := map[[2]uint64]*coordv1.WaitGraphCall{}
	for _, c := range g.Waits.GetCalls() {
		calls[[2]uint64{c.GetParty().GetSessionId(), c.GetSeq()}] = c
	}
	from := func(e *coordv1.WaitGraphEdge) *coordv1.WaitGraphCall {
		return calls[[2]uint64{e.GetFromSessionId(), e.GetFromSeq()}]
	}
	to := func(e *coordv1.WaitGraphEdge) *coordv1.WaitGraphCall {
		return calls[[2]uint64{e.GetToSessionId(), e.GetToSeq()}]
	}
	blocker := map[*coordv1.WaitGraphCall]*coordv1.WaitGraphEdge{} // each wait's first edge to a hold
	for _, e := range slices.Backward(g.Waits.GetEdges()) {
		if e.GetType() == coordv1.WaitGraphEdgeType_WAIT_GRAPH_EDGE_TYPE_HELD {
			blocker[from(e)] = e
		}
	}
	for _, e := range g.Waits.GetEdges() {
		hold, wait := from(e), to(e)
		if e.GetType() != coordv1.WaitGraphEdgeType_WAIT_GRAPH_EDGE_TYPE_KEPT || !slices.ContainsFunc(hold.GetObjects(), on.is) || len(wait.GetObjects()) == 0 {
			continue
		}
		text := fmt.Sprintf("The holder of %s will not release it until %s acquires %s. That call has waited %s.",
			g.Names(hold.GetObjects()), Party(wait.GetParty()), g.Names(wait.GetObjects()), Duration(wait.GetParty().GetFor().AsDuration()))
		if b := blocker[wait]; b != nil {
			text += " It is blocked by " + Party(to(b).GetParty()) + "."
		}
		all = append(all, Finding{Severity: Warning, Text: text, Holder: hold.GetParty(), WaitsFor: cmp.Or(blocker[wait].GetOn(), wait.GetObjects()[0])})
	}
	return all
}

// likelyLinks reports what an object's holders are waiting for, according to the contention graph.
func (g Graphs) likelyLinks(d *coordv1.Description, on object) (all []Finding) {
	for _, e := range g.Contention.GetEdges() {
		hold, next, waited := g.holdOf(d, on, e), g.objectOf(e), e.GetFor().AsDuration()
		switch {
		case e.GetHolds() || hold == nil || hold.GetDelayed() != nil:
		case waited < time.Second: // short waits are normal
		// A wait that is older than the hold probably belongs to an idle worker or a standby in another thread.
		case waited > hold.GetFor().AsDuration() && next.kind != coordv1.Kind_KIND_LOCK:
		default:
			refs := []*coordv1.Ref{{Kind: on.kind, Name: on.name}, {Kind: next.kind, Name: next.name}}
			text := fmt.Sprintf("The holder of %s, %s, has itself waited %s for %s.",
				g.Names(refs[:1]), Holder(hold.GetSessionId(), hold.GetWho(), "", hold.GetRedis()), Duration(waited), g.Names(refs[1:]))
			all = append(all, Finding{Warning, text, hold, refs[1], e.GetCycle()})
		}
	}
	return all
}
