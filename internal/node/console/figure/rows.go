package figure

import (
	"cmp"
	"slices"
)

// This file decides the row of each node and the order within the rows; layout.go turns that into pixels.
//
// A general layered layout points all edges downwards, so it has to route long edges around nodes, and it draws a
// cycle as a chain with one edge back. A bipartite graph allows something simpler: rows of clients alternate with
// rows of objects, and every edge joins two adjacent rows. Chains point downwards, and a cycle becomes a ring:
//
//	        client a     client c
//	       ↗        ↘   ↙
//	  lock y        lock x
//	       ↖        ↙
//	        client b

// orderingSweeps is the number of attempts to reduce crossings.
const orderingSweeps = 6

// arrange returns the rows from top to bottom.
func (g *graph) arrange() [][]*node {
	root := g.nodes[0]
	if i := slices.IndexFunc(g.nodes, func(n *node) bool { return n.InCycle && n.shape == clientShape }); i >= 0 {
		root = g.nodes[i]
	}
	s := rowSearch{seen: make(map[*node]bool, len(g.nodes))}
	s.visit(root, 0, 1)
	g.shortenEdges()

	top := slices.MinFunc(g.nodes, func(a, b *node) int { return a.row - b.row }).row
	var rows [][]*node
	for _, n := range s.order {
		n.row -= top
		for len(rows) <= n.row {
			rows = append(rows, nil)
		}
		n.column = len(rows[n.row])
		rows[n.row] = append(rows[n.row], n)
	}
	for _, e := range g.edges {
		upper, lower := e.ends()
		upper.below, lower.above = append(upper.below, lower), append(lower.above, upper)
	}
	reduceCrossings(rows)
	return rows
}

// A rowSearch assigns rows along a spanning tree.
type rowSearch struct {
	seen  map[*node]bool
	order []*node
}

func (s *rowSearch) assign(n *node, row int) {
	n.row, s.seen[n] = row, true
	s.order = append(s.order, n)
}

// visit assigns a row to start and to all new nodes that it leads to. If start is in a cycle, both halves of that
// cycle lead away from it, downwards if direction is 1 and upwards if it is -1.
func (s *rowSearch) visit(start *node, row, direction int) {
	s.assign(start, row)
	ring := []*node{start}
	for i := 0; i < len(ring); i++ {
		n := ring[i]
		for _, incoming := range []bool{true, false} { // in this order, the ring runs clockwise
			for _, e := range n.edges {
				if next := e.other(n); e.InCycle && (e.to == n) == incoming && !s.seen[next] {
					s.assign(next, n.row+direction)
					ring = append(ring, next)
				}
			}
		}
	}
	for _, n := range ring {
		for _, e := range n.edges {
			step := 1
			if e.to == n {
				step = -1
			}
			if next := e.other(n); !s.seen[next] {
				s.visit(next, n.row+step, step)
			}
		}
	}
}

// shortenEdges moves nodes up until the edges outside the spanning tree also join adjacent rows. It ends because
// no node passes the top row. No edge ends up within a row, because a node always moves by an even number of rows.
func (g *graph) shortenEdges() {
	for moved := true; moved; {
		moved = false
		for _, e := range g.edges {
			if upper, lower := e.ends(); lower.row > upper.row+1 {
				lower.row, moved = upper.row+1, true
			}
		}
	}
}

// reduceCrossings sorts each row by the mean column of its neighbours, alternately of those above and those
// below, and keeps the best result.
func reduceCrossings(rows [][]*node) {
	var best [][]*node
	fewest := 0
	for sweep := 0; sweep <= orderingSweeps; sweep++ {
		if n := crossings(rows); best == nil || n < fewest {
			best, fewest = nil, n
			for _, row := range rows {
				best = append(best, slices.Clone(row))
			}
		}
		if fewest == 0 {
			break
		}
		for i := range rows {
			if sweep%2 == 0 {
				sortRow(rows[len(rows)-1-i], func(n *node) []*node { return n.below })
			} else {
				sortRow(rows[i], func(n *node) []*node { return n.above })
			}
		}
	}
	copy(rows, best)
	for _, row := range rows {
		for i, n := range row {
			n.column = i
		}
	}
}

// sortRow sorts the nodes that have neighbours. Each other node stays beside the node to its left.
func sortRow(row []*node, neighbours func(*node) []*node) {
	keys := make([]float64, len(row))
	for i, n := range row {
		if others := neighbours(n); len(others) > 0 {
			for _, o := range others {
				keys[i] += float64(o.column)
			}
			keys[i] /= float64(len(others))
		} else if i > 0 {
			keys[i] = keys[i-1]
		}
	}
	slices.SortStableFunc(row, func(a, b *node) int { return cmp.Compare(keys[a.column], keys[b.column]) })
	for i, n := range row {
		n.column = i
	}
}

func crossings(rows [][]*node) int {
	count := 0
	var earlier []int // the columns at which the edges of the nodes to the left end
	for _, row := range rows {
		earlier = earlier[:0]
		for _, n := range row {
			for _, lower := range n.below {
				for _, column := range earlier {
					if column > lower.column {
						count++
					}
				}
			}
			for _, lower := range n.below {
				earlier = append(earlier, lower.column)
			}
		}
	}
	return count
}
