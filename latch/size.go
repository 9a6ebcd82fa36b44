package latch

import "coordd.dev/internal/core/cow"

// Size returns the space that the wait groups occupy.
func (g *Groups) Size() cow.Size {
	return cow.Total(g.balances.Size(), g.cut.Size(), g.counters.Size(), g.orders.Size(), g.numBalances.Size())
}

// Size returns the space that the onces occupy.
func (o *Onces) Size() cow.Size { return cow.Total(o.results.Size(), o.runners.Size()) }
