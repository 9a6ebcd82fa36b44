package query

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/waitqueue"
)

// Shards returns the elections of a set that are held, by their numbers.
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

// shardGroups are the sets that a search shows as one object each.
type shardGroups struct {
	byName  map[string]*ShardCounts // without their workers; never iterated over
	unowned []core.Object           // the semaphores of the sets with a shard that has no owner, in order
}

// groupShards returns the sets whose semaphores match. A search for one kind has none, because its caller
// may lack the right to the other kind.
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

// ofShard returns the set that has an election as one of its shards, or nil.
func (g *shardGroups) ofShard(election core.Object) *ShardCounts {
	set, shard, _ := core.ParseShardName(election.Name)
	if c := g.byName[set]; c != nil && shard < c.Shards {
		return c
	}
	return nil
}

// ofSemaphore returns the set for which an object stands, or nil.
func (g *shardGroups) ofSemaphore(on core.Object) *ShardCounts {
	if on.Kind != core.Semaphore {
		return nil
	}
	return g.byName[on.Name]
}

// removes reports whether an object leaves its usual place in the list: it is a shard, or a set that comes first.
func (g *shardGroups) removes(on core.Object) bool {
	if c := g.ofSemaphore(on); c != nil {
		return c.Unowned > 0
	}
	return on.Kind == core.Election && len(g.byName) > 0 && g.ofShard(on) != nil
}

// countWorkers counts as the workers do: only the holders that a description lists have a share.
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

// isWorkerWait reports whether a worker waits for a shard, or stands by. Its program goes on meanwhile, and
// gives up its own shards when it must, so the wait is in no deadlock.
func (v view) isWorkerWait(arms []core.Arm, options *waitqueue.Options) bool {
	return options != nil && len(arms) > 0 && (options.Group == core.ShardsGroup || v.ShardSetOf(arms[0].On, options.Note) != "")
}
