package capacity

import (
	"cmp"
	"maps"
	"slices"

	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/quota"
)

// A Usage is the number of bytes that count against a limit.
type Usage struct {
	Limit
	Used int64
}

// IsHigh reports whether operators should be warned.
func (u Usage) IsHigh() bool { return quota.Usage{Used: u.Used, Limit: u.Bytes}.IsHigh() }

// Usages returns the lowest limit on each resource and its usage, in a fixed order. Memory usage
// includes the clients of the busiest node, so that a follower reports about the same as the leader.
func (g *Guard) Usages() (usages []Usage) {
	limits, serving, state := slices.Clone(*g.limits.Load()), g.Serving(), g.state.Size()
	for _, l := range limits {
		serving = max(serving, l.Serving)
	}
	size := cow.Total(state.Payloads, state.Coordination, cow.Size{Memory: serving})
	slices.SortFunc(limits, func(a, b Limit) int {
		return cmp.Or(cmp.Compare(a.Resource, b.Resource), cmp.Compare(a.Bytes, b.Bytes), cmp.Compare(a.Node, b.Node))
	})
	for _, l := range slices.CompactFunc(limits, func(a, b Limit) bool { return a.Resource == b.Resource }) {
		usages = append(usages, Usage{l, l.Resource.of(size)})
	}
	if u, known := g.databaseUsage(); known {
		usages = append(usages, u)
	}
	return usages
}

// A Consumer is one client's use of one quota resource. If Resource is 0, Used is instead the cost of
// the client's streams and waiting calls.
type Consumer struct {
	quota.Usage
	Size int64 // estimated bytes
}

// Largest returns the consumer that uses the most of a resource.
func (g *Guard) Largest(of Resource) (largest Consumer) {
	ledger := g.state.Ledger()
	for _, c := range ledger.Clients() {
		for r := range quota.Resources() {
			if u := ledger.Usage(c, r); sizeOf(u) > largest.Size {
				largest = Consumer{u, sizeOf(u)}
			}
		}
	}
	if of != Memory {
		return largest
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	for _, c := range slices.Sorted(maps.Keys(g.byClient)) {
		if cost := g.byClient[c]; cost > largest.Size {
			largest = Consumer{quota.Usage{Client: c, Used: cost}, cost}
		}
	}
	return largest
}
