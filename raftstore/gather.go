package raftstore

import (
	"slices"
	"time"
)

// Many callers submit their next command as soon as the previous one completes. If the proposer never
// waited for them, they would split into two alternating groups, each delayed by the other's entry:
//
//	two groups   │ a b │ c d │ a b │ c d │        latency: two commits
//	one group    │ a b c d │ ·· │ a b c d │       latency: one commit plus a client round trip
//
// Waiting pays off if callers submit again within one commit latency. Otherwise, it only adds delay.
// The Log cannot predict which case applies, especially since the command that follows an Unlock comes
// from a different caller. It therefore tries waiting for all active callers, and keeps doing so as
// long as they arrive in time.
//
// Between these attempts, the proposer waits up to half a commit latency for the batch to reach the
// size of the previous one. On a busy node, the overhead of smaller batches would outweigh the time
// saved.
const (
	// A successful wait earns one credit, up to maxCredit, and a failed wait costs failureCost. When
	// the credit runs out, the gatherer backs off for a number of entries. That number starts at
	// minRest and doubles up to maxRest until waits succeed again.
	maxCredit   = 24
	failureCost = 4
	minRest     = 8
	maxRest     = 256

	// timePerCaller extends the wait for each caller, because responses are sent sequentially.
	timePerCaller = 100 * time.Microsecond

	// maxGroup is the largest number of callers to wait for. Beyond it, several groups are faster,
	// because the leader can respond to one group while replicating another's entry.
	maxGroup = 32

	// maxGatherTime caps the wait, because the previous commit may have taken seconds on a stalled
	// disk.
	maxGatherTime = 50 * time.Millisecond
)

// A gatherer decides how many commands to wait for before proposing the next entry. Each period of
// leadership starts with a zero gatherer.
type gatherer struct {
	active   [8]int // commands in flight or queued when each recent entry completed
	wanted   int    // target size of the last batch; 0 if it did not wait for all callers
	credit   int
	rest     int // entries until the next attempt
	lastRest int
}

// next plans the next batch from the previous entry's command count (size), the number of commands
// that arrived too late for it (missed), and its commit latency (took). The proposer should wait until
// want commands are queued or limit has elapsed.
func (g *gatherer) next(size, missed int, took time.Duration) (want int, limit time.Duration) {
	g.score(size, missed)
	copy(g.active[1:], g.active[:])
	g.active[0], g.wanted = size+missed, 0
	sorted := g.active
	slices.Sort(sorted[:])
	callers := sorted[len(sorted)/4] // the lower quartile excludes occasional callers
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

// score updates the credit after a wait. The wait counts as a failure if too few commands arrived
// during it or too many arrived afterwards. Either suggests that callers are submitting at their own
// pace rather than reacting to responses.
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
