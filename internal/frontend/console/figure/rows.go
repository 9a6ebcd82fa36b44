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

// orderingSweeps is the number of passes that reduceCrossings makes over the rows.
const orderingSweeps = 6

// arrange assigns each node a row and a column, and returns the rows from top to bottom.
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

// visit assigns a row to start and to all unvisited nodes that are reachable from it. If start is in a cycle, both
// halves of the cycle extend in the same direction: downwards if direction is 1, and upwards if it is -1.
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

// shortenEdges moves nodes up until the edges outside the spanning tree also join adjacent rows. The loop terminates
// because no node moves above the top row. An edge never joins two nodes in the same row, because a node always moves
// by an even number of rows.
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

// reduceCrossings sorts the nodes of each row by the mean column of their neighbours. It alternates between using the
// neighbours below and those above, and keeps the order with the fewest edge crossings.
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

// sortRow sorts a row by the mean column of each node's neighbours. A node without neighbours stays next to the node on
// its left.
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
	// The earlier slice has one element for each downward edge that starts to the left of the current node. The
	// element is the column in which that edge ends.
	var earlier []int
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
