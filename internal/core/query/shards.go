package query

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/waitqueue"
)

// Shards returns summaries of the given set's shards, ordered by shard number. Shards without a holder
// are omitted. Each summary describes the election that chooses the shard's owner.
func Shards(state machine.View, set string) (held []machine.Summary) {
	v := view{machine.TablesOf(state)}
	for shard := range v.NumShards(set) {
		if s := v.Summarize(core.Object{Kind: core.Election, Name: core.ShardName(set, shard)}); s.Holder != nil {
			held = append(held, s)
		}
	}
	return held
}

// ShardCounts summarizes a set of shards.
type ShardCounts struct {
	Shards, Unowned   int // a shard in its lock-delay has no owner
	Workers, Standbys int
}

// shardGroups tracks the shard sets in a search. Each set is collapsed into a single result.
type shardGroups struct {
	byName  map[string]*ShardCounts // never iterated over; the worker counts in the values are filled in later
	unowned []core.Object           // semaphores of the sets that have an unowned shard, in sorted order
}

// groupShards returns the shard sets that match the search. A set's summary combines data from two
// kinds of objects: semaphores and elections. If the search is restricted to one kind, groupShards
// returns no sets, because the caller might not have permission to see the other kind.
func (v view) groupShards(s *ObjectSearch, matches func(core.Object) bool) (g shardGroups) {
	if len(s.ShardSets) == 0 || !s.hasKind(core.Election) {
		return g
	}
	g.byName = make(map[string]*ShardCounts)
	for _, set := range s.ShardSets {
		on := core.Object{Kind: core.Semaphore, Name: set}
		if n := v.NumShards(set); n > 0 && matches(on) {
			g.byName[set] = &ShardCounts{Shards: n, Unowned: n}
		}
	}
	for on := range v.Objects(core.Object{Kind: core.Election, Name: s.Prefix}) {
		if len(g.byName) == 0 || !s.Has(on) {
			break
		}
		if c := g.ofShard(on); c != nil {
			for id := range v.Holders(on) {
				if h, _ := v.SessionTable.Hold(id); h.DelayedUntil == 0 {
					c.Unowned--
				}
			}
		}
	}
	for _, set := range s.ShardSets {
		if c := g.byName[set]; c != nil && c.Unowned > 0 {
			g.unowned = append(g.unowned, core.Object{Kind: core.Semaphore, Name: set})
		}
	}
	slices.SortFunc(g.unowned, core.Object.Compare)
	return g
}

// ofShard returns the counts for the shard set that an election belongs to, or nil if there is no such
// set.
func (g *shardGroups) ofShard(election core.Object) *ShardCounts {
	set, shard, _ := core.ParseShardName(election.Name)
	if c := g.byName[set]; c != nil && shard < c.Shards {
		return c
	}
	return nil
}

// ofSemaphore returns the counts for the shard set that a semaphore represents, or nil for any other
// object.
func (g *shardGroups) ofSemaphore(on core.Object) *ShardCounts {
	if on.Kind != core.Semaphore {
		return nil
	}
	return g.byName[on.Name]
}

// removes reports whether the main scan should skip an object because it is displayed elsewhere.
// Individual shards are skipped because the results contain one row for the whole set. A set with an
// unowned shard is skipped because it is already listed at the top.
func (g *shardGroups) removes(on core.Object) bool {
	if c := g.ofSemaphore(on); c != nil {
		return c.Unowned > 0
	}
	return on.Kind == core.Election && len(g.byName) > 0 && g.ofShard(on) != nil
}

// countWorkers counts a shard set's active and standby workers. A worker is active if Describe lists
// it as a holder of the set's semaphore, because the workers use that same list to divide the shards
// among themselves. All other workers are on standby.
func (v view) countWorkers(semaphore core.Object) (workers, standbys int) {
	d := v.Describe(semaphore)
	standbys = int(d.Held + d.Waiting)
	for i := range d.Holders {
		standbys -= int(d.Holders[i].N)
		if d.Holders[i].Group == core.ShardsGroup {
			workers++
		}
	}
	for i := range d.Waiters {
		if d.Waiters[i].Group != core.ShardsGroup {
			standbys--
		}
	}
	return workers, standbys
}

// isWorkerWait reports whether a call comes from a shard worker that is waiting for a shard or is on
// standby. Such a call cannot deadlock, because the worker can still release its own shards while it
// waits.
func (v view) isWorkerWait(arms []core.Arm, options *waitqueue.Options) bool {
	return options != nil && len(arms) > 0 && (options.Group == core.ShardsGroup || v.ShardSetOf(arms[0].On, options.Note) != "")
}
