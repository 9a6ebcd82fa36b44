package top

import (
	"fmt"
	"slices"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

// A graph renders the contention graph, which shows who is waiting for whom, onto a page.
type graph struct {
	*page
	clients   []*coordv1.ContendingClient
	contended []*coordv1.ContendedObject
	edges     []*coordv1.ContentionEdge
	followed  map[int32]bool // objects already visited in the current chain
}

// maxChainDepth is the maximum number of objects in a displayed wait chain. Truncating a chain hides nothing,
// because each contended object also starts its own chain.
const maxChainDepth = 4

// waits renders the Waits view: the cycles, one wait chain per object, and the deadlocks that the cluster prevented.
func (p *page) waits(s *snapshot) {
	c := s.contention
	g := &graph{page: p, clients: c.GetClients(), contended: c.GetObjects()}
	g.edges = slices.DeleteFunc(slices.Clone(c.GetEdges()), func(e *coordv1.ContentionEdge) bool {
		return e.GetClient() < 0 || int(e.GetClient()) >= len(g.clients) || e.GetObject() < 0 || int(e.GetObject()) >= len(g.contended)
	})
	st := stylePlain
	if c.GetCycles() > 0 {
		st = styleDanger
	}
	p.print(st, joinWords(listTitle(s.query, "contended object", len(g.contended), c.GetContended()),
		display.Counted(c.GetCycles(), "cycle"), display.Counted(int64(len(c.GetRefused())), "prevented deadlock")))
	if c.GetCut() {
		p.print(styleWarning, "There are too many waiting calls to check, so some cycles may not be shown.")
	}
	if text := display.WorkerWaits(c); text != "" {
		p.print(stylePlain, text)
	}
	p.fixed = len(p.rows)
	g.cycles()
	for i := range g.contended {
		g.chain(int32(i))
	}
	for i, r := range c.GetRefused() {
		p.refusedDeadlock(i, r)
	}
}

// edgesOf returns an object's hold edges if holds is true, and its wait edges otherwise.
func (g *graph) edgesOf(object int32, holds bool) []*coordv1.ContentionEdge {
	return slices.DeleteFunc(slices.Clone(g.edges), func(e *coordv1.ContentionEdge) bool { return e.GetObject() != object || e.GetHolds() != holds })
}

func (g *graph) clientOf(e *coordv1.ContentionEdge) string {
	c := g.clients[e.GetClient()]
	return display.Holder(e.GetSessionId(), c.GetWho(), e.GetNote(), c.GetRedis())
}

func (g *graph) objectOf(e *coordv1.ContentionEdge) string {
	o := g.contended[e.GetObject()]
	return objectName(o.GetKind(), o.GetName())
}

// edgeItem adds a selectable row whose subject is the edge's object and session. An edge can appear in several
// sections, so the row's id includes the section name to make it unique.
func (g *graph) edgeItem(section string, e *coordv1.ContentionEdge, text string) {
	o, st := g.contended[e.GetObject()], stylePlain
	if e.GetCycle() > 0 {
		st = styleDanger
	}
	g.item(st, &subject{
		id: fmt.Sprint(section, g.objectOf(e), e.GetSessionId(), e.GetHolds()), opens: viewObject,
		kind: o.GetKind(), name: o.GetName(), session: e.GetSessionId(), client: g.clientOf(e),
	}, text)
}

func cycleMark(e *coordv1.ContentionEdge) string {
	return when(e.GetCycle() > 0, fmt.Sprintf(" [CYCLE %d]", e.GetCycle()))
}

func (g *graph) cycles() {
	waits := slices.DeleteFunc(slices.Clone(g.edges), func(e *coordv1.ContentionEdge) bool { return e.GetHolds() || e.GetCycle() == 0 })
	slices.SortStableFunc(waits, func(a, b *coordv1.ContentionEdge) int { return int(a.GetCycle() - b.GetCycle()) })
	for i, e := range waits {
		if i == 0 || waits[i-1].GetCycle() != e.GetCycle() {
			g.print(stylePlain, "")
			g.print(styleDanger, fmt.Sprintf("CYCLE %d: a deadlock, unless a call times out or a hold is released", e.GetCycle()))
		}
		var holders []string
		for _, h := range g.edgesOf(e.GetObject(), true) {
			if h.GetCycle() == e.GetCycle() {
				holders = append(holders, g.clientOf(h))
			}
		}
		g.edgeItem("cycle ", e, fmt.Sprintf("  %s has waited %s for %s%s", g.clientOf(e), duration(e.GetFor()), g.objectOf(e),
			when(len(holders) > 0, ", held by "+strings.Join(holders, " and "))))
	}
}

// chain shows an object's waiters and holders and, recursively, what the holders are waiting for.
func (g *graph) chain(object int32) {
	o := g.contended[object]
	name := objectName(o.GetKind(), o.GetName())
	g.print(stylePlain, "")
	g.item(styleHeading, &subject{id: name, opens: viewObject, kind: o.GetKind(), name: o.GetName()},
		fmt.Sprintf("%s: %s waiting, the longest for %s", name, count(o.GetWaiting()), duration(o.GetLongestWait())))
	for _, e := range g.edgesOf(object, false) {
		g.edgeItem(name, e, fmt.Sprintf("  wanted by %s for %s%s", g.clientOf(e), duration(e.GetFor()), cycleMark(e)))
	}
	g.followed = map[int32]bool{}
	g.follow(name, object, 0)
}

func (g *graph) follow(section string, object int32, depth int) {
	g.followed[object] = true
	indent := strings.Repeat("    ", depth) + "  "
	for _, hold := range g.edgesOf(object, true) {
		g.edgeItem(section, hold, fmt.Sprintf("%sheld by %s for %s%s", indent, g.clientOf(hold), duration(hold.GetFor()), cycleMark(hold)))
		for _, wait := range g.edges {
			if wait.GetHolds() || wait.GetClient() != hold.GetClient() {
				continue
			}
			g.edgeItem(section+g.objectOf(hold), wait, fmt.Sprintf("%s  which has waited %s for %s%s", indent, duration(wait.GetFor()), g.objectOf(wait), cycleMark(wait)))
			if !g.followed[wait.GetObject()] && depth+1 < maxChainDepth {
				g.follow(section, wait.GetObject(), depth+1)
			}
		}
	}
}

func (p *page) refusedDeadlock(n int, r *coordv1.RefusedDeadlock) {
	p.print(stylePlain, "")
	p.print(styleWarning, "DEADLOCK PREVENTED "+duration(r.GetAgo())+" ago: the first of these calls was rejected")
	for i, w := range r.GetWaits() {
		var holds []string
		for _, h := range w.GetHolds() {
			holds = append(holds, objectName(h.GetKind(), h.GetName()))
		}
		wants := w.GetWants()
		text := fmt.Sprintf("  %s %swanted %s", display.Client(w.GetSessionId(), w.GetWho(), w.GetNote()),
			when(len(holds) > 0, "held "+joinWords(holds...)+" and "), objectName(wants.GetKind(), wants.GetName()))
		p.item(stylePlain, &subject{id: fmt.Sprint("refused ", n, i), opens: viewObject, kind: wants.GetKind(), name: wants.GetName()},
			text+when(wants.GetSite() != "", " at "+wants.GetSite()))
		if w.GetSkipped() > 0 {
			p.print(stylePlain, "  ("+display.Counted(w.GetSkipped(), "more call")+")")
		}
	}
}
