package figure

import (
	"html/template"
	"slices"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

// Refused draws the cycle of a deadlock that the cluster prevented by rejecting a call, with the source code location
// of each hold and wait. It does not show when the call was rejected. The result is empty if the deadlock has no waits.
func Refused(r *coordv1.RefusedDeadlock, links Links) (template.HTML, error) {
	if len(r.GetWaits()) == 0 {
		return "", nil
	}
	g, waits := refusedCycle(r.GetWaits(), links)
	return render("refused", struct {
		Waits   []cycleWait
		Drawing drawing
	}{waits, g.draw("The cycle that would have deadlocked")})
}

// A cycleWait is the text description of one waiting call in a refused deadlock.
type cycleWait struct {
	Client, Link string
	Holds        []reference
	Wants        reference
	Skipped      string
}

// A reference is an object, and the line of code that uses it.
type reference struct {
	*node
	Site string
}

func newReference(r *coordv1.Ref, links Links) reference {
	return reference{objectNode(r.GetKind(), r.GetName(), links), display.Sanitize(r.GetSite())}
}

// refusedCycle builds the graph and text for a deadlock that the cluster prevented by rejecting a
// call. The graph is a ring of clients and objects. A client with several calls in the cycle appears
// once per call.
func refusedCycle(waits []*coordv1.CycleWait, links Links) (*graph, []cycleWait) {
	g := new(graph)
	var sentences []cycleWait
	add := func(n *node, toNext *edge) {
		toNext.InCycle, toNext.Title = true, toNext.Site
		g.nodes, g.edges = append(g.nodes, n), append(g.edges, toNext)
	}
	for i, w := range waits {
		client := clientNode(w.GetSessionId(), w.GetWho(), display.LooksLikeRedis(w.GetWho()), links)
		s := cycleWait{Client: display.Client(w.GetSessionId(), w.GetWho(), w.GetNote()), Link: client.Link, Wants: newReference(w.GetWants(), links)}
		for _, h := range w.GetHolds() {
			s.Holds = append(s.Holds, newReference(h, links))
		}
		if i == 0 {
			add(client, &edge{Verb: "was refused", Site: s.Wants.Site, Refused: true})
		} else {
			add(client, &edge{Verb: "waited for", Site: s.Wants.Site})
		}
		if w.GetSkipped() > 0 {
			s.Skipped = display.Counted(w.GetSkipped(), "more call")
			add(s.Wants.node, &edge{Verb: "blocked by"})
			add(newNode(omittedShape, s.Skipped, "", s.Skipped, ""), &edge{Verb: "waited for"})
			add(newNode(omittedShape, "other objects", "", "other objects", ""), &edge{Verb: "blocked by"})
		} else {
			add(s.Wants.node, blockingEdge(w.GetWants(), waits[(i+1)%len(waits)]))
		}
		sentences = append(sentences, s)
	}
	for i, e := range g.edges {
		connect(g.nodes[i], g.nodes[(i+1)%len(g.nodes)], e)
	}
	return g, sentences
}

// blockingEdge returns the edge from the wanted object to the next client in the cycle. The edge's label explains why
// the object is unavailable: that client either holds the object or is ahead in the object's queue.
func blockingEdge(wanted *coordv1.Ref, next *coordv1.CycleWait) *edge {
	if wanted.GetName() == "" {
		return &edge{Verb: "blocked by"}
	}
	i := slices.IndexFunc(next.GetHolds(), func(h *coordv1.Ref) bool {
		return h.GetKind() == wanted.GetKind() && h.GetName() == wanted.GetName()
	})
	if i < 0 {
		return &edge{Verb: "goes first to"}
	}
	return &edge{Verb: "held by", Site: display.Sanitize(next.GetHolds()[i].GetSite())}
}
