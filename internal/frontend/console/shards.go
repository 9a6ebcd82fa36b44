package console

import (
	"fmt"
	"strconv"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/display"
)

// A shardsPage shows a shard set. It replaces the page of the set's semaphore.
type shardsPage struct {
	Members      []shardMemberRow
	Cells        []shardCell // nil if the owners are hidden
	SemaphoreURL string
}

type shardMemberRow struct {
	ID          string
	Client      link
	Value       string
	State       string
	Remarkable  bool
	For, Shards string
	Owns        int
}

// A shardCell is one cell in the grid of a set's shards.
type shardCell struct {
	link
	Level, Problem string // a CSS class and its explanation; both are empty if the shard has a live owner
}

func (v *view) newShardsPage(s *display.ShardSet) *objectPage {
	set := &shardsPage{SemaphoreURL: pageURL("object", "kind", "semaphore", "name", s.Name, "plain", "1")}
	page := &objectPage{Set: set, Findings: v.notices(s.Findings())}
	add := func(name string, n int) {
		page.Facts = append(page.Facts, fact{name, link{Text: display.Count(int64(n))}})
	}
	add("Shards", s.Count)
	if !s.OwnersHidden {
		add("Without an owner", len(s.Unowned))
		set.Cells = v.newShardCells(s)
	}
	add("Workers", s.Workers)
	add("Standbys", s.Standbys)
	for _, m := range s.Members {
		p := m.Party
		set.Members = append(set.Members, shardMemberRow{
			ID: rowID(fmt.Sprint(p.GetSessionId(), p.GetSeq())), Client: v.clientLink(p.GetSessionId(), p.GetWho()), Value: shorten(m.Value),
			State: m.State(), Remarkable: m.Remarkable(), For: display.Duration(p.GetFor().AsDuration()),
			Owns: len(m.Shards), Shards: display.Ranges(m.Shards),
		})
	}
	return page
}

func (v *view) newShardCells(s *display.ShardSet) []shardCell {
	cells := make([]shardCell, s.Count)
	for shard, owner := range s.Owners {
		c := &cells[shard]
		c.link = link{strconv.Itoa(shard), v.objectURL(coordv1.Kind_KIND_ELECTION, core.ShardName(s.Name, shard))}
		switch {
		case owner == nil:
			c.Level, c.Problem = "danger", "no owner"
		case display.MayBeDead(owner):
			c.Level, c.Problem = "warning", "the owner may be dead"
		}
	}
	return cells
}

// findSet returns a notice that links from a shard's election to its shard set. It returns nil if the object is not a
// shard.
func (v *view) findSet(r *coordv1.GetObjectResponse) []finding {
	set, shard, n := display.ShardOfObject(r.GetExplanation().GetDescription(), r.GetHistory())
	if n == 0 {
		return nil
	}
	return []finding{{"info", fmt.Sprintf("This is shard %d of the set", shard), v.objectLink(coordv1.Kind_KIND_SEMAPHORE, set)}}
}
