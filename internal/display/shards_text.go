package display

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
)

// rangesInSentence is the maximum number of shard ranges listed in a sentence.
const rangesInSentence = 12

// Summary describes a set in a few words: "16 shards, 2 without an owner, 3 workers, 1 standby".
func (s *ShardSet) Summary() string {
	if s.WorkersHidden {
		return shardCountsText(s.Count, len(s.Unowned))
	}
	return shardCountsText(s.Count, len(s.Unowned)) + workerCountsText(s.Workers, s.Standbys)
}

// FoundShards is ShardSet.Summary for an object in a list that stands for a set.
func FoundShards(o *coordv1.FoundObject) string {
	c := o.GetShards()
	return shardCountsText(int(o.GetSummary().GetLimit()), int(c.GetUnowned())) + workerCountsText(int(c.GetWorkers()), int(c.GetStandbys()))
}

// FoundKind is Kind for an object in a list, which may stand for a set of shards.
func FoundKind(o *coordv1.FoundObject) string {
	if o.GetShards() != nil {
		return "shards"
	}
	return Kind(o.GetSummary().GetKind())
}

func shardCountsText(shards, unowned int) string {
	if unowned == 0 {
		return Plural(shards, "shard")
	}
	return fmt.Sprintf("%s, %d without an owner", Plural(shards, "shard"), unowned)
}

func workerCountsText(workers, standbys int) string {
	text := ", " + Plural(workers, "worker")
	if standbys > 0 {
		text += ", " + Plural(standbys, "standby")
	}
	return text
}

// WorkerWaits says what a graph of waits leaves out, or returns "".
func WorkerWaits(r *coordv1.GetContentionResponse) string {
	if r.GetWorkerWaits() == 0 {
		return ""
	}
	return "Not shown: " + Plural(int(r.GetWorkerWaits()), "worker") + " waiting for a shard or on standby. Such waits do not block any program."
}

// Table returns a row of titles and a row for each member, or nil if there is no member.
func (s *ShardSet) Table() [][]string {
	if len(s.Members) == 0 {
		return nil
	}
	rows := [][]string{{"VALUE", "STATE", "CLIENT", "SESSION", "OWNS", "SHARDS"}}
	for _, m := range s.Members {
		owns, shards := strconv.Itoa(len(m.Shards)), Ranges(m.Shards)
		if s.OwnersHidden {
			owns, shards = "-", "-"
		}
		rows = append(rows, []string{QuoteOrDash(m.Value), m.State(), m.Client(), SessionID(m.Party.GetSessionId()), owns, shards})
	}
	return rows
}

// Findings says whether all shards have an owner, and if not, why and what happens next. The most severe
// comes first. There is at least one, and their number does not grow with the set.
func (s *ShardSet) Findings() (all []Finding) {
	addf := func(when bool, severity Severity, format string, args ...any) {
		if when {
			all = append(all, Finding{Severity: severity, Text: fmt.Sprintf(format, args...)})
		}
	}
	addf(len(s.Unowned) > 0, Danger, "Nobody owns %s.", shardsText(s.Unowned))
	addf(s.Workers == 0 && !s.WorkersHidden, Danger, "No worker is running. Start one, or delete the semaphore %s if the set is no longer needed.", QuoteFull(s.Name))
	addf(len(s.Delayed) > 0, Warning, "A lock-delay prevents workers from acquiring %s for up to %s, because the previous owner may still be working.", shardsText(s.Delayed), Duration(s.Delay))
	if g := s.group(func(m ShardMember) bool { return MayBeDead(m.Party) && m.Role != ShardStandby }); g.size > 0 {
		addf(true, Warning, "%s missed a lease renewal and may be dead. Unless renewed, the lease expires within %s%s.", g, Duration(g.leaseLeft), g.about(", which releases "))
	}
	if g := s.group(func(m ShardMember) bool { return m.Role == ShardForeign }); g.size > 0 {
		addf(true, Warning, "The set's objects are being used by %s for another purpose or with a different shard count%s. Stop the conflicting program, or have it use a different name.", g, g.about(", so no worker can acquire "))
	}
	if g := s.group(func(m ShardMember) bool { return m.Role == ShardLeaving }); g.size > 0 {
		addf(true, Info, "The set is waiting for %s to stop working on %s and leave.", g, shardsText(g.shards))
	}
	if least, most := s.shares(); !s.OwnersHidden {
		addf(len(s.Unowned) > len(s.Delayed) && s.Workers > 0, Info, "Workers with less than their fair share normally acquire free shards immediately. If shards remain unowned, check the worker with the fewest shards.")
		addf(most-least > 1 && len(s.Unowned) == 0, Info, "The workers own between %d and %d shards. A shard moves only after its owner stops working on it. If the imbalance persists, check the worker with the most shards.", least, most)
		addf(len(all) == 0 && s.WorkersHidden, Info, "Every shard has an owner.")
		addf(len(all) == 0, Info, "Every shard has an owner, and the set is balanced.")
	}
	addf(s.WorkersHidden, Info, "To see the workers and standbys, you need read permission on %s.", QuoteFull("semaphore/"+s.Name))
	addf(s.OwnersHidden, Info, "To see which shards have an owner, you need read permission on %s.", QuoteFull("election/"+s.Name+"/*"))
	return all
}

// shares returns the lowest and the highest number of shards that any worker owns. If there are no workers,
// the first result is greater than the second.
func (s *ShardSet) shares() (least, most int) {
	least = s.Count
	for _, m := range s.Members {
		if m.Role == ShardWorker {
			least, most = min(least, len(m.Shards)), max(most, len(m.Shards))
		}
	}
	return least, most
}

// A memberGroup summarizes the members to which one finding applies.
type memberGroup struct {
	first     ShardMember
	size      int
	shards    []int
	leaseLeft time.Duration // the longest remaining lease among the members
}

func (s *ShardSet) group(has func(ShardMember) bool) (g memberGroup) {
	for _, m := range slices.Backward(s.Members) {
		if has(m) {
			g = memberGroup{m, g.size + 1, append(g.shards, m.Shards...), max(g.leaseLeft, LeaseLeft(m.Party))}
		}
	}
	slices.Sort(g.shards)
	return g
}

func (g memberGroup) String() string {
	name := g.first.Client()
	if p := g.first.Party; g.first.Value != "" {
		name = Client(p.GetSessionId(), p.GetWho(), Quote(g.first.Value))
	}
	if g.size > 1 {
		name += " and " + Plural(g.size-1, "other")
	}
	return name
}

// about returns the given words followed by a list of the group's shards, or "" if the group has no shards.
func (g memberGroup) about(words string) string {
	if len(g.shards) == 0 {
		return ""
	}
	return words + shardsText(g.shards)
}

func shardsText(shards []int) string {
	if len(shards) == 1 {
		return "shard " + Ranges(shards)
	}
	return "shards " + FirstRanges(shards, rangesInSentence)
}
