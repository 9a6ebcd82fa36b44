package replica

import (
	"time"

	"coordd.dev/internal/core/machine"
)

const (
	// ActivityInterval is the maximum time that one Activity covers.
	ActivityInterval = 30 * time.Second

	numIntervals = int64(time.Hour / ActivityInterval)
)

// Activity summarizes the cluster's work during one interval.
type Activity struct {
	Start   time.Time     // a multiple of ActivityInterval
	Covered time.Duration // less than ActivityInterval in the first and the last interval
	ActivityCounts
}

// ActivityCounts holds the counters of an Activity.
type ActivityCounts struct {
	Commits, Grants int64
	Waiting         int64   // peak number of waiting calls
	TotalWait       float64 // total wait of the granted calls, in nanoseconds; an integer could overflow
	LongestWait     time.Duration
}

// An activityRing holds the counts for the last hour. It needs no timer, because each access first adds
// any intervals that have begun since the previous access.
type activityRing struct {
	origin  time.Time     // start of interval 0; zero until start is called
	skipped time.Duration // the part of interval 0 before start was called
	last    int64         // number of the latest interval
	waiting int64         // current number of waiting calls
	counts  [numIntervals]ActivityCounts
}

func (a *activityRing) started() bool { return !a.origin.IsZero() }

// start begins counting at now. Subsequent times are measured on the monotonic clock, so that setting the wall clock
// does not disturb the intervals.
func (a *activityRing) start(now time.Time, waiting int64) {
	a.skipped = now.Sub(now.Truncate(ActivityInterval))
	a.origin = now.Add(-a.skipped)
	a.setWaiting(now, waiting)
}

// advance adds the intervals up to now, and returns the counts of the last one.
func (a *activityRing) advance(now time.Time) *ActivityCounts {
	if n := int64(now.Sub(a.origin) / ActivityInterval); n > a.last {
		for i := max(a.last+1, n-numIntervals+1); i <= n; i++ {
			a.counts[i%numIntervals] = ActivityCounts{Waiting: a.waiting}
		}
		a.last = n
	}
	return &a.counts[a.last%numIntervals]
}

// setWaiting records the number of waiting calls and returns the counts for the current interval.
func (a *activityRing) setWaiting(now time.Time, waiting int64) *ActivityCounts {
	c := a.advance(now)
	a.waiting, c.Waiting = waiting, max(c.Waiting, waiting)
	return c
}

// addEntry counts a log entry and its changes. The waiting argument is the number of waiting calls after the entry.
func (a *activityRing) addEntry(now time.Time, changes []machine.Change, waiting int64) {
	c := a.setWaiting(now, waiting)
	c.Commits++
	for i := range changes {
		if change := &changes[i]; change.Type == machine.ChangeGranted {
			c.Grants++
			c.TotalWait += float64(change.Waited)
			c.LongestWait = max(c.LongestWait, time.Duration(change.Waited))
		}
	}
}

// intervals returns the intervals up to now, oldest first.
func (a *activityRing) intervals(now time.Time) []Activity {
	if !a.started() {
		return nil
	}
	a.advance(now)
	list := make([]Activity, 0, numIntervals)
	for i := max(0, a.last-numIntervals+1); i <= a.last; i++ {
		begin := time.Duration(i) * ActivityInterval
		covered := min(begin+ActivityInterval, now.Sub(a.origin)) - max(begin, a.skipped)
		list = append(list, Activity{a.origin.Add(begin), covered, a.counts[i%numIntervals]})
	}
	return list
}

// Activity returns consecutive intervals that cover the last hour, oldest first. It returns nil until
// RecordTo has been called.
func (r *Replica) Activity() []Activity {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.activity.intervals(time.Now())
}
