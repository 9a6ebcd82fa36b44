package figure

import (
	"cmp"
	"math"
	"slices"
)

// Distances in a graph, in pixels.
const (
	margin      = 4
	nodeGap     = 18
	ringGap     = 56 // between the two sides of a ring, which is how a cycle is drawn (see rows.go)
	labelGap    = 8
	portGap     = 20 // between arrows at one side of a node
	minEdgeDrop = 26 // between a row of nodes and a row of labels
	maxEdgeDrop = 80
)

// placingSweeps is the number of times that each node is moved towards its neighbours.
const placingSweeps = 4

// ringWeight is the weight of a slot that belongs to a ring. It is high, so that the ring stays in place and colliding
// slots move instead.
const ringWeight = 1000

// layOut positions all nodes and labels, and returns the size of the drawing. The labels are in separate rows between
// the rows of nodes, so nothing can overlap.
func (g *graph) layOut() (width, height int) {
	rows := g.arrange()
	placeRows(rows)
	edgesBelow := make([][]*edge, len(rows))
	for _, e := range g.edges {
		upper, _ := e.ends()
		edgesBelow[upper.row] = append(edgesBelow[upper.row], e)
	}
	for _, edges := range edgesBelow {
		placeLabels(edges)
	}
	width = g.alignLeft()
	for _, n := range g.nodes {
		placePorts(n)
	}
	height = margin
	for i, row := range rows {
		for _, n := range row {
			n.y = height
		}
		height = stackLabels(edgesBelow[i], height+nodeHeight)
	}
	return width, height + margin
}

// placeRows sets the x coordinates of all nodes. It alternates between aligning each node with its neighbours above and
// with those below. The last sweep aligns each node with the side on which it has more edges. Finally, the nodes of
// each ring are aligned from the top down.
func placeRows(rows [][]*node) {
	for sweep := range placingSweeps {
		for _, row := range rows {
			placeRow(row, func(n *node) []*node { return n.above })
		}
		for _, row := range slices.Backward(rows) {
			placeRow(row, func(n *node) []*node {
				if sweep == placingSweeps-1 && len(n.above) > len(n.below) {
					return n.above
				}
				return n.below
			})
		}
	}
	for _, row := range rows {
		placeRow(row, func(n *node) []*node {
			if n.InCycle {
				return n.above
			}
			return nil
		})
	}
}

// placeRow moves each node of a row towards the midpoint of its neighbours. A node without neighbours moves only to
// make room for others. To keep a ring symmetrical, its nodes ignore neighbours outside the ring, and push other nodes
// aside.
func placeRow(row []*node, neighbours func(*node) []*node) {
	slots := make([]slot, len(row))
	for i, n := range row {
		slots[i] = slot{x: &n.x, width: n.room(), weight: 0.01}
		left, right := math.MaxInt, math.MinInt
		for _, o := range neighbours(n) {
			if o.InCycle || !n.InCycle {
				left, right = min(left, o.x), max(right, o.x)
			}
		}
		if left <= right {
			n.x, slots[i].weight = (left+right)/2, 1
		}
		if n.InCycle {
			slots[i].weight = ringWeight
		}
	}
	spread(slots)
}

// room returns the width that n needs in its row, for itself and for the labels of its edges.
func (n *node) room() int {
	label := 0
	for _, e := range n.edges {
		label = max(label, e.label.width+labelGap)
	}
	switch {
	case n.turnsRing():
		return max(n.width+nodeGap, label+minNodeWidth+ringGap)
	case n.InCycle:
		return max(n.width+ringGap, label)
	default:
		return max(n.width+nodeGap, label)
	}
}

// turnsRing reports whether n is the top or the bottom of a ring.
func (n *node) turnsRing() bool {
	inCycle := func(o *node) bool { return o.InCycle }
	return n.InCycle && slices.ContainsFunc(n.above, inCycle) != slices.ContainsFunc(n.below, inCycle)
}

