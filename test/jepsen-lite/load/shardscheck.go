package load

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"coordd.dev/test/jepsen-lite/history"
)

// The counts of checkShards.
const (
	CountEvenAfterLoss = "even shares after a loss"
	CountJoins         = "joins"
	CountLeaves        = "leaves"
	countRests         = "times without a change"
)

func checkShards(ops []*history.Op) []Verdict {
	one := Verdict{Checker: "one owner", Object: "shards"}
	even := Verdict{Checker: "even shares", Object: "shards"}
	few := Verdict{Checker: "few moves", Object: "shards"}
	sets := byObject(ops)
	for _, set := range slices.Sorted(maps.Keys(sets)) {
		owners := map[string][]*history.Op{} // by shard
		var before *history.Op
		for _, o := range sets[set] {
			switch {
			case o.Verb == "own":
				owners[o.Key] = append(owners[o.Key], o)
			case o.Verb == "quit":
				even.violationf("Worker %s of %s has ended by itself in %s: %s", o.Value, set, o, o.Error)
			case o.Outcome == history.OK:
				even.checkShares(o)
				if before != nil && o.Found {
					few.checkMoves(before, o, sets[set])
				}
				before = o
			}
		}
		for _, shard := range slices.Sorted(maps.Keys(owners)) {
			one.checkSuccession(set+"/"+shard, owners[shard])
		}
	}
	one.expect(countSuccessions)
	even.expect(CountEvenAfterLoss)
	few.expect(CountJoins, CountLeaves, countRests)
	return withCoverage("shards", ops, []Verdict{one, even, few}, countSuccessions)
}

const countSuccessions = "successions"

// checkSuccession checks that no function began while one with a lower token knew that it was valid. It does not
// compare other times, because a process may be paused between a grant and the call of its function.
func (v *Verdict) checkSuccession(object string, runs []*history.Op) {
	v.Checked += len(runs)
	runs = slices.SortedFunc(slices.Values(runs), func(a, b *history.Op) int { return cmp.Compare(a.Token, b.Token) })
	longest := &history.Op{} // of the runs so far
	for i, o := range runs {
		switch {
		case o.Token == 0:
			v.violationf("%s of %s has no token.", o, object)
		case i > 0 && o.Token == runs[i-1].Token:
			v.violationf("%s and %s of %s both have token %d.", runs[i-1], o, object, o.Token)
		case o.Call < longest.LastValid:
			v.violationf("%s of %s began at %d, although %s was valid until %d.", o, object, o.Call, longest, longest.LastValid)
		case i > 0 && runs[i-1].LastValid > 0:
			v.count(countSuccessions, 1)
		}
		if o.LastValid > longest.LastValid {
			longest = o
		}
	}
}

func (v *Verdict) checkShares(settled *history.Op) {
	v.Checked++
	if reason := unevenness(settled); reason != "" {
		v.violationf("In %s, %s, although the cluster has answered promptly for %v or more of %s.",
			settled.Object, reason, settleRounds*settlePause, settled)
	} else if !settled.Found {
		v.count(CountEvenAfterLoss, 1)
	}
}

// unevenness returns what is wrong with the shares that a settle has found, or "" if they are even.
func unevenness(settled *history.Op) string {
	owned, shares := map[string]bool{}, map[string]int{}
	for _, e := range settled.Entries {
		if owned[e.Key] {
			return "two functions run for shard " + e.Key
		}
		owned[e.Key] = true
		shares[e.Value]++
	}
	sizes := slices.Sorted(maps.Values(shares))
	switch owners := min(settled.Arm, int(settled.N), maxOwners); {
	case len(owned) != int(settled.N):
		return fmt.Sprintf("%d of %d shards have an owner", len(owned), settled.N)
	case shares[settled.Old] > 0:
		return "a worker that has left owns shards"
	case len(shares) != owners:
		return fmt.Sprintf("%d workers own shards instead of %d", len(shares), owners)
	case sizes[len(sizes)-1]-sizes[0] > 1:
		return fmt.Sprintf("the shares are %v", sizes)
	}
	return ""
}

// checkMoves checks the functions that began between two settles of a set: each belongs to the worker that has
// joined, or has a shard of the one that has left, and no shard has moved twice.
func (v *Verdict) checkMoves(before, after *history.Op, ops []*history.Op) {
	v.Checked++
	change, count := "no worker had joined or left", countRests
	if after.Value != "" {
		change, count = "only "+after.Value+" had joined", CountJoins
	} else if after.Old != "" {
		change, count = "only "+after.Old+" had left", CountLeaves
	}
	v.count(count, 1)
	for _, o := range ops {
		from, to := ownerIn(before, o.Key), ownerIn(after, o.Key)
		switch term := signed(o.Token); {
		case o.Verb != "own" || term <= from.N || term > to.N:
		case o.Value != after.Value && from.Value != after.Old:
			v.violationf("Shard %s of %s moved from %s to %s in %s, although %s before %s.", o.Key, o.Object, from.Value, o.Value, o, change, after)
		case term != to.N:
			v.violationf("Shard %s of %s moved again after %s, although %s before %s.", o.Key, o.Object, o, change, after)
		}
	}
}

func ownerIn(settled *history.Op, shard string) history.Pair {
	for _, e := range settled.Entries {
		if e.Key == shard {
			return e
		}
	}
	return history.Pair{}
}
