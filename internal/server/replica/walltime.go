package replica

import (
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// maxClockOrigins is the number of terms for which a node can convert cluster time to wall time.
const maxClockOrigins = 1_024

// A clockOrigin maps the cluster clock to wall time within one term. It is the wall time that
// corresponds to a cluster time of 0, extrapolated from that term.
type clockOrigin struct {
	term uint64
	at   time.Time
}

// clockOrigins holds the origins of the most recent terms, oldest first.
type clockOrigins []clockOrigin

// set records the origin for a term from simultaneous readings of the cluster clock and the leader's
// wall clock. The now argument is the wall time in Unix milliseconds. set replaces any earlier origin
// for the same term.
func (e *clockOrigins) set(term uint64, clock core.Clock, now int64) {
	if now <= 0 || now > int64(machine.MaxTokenFloor>>TokensPerMilli) {
		return // the leader's wall clock was never set
	}
	at := time.UnixMilli(now).Add(-time.Duration(clock))
	if n := len(*e); n > 0 && (*e)[n-1].term == term {
		(*e)[n-1].at = at
		return
	}
	*e = append((*e)[max(0, len(*e)-maxClockOrigins+1):], clockOrigin{term, at})
}

// latest returns an upper bound on the wall time of an event, given its term and cluster time. It compares the origins
// of that term and all later terms, and uses the earliest one. Between terms, the cluster clock can lose time but
// never gain it, so a later term's origin also gives a valid upper bound. The resulting times follow log order, even
// if the leaders' clocks disagree.
func (e clockOrigins) latest(term uint64, clock core.Clock) (at time.Time, ok bool) {
	for i := len(e) - 1; i >= 0 && e[i].term >= term; i-- {
		if !ok || e[i].at.Before(at) {
			at, ok = e[i].at, true
		}
	}
	return at.Add(time.Duration(clock)), ok
}

// EndTime estimates when a change happened. It returns the tightest known upper bound.
func (r *Replica) EndTime(c *KeptChange) time.Time {
	r.mu.Lock()
	defer r.mu.Unlock()
	at := r.applied.Add(-time.Duration(r.machine.Clock() - c.Clock))
	if told, ok := r.clockOrigins.latest(c.term, c.Clock); ok && told.Before(at) {
		at = told
	}
	if c.appliedAt.Before(at) {
		return c.appliedAt
	}
	return at
}

// TokensPerMilli determines a new cluster's first fencing token, which is the Unix time in
// milliseconds shifted left by this many bits. Tokens therefore keep increasing even if a cluster
// is bootstrapped again (rule C1).
const TokensPerMilli = 20
