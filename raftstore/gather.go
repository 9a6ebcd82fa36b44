package raftstore

import (
	"slices"
	"time"
)

// Many callers submit their next command as soon as the previous one completes. If the proposer starts
// the next entry immediately, these commands just miss the entry. The callers then split into two
// alternating groups, and each group waits for the other group's entry to commit:
//
//	two groups   │ a b │ c d │ a b │ c d │        latency: two commits
//	one group    │ a b c d │ ·· │ a b c d │       latency: one commit plus a client round trip
//
// The proposer can keep the callers in one group by waiting briefly before each entry. Waiting pays
// off only if the next commands arrive in less time than a commit takes. Arrival times are hard to
// predict: after an Unlock, for example, the next command comes from a different caller. The proposer
// therefore experiments: it waits for all active callers, and continues to do so as long as their
// commands arrive in time.
//
// If waiting for all callers does not pay off, the proposer waits only until the batch is as large as
// the previous one. This still avoids small batches, whose overhead slows down a busy node. The
// timeout in this case is half the commit latency.
const (
	// The gatherer uses credits to track whether waiting for all callers pays off. It earns one credit
	// each time waiting succeeds, up to a limit (maxCredit), and pays a penalty (failureCost) each
	// time waiting fails. If it cannot pay the penalty, it suspends this strategy for a number of
	// entries. That number starts at minRest and doubles with repeated failures, up to maxRest.
	maxCredit   = 24
	failureCost = 4
	minRest     = 8
	maxRest     = 256

	// timePerCaller is how much longer the proposer waits for each additional caller. More callers
	// need more time, because the leader sends their responses one by one.
	timePerCaller = 100 * time.Microsecond

	// maxGroup is the maximum number of callers to wait for. With more callers, it is faster to let
	// them split into groups. The leader can then respond to one group while replicating another
	// group's entry.
	maxGroup = 32

	// maxGatherTime limits how long the proposer waits for commands. The limit is needed because the
	// timeout is based on the previous commit's latency, which can be several seconds if the disk
	// stalls.
	maxGatherTime = 50 * time.Millisecond
)

// A gatherer decides how many commands to wait for before proposing the next entry. It is reset to its
// zero value whenever the node starts leading.
type gatherer struct {
	active   [8]int // for each recent entry, the number of commands in flight or queued when it completed
	wanted   int    // target size of the last batch; 0 if the proposer did not wait for all callers
	credit   int
	rest     int // entries to skip before waiting for all callers again
	lastRest int
}

// next plans the next batch. It returns the number of commands to wait for and a timeout. The
// arguments describe the previous entry: how many commands it contained, how many arrived too late to
// be included, and how long it took to commit.
func (g *gatherer) next(size, missed int, took time.Duration) (want int, limit time.Duration) {
	g.score(size, missed)
	copy(g.active[1:], g.active[:])
	g.active[0], g.wanted = size+missed, 0
	sorted := g.active
	slices.Sort(sorted[:])
	// Use the lower quartile, so that callers that submit only occasionally are not counted.
	callers := sorted[len(sorted)/4]
	switch {
	case g.rest > 0:
		g.rest--
	case callers < 2 || callers > maxGroup:
	case size+missed > callers: // an occasional caller has arrived; do not make it wait for the others
		return 0, 0
	default:
		g.wanted = callers
		return callers, min(took+time.Duration(callers)*timePerCaller, 2*took, maxGatherTime)
	}
	return size, min(took/2, maxGatherTime)
}

// score updates the credit balance after the proposer has waited for commands. Waiting has failed if
// too few commands arrived in time or too many arrived late. Both cases suggest that callers are
// submitting at their own pace rather than reacting to responses.
func (g *gatherer) score(size, missed int) {
	switch {
	case g.wanted == 0:
	case size >= g.wanted && missed <= size/4:
		if g.credit = min(g.credit+1, maxCredit); g.credit >= 2*failureCost {
			g.lastRest = 0
		}
	case g.credit >= failureCost:
		g.credit -= failureCost
	default:
		g.lastRest = min(max(2*g.lastRest, minRest), maxRest)
		g.credit, g.rest = 0, g.lastRest
	}
}
