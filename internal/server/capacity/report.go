package capacity

import (
	"maps"
	"slices"

	"coordd.dev/internal/core/quota"
)

// A Usage is the number of bytes that count against a limit.
type Usage struct {
	Limit
	Load Load  // zero for EtcdDatabase
	Used int64 // sum of all classes
	Max  int64 // value of Used at which the first class has no room left
}

// IsHigh reports whether operators should be warned.
func (u Usage) IsHigh() bool { return quota.Usage{Used: u.Used, Limit: max(u.Max, 1)}.IsHigh() }

// Usages returns the usage of each resource. Memory usage includes the clients of the busiest node, so
// that a follower reports about the same as the leader.
func (g *Guard) Usages() (usages []Usage) {
	for _, l := range *g.limits.Load() {
		usages = append(usages, g.UsageOf(l))
	}
	if u, known := g.databaseUsage(); known {
		usages = append(usages, u)
	}
	return usages
}

// UsageOf returns the usage of a limit. For the cost of clients, it uses this node's or the one reported in the
// limit, whichever is higher.
func (g *Guard) UsageOf(l Limit) Usage {
	load := l.loadOf(g.state.Size(), busiest(g.Clients(), l.clients()))
	room := min(l.room(Payloads, load, 0), l.room(Coordination, load, 0))
	if l.Resource == Memory {
		room = min(room, l.room(Serving, load, 0))
	}
	return Usage{Limit: l, Load: load, Used: load.Total(), Max: load.Total() + room}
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
		if cost := g.byClient[c].Total(); cost > largest.Size {
			largest = Consumer{quota.Usage{Client: c, Used: cost}, cost}
		}
	}
	return largest
}
