package figure

import (
	"html/template"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/humanize"
)

// Sizes in a graph, in pixels.
const (
	nodeHeight   = 44
	nodePadding  = 14 // at each side of the text
	minNodeWidth = 104
	maxTextWidth = 160
	lineHeight   = 16 // of a label
	arrowLength  = 9
)

type shape string

const (
	clientShape  shape = "client"
	objectShape  shape = "object"
	omittedShape shape = "omitted" // stands for clients or objects that are not drawn
)

// A graph is connected, and bipartite: each edge joins a client and an object. The order of its nodes and
// edges decides between layouts that are equally good.
type graph struct {
	nodes []*node
	edges []*edge
}

// A box is a rectangle, given by the middle of its upper side.
type box struct{ x, y, width, height int }

type node struct {
	Shape        shape
	Name, Detail string // the two lines in the box
	Title, Link  string
	InCycle      bool

	box
	edges        []*edge
	above, below []*node // its neighbours, once for each edge
	row, column  int
}

type edge struct {
	Verb, Age, Site string // the label; the site is a second line
	Title           string
	InCycle         bool
	Refused         bool

	from, to       *node
	label          box
	upperX, lowerX int // where it meets its nodes
}

func newNode(s shape, name, detail, title, link string) *node {
	n := &node{
		Shape: s, Name: shorten(name, nameSize, maxTextWidth), Detail: shorten(detail, detailSize, maxTextWidth),
		Title: title, Link: link,
	}
	n.height = nodeHeight
	n.width = max(minNodeWidth, max(textWidth(n.Name, nameSize), textWidth(n.Detail, detailSize))+2*nodePadding)
	n.width += n.width % 2
	return n
}

func clientNode(session uint64, who *coordv1.Who, redis bool, links Links) *node {
	process, name := clientLines(session, who, redis)
	return newNode(clientShape, process, name, humanize.Holder(session, who, "", redis), links.session(session))
}

func objectNode(kind coordv1.Kind, name string, links Links) *node {
	if name == "" {
		return newNode(objectShape, "hidden object", "", "an object that you may not read", "")
	}
	text := humanize.Sanitize(name)
	return newNode(objectShape, text, humanize.Kind(kind), humanize.Kind(kind)+" "+text, links.object(kind, name))
}

// connect adds an edge. The size of its label does not depend on the age, so that the layout stays as time passes.
func connect(from, to *node, e *edge) *edge {
	const widestAge = " 59m59s"
	e.from, e.to = from, to
	e.label = box{width: textWidth(e.Verb, detailSize), height: lineHeight + 2}
	if e.Age != "" {
		e.label.width += textWidth(widestAge, detailSize)
	}
	if e.Site != "" {
		e.Site = shorten(e.Site, detailSize, maxTextWidth)
		e.label.width = max(e.label.width, textWidth(e.Site, detailSize))
		e.label.height += lineHeight
	}
	from.edges, to.edges = append(from.edges, e), append(to.edges, e)
	if e.InCycle {
		from.InCycle, to.InCycle = true, true
	}
	return e
}

func (e *edge) other(n *node) *node {
	if n == e.from {
		return e.to
	}
	return e.from
}

func (e *edge) ends() (upper, lower *node) {
	if e.from.row < e.to.row {
		return e.from, e.to
	}
	return e.to, e.from
}

// A drawing is a graph as the template needs it.
type drawing struct {
	Label   string // for screen readers
	Size    template.HTMLAttr
	Strokes []stroke
	Nodes   []drawnNode
	Labels  []drawnLabel
}

// A stroke has all arrows of one style.
type stroke struct {
	Class        string
	Lines, Heads template.HTMLAttr
}

type drawnNode struct {
	*node
	Position, Outline template.HTMLAttr
}

type drawnLabel struct {
	*edge
	Position template.HTMLAttr
}

func (g *graph) draw(label string) drawing {
	width, height := g.layOut()
	d := drawing{Label: label, Size: attributes(`width="%d" height="%d"`, width, height)}
	for _, n := range g.nodes {
		radius := nodeHeight / 2
		if n.Shape == objectShape {
			radius = 3
		}
		d.Nodes = append(d.Nodes, drawnNode{
			n, attributes(`transform="translate(%d %d)"`, n.x, n.y),
			attributes(`x="%d" width="%d" height="%d" rx="%d"`, -n.width/2, n.width, n.height, radius),
		})
	}
	arrows := []struct {
		class        string
		lines, heads path
	}{{class: "figure-arrows"}, {class: "figure-arrows figure-cycle"}, {class: "figure-arrows figure-cycle figure-refusal"}}
	for _, e := range g.edges {
		style := &arrows[0]
		if e.Refused {
			style = &arrows[2]
		} else if e.InCycle {
			style = &arrows[1]
		}
		e.trace(&style.lines, &style.heads)
		d.Labels = append(d.Labels, drawnLabel{e, attributes(`transform="translate(%d %d)"`, e.label.x, e.label.y+lineHeight-3)})
	}
	for _, a := range arrows {
		if len(a.lines) > 0 {
			d.Strokes = append(d.Strokes, stroke{a.class, a.lines.attribute(), a.heads.attribute()})
		}
	}
	return d
}

// trace adds the arrow of e, which its label interrupts. Each half stays between a row of nodes and a row of
// labels, so it crosses neither.
func (e *edge) trace(lines, heads *path) {
	upper, lower := e.ends()
	top, bottom := upper.y+upper.height, lower.y
	if e.to == lower {
		heads.add('M', e.lowerX, bottom-1)
		heads.add('l', -5, -arrowLength, 10, 0)
		bottom -= arrowLength
	} else {
		heads.add('M', e.upperX, top+1)
		heads.add('l', -5, arrowLength, 10, 0)
		top += arrowLength
	}
	heads.add('z')
	curve := func(x0, y0, x1, y1 int) {
		lines.add('M', x0, y0)
		lines.add('C', x0, (y0+3*y1)/4, x1, (3*y0+y1)/4, x1, y1)
	}
	curve(e.upperX, top, e.label.x, e.label.y)
	curve(e.label.x, e.label.y+e.label.height, e.lowerX, bottom)
}
