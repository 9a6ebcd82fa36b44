package figure

import (
	"html/template"
	"math"
	"slices"
	"strings"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

// Sizes in a graph, in pixels.
const (
	nodeHeight   = 44
	nodePadding  = 14 // at each side of the text
	minNodeWidth = 104
	maxTextWidth = 190
	lineHeight   = 16 // height of one line of an edge's label
	arrowLength  = 10
)

type shape string

const (
	clientShape  shape = "client"
	objectShape  shape = "object"
	omittedShape shape = "omitted" // stands for clients or objects that are not drawn
)

// A graph is a connected, bipartite graph: each edge joins a client and an object. The order of its nodes and edges
// breaks ties between equally good layouts.
type graph struct {
	nodes []*node
	edges []*edge
}

// A box is a rectangle. x and y are the coordinates of the middle of its top side.
type box struct{ x, y, width, height int }

type node struct {
	Name, Detail   string // the two lines in the box
	Title, Link    string
	InCycle        bool
	Group, Outline template.HTMLAttr // set by draw

	box
	shape        shape
	edges        []*edge
	above, below []*node // neighbours in the adjacent rows, with one entry per edge
	row, column  int
}

type edge struct {
	Verb, Age, Site string // the label's text; Site, a source code location, is shown on a second line
	Title           string
	InCycle         bool
	Refused         bool
	Position        template.HTMLAttr // the label's position; set by draw

	from, to       *node
	label          box
	labelRowEnd    int // y coordinate of the bottom of the tallest label in this label's row
	upperX, lowerX int // x coordinates at which the edge meets its upper and lower nodes
}

func newNode(s shape, name, detail, title, link string) *node {
	n := &node{
		shape: s, Name: shorten(name, nameSize, maxTextWidth), Detail: shorten(detail, detailSize, maxTextWidth),
		Title: title, Link: link,
	}
	n.height = nodeHeight
	n.width = max(minNodeWidth, max(textWidth(n.Name, nameSize), textWidth(n.Detail, detailSize))+2*nodePadding)
	n.width += n.width % 2
	return n
}

func clientNode(session uint64, who *coordv1.Who, redis bool, links Links) *node {
	process, name := clientLines(session, who, redis)
	return newNode(clientShape, process, name, display.Holder(session, who, "", redis), links.session(session))
}

func objectNode(kind coordv1.Kind, name string, links Links) *node {
	if name == "" {
		return newNode(objectShape, "hidden object", "", "an object that you do not have permission to read", "")
	}
	text := display.Sanitize(name)
	return newNode(objectShape, text, display.Kind(kind), display.Kind(kind)+" "+text, links.object(kind, name))
}

// connect adds the edge e between two nodes. The size of its label does not depend on e.Age, so that the layout stays
// the same as time passes.
func connect(from, to *node, e *edge) *edge {
	const widestAge = " · 59m59s"
	e.from, e.to = from, to
	e.label = box{width: textWidth(e.Verb, detailSize), height: lineHeight + 2}
	if e.Age != "" {
		e.label.width += textWidth(widestAge, detailSize)
	}
	if e.Site != "" {
		e.Site = shorten(e.Site[strings.LastIndexByte(e.Site, '/')+1:], detailSize, maxTextWidth) // e.Title has the full path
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

// A drawing is a graph that has been laid out and is ready for the template.
type drawing struct {
	Label   string // for screen readers
	Size    template.HTMLAttr
	Focus   int
	Strokes []stroke
	Nodes   []*node
	Edges   []*edge
}

// A stroke holds the SVG paths for all arrows of one style.
type stroke struct {
	Class        string
	Lines, Heads template.HTMLAttr
}

func (g *graph) draw(label string) drawing {
	width, height := g.layOut()
	d := drawing{Label: label, Focus: g.focus(), Size: attributes(`width="%d" height="%d"`, width, height), Nodes: g.nodes, Edges: g.edges}
	for _, n := range g.nodes {
		class, radius := "figure-node figure-"+string(n.shape), nodeHeight/2
		if n.InCycle {
			class += " figure-cycle"
		}
		if n.shape == objectShape {
			radius = 3
		}
		n.Group = attributes(`class="`+class+`" transform="translate(%d %d)"`, n.x, n.y)
		n.Outline = attributes(`x="%d" width="%d" height="%d" rx="%d"`, -n.width/2, n.width, n.height, radius)
	}
	styles := []struct {
		class        string
		lines, heads path
	}{{class: "figure-plain"}, {class: "figure-cycle"}, {class: "figure-cycle figure-refusal"}}
	for _, e := range g.edges {
		style := &styles[0]
		if e.Refused {
			style = &styles[2]
		} else if e.InCycle {
			style = &styles[1]
		}
		e.trace(&style.lines, &style.heads)
		e.Position = attributes(`class="figure-label `+style.class+`" transform="translate(%d %d)"`, e.label.x, e.label.y+lineHeight-3)
	}
	for _, s := range styles {
		if len(s.lines) > 0 {
			d.Strokes = append(d.Strokes, stroke{s.class, s.lines.attribute(), s.heads.attribute()})
		}
	}
	return d
}

// trace adds the edge's arrow to the given paths. The arrow has two halves, one on each side of the label. Each half
// stays between a row of nodes and a row of labels, so it cannot cross a node or a label.
func (e *edge) trace(lines, heads *path) {
	upper, lower := e.ends()
	half := func(n *node, portX, portY, labelY int) {
		x, y := float64(portX), float64(portY)
		dx, dy := float64(e.label.x-portX), float64(labelY-portY)
		// The curve is vertical at the label, and meets the node at an angle of less than 60 degrees.
		tangentX, tangentY := math.Copysign(min(math.Abs(dx)*0.6, math.Abs(dy)*0.6), dx), dy*0.4
		if n == e.to {
			length := math.Hypot(tangentX, tangentY)
			ax, ay := arrowLength*tangentX/length, arrowLength*tangentY/length
			heads.add('M', x, y)
			heads.add('l', ax+ay/2, ay-ax/2, -ay, ax)
			heads.add('z')
			x, y, dx, dy = x+ax, y+ay, dx-ax, dy-ay
			tangentX, tangentY = tangentX*0.6, tangentY*0.6
		}
		lines.add('M', x, y)
		lines.add('c', tangentX, tangentY, dx, dy*0.45, dx, dy)
	}
	half(upper, e.upperX, upper.y+upper.height, e.label.y)
	half(lower, e.lowerX, lower.y, e.labelRowEnd)
	lines.add('V', float64(e.label.y+e.label.height))
}

// focus returns the x coordinate that a narrow window initially scrolls to. This is the centre of the nodes that are in
// cycles or, if there is no cycle, the node with the most edges.
func (g *graph) focus() int {
	sum, count := 0, 0
	for _, n := range g.nodes {
		if n.InCycle {
			sum, count = sum+n.x, count+1
		}
	}
	if count > 0 {
		return sum / count
	}
	return slices.MaxFunc(g.nodes, func(a, b *node) int { return len(a.edges) - len(b.edges) }).x
}
