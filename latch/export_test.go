package latch

import (
	"iter"

	"coordd.dev/internal/core"
)

// Balances yields a group's balances, oldest first.
func (g *Groups) Balances(group core.Object) iter.Seq2[core.SessionID, int64] {
	return func(yield func(core.SessionID, int64) bool) {
		for key, b := range g.balances.From(balanceKey{group: group}) {
			if key.group != group || !yield(b.session, b.n) {
				return
			}
		}
	}
}
