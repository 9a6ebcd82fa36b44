package figure

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"html/template"
	"slices"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

// Contention draws who waits for whom. It returns one figure for each connected component of the graph, along with a
// text description of the same facts. Components with a cycle come first and have the class "deadlock". The result is
// empty if the response has no objects. It omits refused deadlocks, and does not indicate whether the response is
// complete.
func Contention(r *coordv1.GetContentionResponse, links Links) (template.HTML, error) {
	parts := contentionParts(r, links)
	if len(parts) == 0 {
		return "", nil
	}
	for _, p := range parts {
		p.Drawing = p.draw("Who waits for " + p.Subject())
	}
	return render("contention", parts)
}

// A part is a connected component of the graph.
type part struct {
	graph
	Objects []*contended
	Drawing drawing
}

// A contended value holds an object's node, its edges, and its text description.
type contended struct {
	*node
	Calls                    []call
	MoreHolders, MoreWaiters string

	source *coordv1.ContendedObject
	drawn  []*edge
}

// A call is the text description of one hold or one waiting call.
type call struct {
	Client, Link, Text string
}

// ID returns a stable HTML id, so that console.js can match the figure when other figures appear or disappear.
func (p *part) ID() string {
	h := fnv.New64a()
	fmt.Fprint(h, int32(p.Objects[0].source.GetKind()), " ", p.Objects[0].source.GetName())
	return fmt.Sprintf("part-%x", h.Sum64())
}

// Deadlock reports whether the part has a cycle.
func (p *part) Deadlock() bool { return p.Objects[0].InCycle }

// Subject names the objects of the part, or those in its cycles if it has any.
func (p *part) Subject() string {
	const maxWidth = 300
	first := shorten(p.Objects[0].Title, nameSize, maxWidth)
	n := slices.IndexFunc(p.Objects, func(o *contended) bool { return o.InCycle != p.Deadlock() })
	if n < 0 {
		n = len(p.Objects)
	}
	switch n {
	case 1:
		return first
	case 2:
		return first + " and " + shorten(p.Objects[1].Title, nameSize, maxWidth)
	default:
		return first + " and " + display.Counted(int64(n-1), "other object")
	}
}

// contentionParts builds the graph and splits it into connected components. It sorts everything by name to keep the
// layout stable, because the order in the response depends on how long calls have held or waited.
func contentionParts(r *coordv1.GetContentionResponse, links Links) []*part {
	objects := contendedObjects(r, links)
	slices.SortStableFunc(objects, func(a, b *contended) int {
		return cmp.Or(trueFirst(a.InCycle, b.InCycle),
			cmp.Compare(a.source.GetName(), b.source.GetName()), cmp.Compare(a.source.GetKind(), b.source.GetKind()))
	})
	var parts []*part
	partOf := map[*node]*part{}
	for _, o := range objects {
		if partOf[o.node] == nil {
			p := &part{graph: graph{nodes: []*node{o.node}}}
			parts, partOf[o.node] = append(parts, p), p
			for i := 0; i < len(p.nodes); i++ {
				for _, e := range p.nodes[i].edges {
					if next := e.other(p.nodes[i]); partOf[next] == nil {
						p.nodes, partOf[next] = append(p.nodes, next), p
					}
				}
			}
		}
		p := partOf[o.node]
		p.Objects, p.edges = append(p.Objects, o), append(p.edges, o.drawn...)
	}
	slices.SortStableFunc(parts, func(a, b *part) int {
		return cmp.Or(trueFirst(a.Deadlock(), b.Deadlock()), trueFirst(len(a.Objects) > 1, len(b.Objects) > 1))
	})
	return parts
}

func trueFirst(a, b bool) int {
	switch {
	case a == b:
		return 0
	case a:
		return -1
	default:
		return 1
	}
}

func contendedObjects(r *coordv1.GetContentionResponse, links Links) []*contended {
	clients := make([]*node, len(r.GetClients()))
	for i, c := range r.GetClients() {
		clients[i] = clientNode(c.GetSessionId(), c.GetWho(), c.GetRedis(), links)
	}
	objects := make([]*contended, len(r.GetObjects()))
	for i, o := range r.GetObjects() {
		objects[i] = &contended{node: objectNode(o.GetKind(), o.GetName(), links), source: o}
	}
	edges := slices.DeleteFunc(slices.Clone(r.GetEdges()), func(e *coordv1.ContentionEdge) bool {
		return e == nil || e.GetClient() < 0 || int(e.GetClient()) >= len(clients) || e.GetObject() < 0 || int(e.GetObject()) >= len(objects)
	})
	slices.SortStableFunc(edges, func(a, b *coordv1.ContentionEdge) int {
		if a.GetObject() != b.GetObject() {
			return cmp.Or(cmp.Compare(objects[a.GetObject()].Title, objects[b.GetObject()].Title), cmp.Compare(a.GetObject(), b.GetObject()))
		}
		return cmp.Or(trueFirst(a.GetHolds(), b.GetHolds()),
			cmp.Compare(clients[a.GetClient()].Title, clients[b.GetClient()].Title), cmp.Compare(a.GetSessionId(), b.GetSessionId()))
	})
	for _, e := range edges {
		objects[e.GetObject()].addCall(e, clients[e.GetClient()], links)
	}
	for _, o := range objects {
		o.addOmitted()
	}
	return objects
}

func (o *contended) addCall(e *coordv1.ContentionEdge, client *node, links Links) {
	drawn := &edge{Age: duration(e.GetFor().AsDuration()), Title: display.Sanitize(e.GetNote()), InCycle: e.GetCycle() > 0}
	c := call{Client: client.Title, Link: cmp.Or(links.session(e.GetSessionId()), client.Link)}
	if e.GetHolds() {
		drawn.Verb, c.Text = "held by", "has held it for "+drawn.Age
		connect(o.node, client, drawn)
	} else {
		drawn.Verb, c.Text = "waits for", "has waited for "+drawn.Age
		connect(client, o.node, drawn)
	}
	if drawn.InCycle {
		c.Text += ", as part of the deadlock"
	}
	c.Text += "."
	if drawn.Title != "" {
		c.Text += " Its note is “" + drawn.Title + "”."
	}
	o.Calls, o.drawn = append(o.Calls, c), append(o.drawn, drawn)
}

// addOmitted adds a placeholder node for the holds that have no edge in the response, and another for the waiting calls
// that have none.
func (o *contended) addOmitted() {
	holds, waits := o.source.GetHolders(), o.source.GetWaiting()
	for _, e := range o.drawn {
		if e.from == o.node {
			holds--
		} else {
			waits--
		}
	}
	omitted := func(n, all int64, noun string) *node {
		name, title := "and "+display.Count(n)+" more", display.Counted(n, "more "+noun)
		if n == all {
			name, title = display.Counted(n, noun), display.Counted(n, noun)
		}
		more := newNode(omittedShape, name, "", title, o.Link)
		more.width = 140 // The width is fixed, so that a changing count does not move other nodes.
		return more
	}
	if holds > 0 {
		more := omitted(holds, o.source.GetHolders(), "hold")
		o.MoreHolders, o.drawn = more.Title, append(o.drawn, connect(o.node, more, &edge{Verb: "held by"}))
	}
	if waits > 0 {
		more := omitted(waits, o.source.GetWaiting(), "waiting call")
		o.MoreWaiters, o.drawn = more.Title, append(o.drawn, connect(more, o.node, &edge{Verb: "wait for"}))
	}
}
