package replica

import (
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// maxClockOrigins is how many terms a node can date.
const maxClockOrigins = 1_024

// A clockOrigin is the wall time at which the cluster clock would have been 0 if it had always run
// as in this term.
type clockOrigin struct {
	term uint64
	at   time.Time
}

// clockOrigins are those of the latest terms, in their order.
type clockOrigins []clockOrigin

// set notes that the leader's wall clock showed now, in Unix milliseconds, when the cluster clock
// showed clock. It replaces earlier values of the same term.
func (e *clockOrigins) set(term uint64, clock core.Clock, now int64) {
	if now <= 0 || now > int64(machine.MaxTokenFloor>>TokensPerMilli) {
		return // the clock of that leader was never set
	}
	at := time.UnixMilli(now).Add(-time.Duration(clock))
	if n := len(*e); n > 0 && (*e)[n-1].term == term {
		(*e)[n-1].at = at
		return
	}
	*e = append((*e)[max(0, len(*e)-maxClockOrigins+1):], clockOrigin{term, at})
}

// latest returns the latest time at which something can have happened in a term. The origins of
// later terms are bounds too, because an outage cannot have a negative length. Times are therefore
// in the order of the log, even if the clocks of the leaders differ.
func (e clockOrigins) latest(term uint64, clock core.Clock) (at time.Time, ok bool) {
	for i := len(e) - 1; i >= 0 && e[i].term >= term; i-- {
		if !ok || e[i].at.Before(at) {
			at, ok = e[i].at, true
		}
	}
	return at.Add(time.Duration(clock)), ok
}

// EndTime returns when a change happened: the earliest of the times before which it must have
// happened.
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

// TokensPerMilli is how many fencing tokens a new cluster skips for each millisecond since 1970, as
// a power of two. Tokens therefore rise even if a cluster is founded anew (rule C1).
const TokensPerMilli = 20
