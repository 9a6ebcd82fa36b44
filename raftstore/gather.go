package raftstore

import (
	"slices"
	"time"
)

// Callers often submit the next command as soon as the last one is answered. If entries never waited for them, they
// would form two groups, each of which also waits for the entry of the other:
//
//	two groups   │ a b │ c d │ a b │ c d │        a call takes two commits
//	one group    │ a b c d │ ·· │ a b c d │       a call takes one commit, and the way to the caller and back
//
// So waiting pays if the callers return within the time of a commit, and only delays those that pause. The log cannot
// know which it has: after an Unlock, it is even another caller that returns. It therefore tries, and goes on while
// the tries succeed. Between tries, an entry waits at most half a commit, for as many commands as the last one had:
// smaller entries would cost busy nodes more time than they save.
const (
	// A wait that succeeds earns one credit, up to maxCredit, and one that fails costs failureCost. If the credit does
	// not cover that, some entries do not try. Their number doubles from minRest to maxRest, until waits succeed again.
	maxCredit   = 24
	failureCost = 4
	minRest     = 8
	maxRest     = 256

	// timePerCaller is added to a wait, because the callers get their answers one after the other.
	timePerCaller = 100 * time.Microsecond

	// More than maxGroup callers are faster in several groups: the leader answers one while another is replicated.
	maxGroup = 32

	// maxGatherTime limits each wait, because a commit may have taken seconds on a disk that stalled.
	maxGatherTime = 50 * time.Millisecond
)

// A gatherer decides for how many commands the next entry waits. The zero value is ready for a new leadership.
type gatherer struct {
	active   [8]int // the number of commands that were in flight or waited, at the end of each of the last entries
	wanted   int    // for so many commands the last entry has waited; 0 if it did not try to join the callers
	credit   int
	rest     int // entries until the next try
	lastRest int
}

// next is called after each entry. It had size commands, its commit took so long, and missed commands arrived too late
// for it. The next entry is due once it has want commands, or after limit.
func (g *gatherer) next(size, missed int, took time.Duration) (want int, limit time.Duration) {
	g.score(size, missed)
	copy(g.active[1:], g.active[:])
	g.active[0], g.wanted = size+missed, 0
	sorted := g.active
	slices.Sort(sorted[:])
	callers := sorted[len(sorted)/4] // the lower quartile leaves out those that come from a pause
	switch {
	case g.rest > 0:
		g.rest--
	case callers < 2 || callers > maxGroup:
	case size+missed > callers: // one caller more has come from a pause, and must not wait for the others
		return 0, 0
	default:
		g.wanted = callers
		return callers, min(took+time.Duration(callers)*timePerCaller, 2*took, maxGatherTime)
	}
	return size, min(took/2, maxGatherTime)
}

// score judges the last wait. It has failed if too few commands came, or if many came after it: then they arrive at
// their own pace, and not because others were answered.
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