// placeLabels sets the x coordinates of one row of labels. A label in a ring is aligned with the side of the ring. Any
// other label is aligned with whichever of its two nodes has fewer edges in this row.
func placeLabels(edges []*edge) {
	for _, e := range edges {
		upper, lower := e.ends()
		preference := cmp.Compare(len(upper.below), len(lower.above))
		if e.InCycle {
			preference = trueFirst(lower.turnsRing(), upper.turnsRing())
		}
		switch preference {
		case -1:
			e.label.x = upper.x
		case 1:
			e.label.x = lower.x
		default:
			e.label.x = (upper.x + lower.x) / 2
		}
	}
	slices.SortStableFunc(edges, func(a, b *edge) int {
		return cmp.Or(a.from.x+a.to.x-b.from.x-b.to.x, b.from.row-a.from.row)
	})
	slots := make([]slot, len(edges))
	for i, e := range edges {
		slots[i] = slot{x: &e.label.x, width: e.label.width + labelGap, weight: 1}
		if e.InCycle {
			slots[i].weight = ringWeight
		}
	}
	spread(slots)
}

// alignLeft moves the graph to the left margin, and returns the width of the drawing.
func (g *graph) alignLeft() int {
	boxes := g.boxes()
	left, right := math.MaxInt, math.MinInt
	for _, b := range boxes {
		left, right = min(left, b.x-b.width/2), max(right, b.x+b.width/2)
	}
	for _, b := range boxes {
		b.x += margin - left
	}
	return right - left + 2*margin
}

func (g *graph) boxes() []*box {
	boxes := make([]*box, 0, len(g.nodes)+len(g.edges))
	for _, n := range g.nodes {
		boxes = append(boxes, &n.box)
	}
	for _, e := range g.edges {
		boxes = append(boxes, &e.label)
	}
	return boxes
}

// placePorts chooses the points (ports) at which edges meet n. The ports are on the straight part of n's outline, in
// the same order as the edges' labels.
func placePorts(n *node) {
	edges := slices.Clone(n.edges)
	slices.SortStableFunc(edges, func(a, b *edge) int { return a.label.x - b.label.x })
	reach := n.width/2 - nodeHeight/2
	if n.shape == objectShape {
		reach = n.width/2 - 10
	}
	var top, bottom []*int
	for _, e := range edges {
		if upper, _ := e.ends(); upper == n {
			e.upperX, bottom = e.label.x, append(bottom, &e.upperX)
		} else {
			e.lowerX, top = e.label.x, append(top, &e.lowerX)
		}
	}
	for _, ports := range [][]*int{top, bottom} {
		gap := min(portGap, 2*reach/max(1, len(ports)-1))
		left := n.x - reach
		for i, x := range ports {
			*x = min(max(*x, left), n.x+reach-gap*(len(ports)-1-i))
			left = *x + gap
		}
	}
}

// stackLabels places a row of labels below y, and returns the y coordinate of the next row of nodes. It adds vertical
// space if edges run far sideways.
func stackLabels(edges []*edge, y int) int {
	if len(edges) == 0 {
		return y
	}
	var before, height, after int
	for _, e := range edges {
		before = max(before, e.upperX-e.label.x, e.label.x-e.upperX)
		after = max(after, e.lowerX-e.label.x, e.label.x-e.lowerX)
		height = max(height, e.label.height)
	}
	y += min(minEdgeDrop+before/6, maxEdgeDrop)
	for _, e := range edges {
		e.label.y, e.labelRowEnd = y, y+height
	}
	return y + height + min(minEdgeDrop+after/6, maxEdgeDrop)
}

// A slot is the horizontal space that a box needs in its row.
type slot struct {
	x      *int // the centre of the box
	width  int
	weight float64 // the cost of moving the slot; heavier slots move less
}

// spread moves slots apart until none overlap. It preserves their order and minimizes the weighted sum of the squared
// displacements. It uses the pool adjacent violators algorithm: slots that collide are merged into a block, which then
// moves as a unit.
func spread(slots []slot) {
	type block struct {
		first       int
		sum, weight float64 // sum/weight is the shift of the block from a tightly packed row
	}
	packed := make([]int, len(slots))
	blocks := make([]block, 0, len(slots))
	for i, s := range slots {
		if i > 0 {
			packed[i] = packed[i-1] + (slots[i-1].width+s.width+1)/2
		}
		b := block{i, float64(*s.x-packed[i]) * s.weight, s.weight}
		for len(blocks) > 0 {
			last := blocks[len(blocks)-1]
			if last.sum/last.weight <= b.sum/b.weight {
				break
			}
			b, blocks = block{last.first, last.sum + b.sum, last.weight + b.weight}, blocks[:len(blocks)-1]
		}
		blocks = append(blocks, b)
	}
	end := len(slots)
	for _, b := range slices.Backward(blocks) {
		for i := b.first; i < end; i++ {
			*slots[i].x = packed[i] + int(math.Round(b.sum/b.weight))
		}
		end = b.first
	}
}
