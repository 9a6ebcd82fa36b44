package bench

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strconv"
	"sync"
	"time"

	"coordd.dev/client"
	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/display"
)

// A latencyTally is a histogram of Lock latencies, rounded to three significant digits. That matches the
// output's precision, and keeps memory use independent of the benchmark's duration.
type latencyTally struct {
	mu        sync.Mutex
	passes    int64
	latencies map[time.Duration]int64 // the number of successful cycles with each latency
	failed    int64
	unknown   int64 // the number of calls whose outcome is unknown
	first     error // the first error
}

// add records one cycle. took is the latency of its Lock call, and err is its error, if any.
func (t *latencyTally) add(took time.Duration, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	switch {
	case err == nil:
		if t.latencies == nil {
			t.latencies = make(map[time.Duration]int64)
		}
		t.latencies[roundToDigits(took)]++
		t.passes++
		return
	case errors.Is(err, client.ErrUnknown):
		t.unknown++
	default:
		t.failed++
	}
	t.first = cmp.Or(t.first, err)
}

// ended returns the total number of cycles, and the number that succeeded.
func (t *latencyTally) ended() (all, passes int64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.passes + t.failed + t.unknown, t.passes
}

// merge adds what other has counted so far.
func (t *latencyTally) merge(other *latencyTally) {
	other.mu.Lock()
	defer other.mu.Unlock()
	for took, n := range other.latencies {
		t.latencies[took] += n
	}
	t.passes += other.passes
	t.failed += other.failed
	t.unknown += other.unknown
	t.first = cmp.Or(t.first, other.first)
}

// percentile returns the latency at the given quantile, which is expressed in thousandths.
func (t *latencyTally) percentile(thousandths int64) time.Duration {
	var seen int64
	for _, took := range slices.Sorted(maps.Keys(t.latencies)) {
		if seen += t.latencies[took]; 1000*seen >= thousandths*t.passes {
			return took
		}
	}
	return 0
}

// roundToDigits rounds d to three significant digits.
func roundToDigits(d time.Duration) time.Duration {
	unit := time.Duration(1)
	for d >= 1000*unit {
		unit *= 10
	}
	return d.Round(unit)
}

// A loadResult holds the measurements of a workload.
type loadResult struct {
	options    options
	elapsed    time.Duration
	tally      latencyTally
	unanswered int64 // calls that were abandoned at the end; also counted in tally.unknown
	violations int64
	unchecked  bool // a lock was lost, so mutual exclusion could not be verified for it
}

// result returns what was measured so far.
func (l *workload) result(elapsed time.Duration) *loadResult {
	r := &loadResult{options: l.options, elapsed: elapsed, unanswered: l.left.Load()}
	r.tally.latencies = make(map[time.Duration]int64)
	for i := range l.tallies {
		r.tally.merge(&l.tallies[i])
	}
	r.tally.unknown += r.unanswered
	if r.unanswered > 0 && r.tally.first == nil {
		r.tally.first = app.ErrNoAnswer
	}
	checks := l.checks
	if l.options.oneLock {
		checks = checks[:1]
	}
	for _, c := range checks {
		r.violations += c.violations()
		r.unchecked = r.unchecked || c.lost.Load()
	}
	return r
}

// failure returns the error with which coordctl should exit, or nil if the benchmark found no problem.
func (r *loadResult) failure() error {
	switch {
	case r.violations > 0:
		return &app.Failure{
			Action: "LOCKS ARE NOT EXCLUSIVE",
			Reason: "two goroutines held the same lock at the same time, or a fencing token did not increase (at least " + display.Plural(int(r.violations), "time") + ")",
			Hint:   "do not rely on this cluster, and report this with the logs of all nodes",
			Code:   app.ExitFailed,
		}
	case r.unanswered > 0:
		return &app.Failure{
			Action: benchAction, Reason: "no response to " + display.Plural(int(r.unanswered), "call"),
			Hint: "to check the cluster, run: coordctl status", Code: app.ExitTimeout,
		}
	}
	return app.SessionError(benchAction, r.tally.first)
}

// resultJSON is the JSON form of a loadResult. Local and committed cycles use separate fields, so that
// programs do not compare them by accident.
type resultJSON struct {
	Goroutines int       `json:"goroutines"`
	Sessions   int       `json:"sessions"`
	OneLock    bool      `json:"one_lock"`
	Rate       int       `json:"rate,omitempty"` // limit
	Seconds    float64   `json:"seconds"`
	Committed  *passJSON `json:"committed_pairs,omitempty"`
	Local      *passJSON `json:"local_passes,omitempty"`
	Failed     int64     `json:"failed"`
	Unknown    int64     `json:"unknown"`
	FirstError string    `json:"first_error,omitempty"`
	Violations int64     `json:"violations"`
	Unchecked  bool      `json:"unchecked,omitempty"` // a lock was lost, so there may be more violations
}

type passJSON struct {
	Count     int64       `json:"count"`
	PerSecond float64     `json:"per_second"`
	Lock      latencyJSON `json:"lock_ms"`
}

type latencyJSON struct {
	P50     float64 `json:"p50"`
	P99     float64 `json:"p99"`
	P999    float64 `json:"p999"`
	Longest float64 `json:"longest"`
}

func (r *loadResult) json() resultJSON {
	o, t := r.options, &r.tally
	v := resultJSON{
		Goroutines: o.goroutines, Sessions: o.sessions, OneLock: o.oneLock, Rate: o.rate,
		Seconds: math.Round(r.elapsed.Seconds()*1000) / 1000,
		Failed:  t.failed, Unknown: t.unknown, Violations: r.violations, Unchecked: r.unchecked,
	}
	if t.first != nil {
		v.FirstError = t.first.Error()
	}
	passes := &passJSON{Count: t.passes, PerSecond: math.Round(r.perSecond()*10) / 10, Lock: latencyJSON{
		milliseconds(t.percentile(500)), milliseconds(t.percentile(990)), milliseconds(t.percentile(999)), milliseconds(t.percentile(1000)),
	}}
	if o.delegation {
		v.Local = passes
	} else {
		v.Committed = passes
	}
	return v
}

func (r *loadResult) perSecond() float64 { return float64(r.tally.passes) / r.elapsed.Seconds() }

func printResult(a *app.App, r *loadResult) error {
	t := &r.tally
	return a.PrintResult(r.json(), func(out *app.Table) {
		passes, rate := "COMMITTED PAIRS", "PAIRS A SECOND"
		if r.options.delegation {
			passes, rate = "LOCAL PASSES", "PASSES A SECOND"
		}
		out.Row("LOAD", r.options.String())
		out.Row(passes, strconv.FormatInt(t.passes, 10)+" in "+display.Duration(r.elapsed))
		out.Row(rate, formatRate(r.perSecond()))
		if t.passes > 0 {
			out.Row("LOCK P50", t.percentile(500).String())
			out.Row("LOCK P99", t.percentile(990).String())
			out.Row("LOCK P99.9", t.percentile(999).String())
			out.Row("LONGEST LOCK", t.percentile(1000).String())
		}
		out.Row("ERRORS", t.errorText())
		if r.unchecked {
			out.Row("EXCLUSION", "not checked for locks that were lost")
		}
	})
}

// errorText summarizes how many calls failed. The error itself is reported by [loadResult.failure].
func (t *latencyTally) errorText() string {
	switch {
	case t.unknown > 0:
		return fmt.Sprintf("%d failed, and %d may have failed", t.failed, t.unknown)
	case t.failed > 0:
		return fmt.Sprintf("%d failed", t.failed)
	}
	return "none"
}

// formatRate formats a per-second rate with at least two significant digits.
func formatRate(perSecond float64) string {
	if perSecond < 10 {
		return strconv.FormatFloat(perSecond, 'f', 1, 64)
	}
	return strconv.FormatFloat(perSecond, 'f', 0, 64)
}

// String describes the load.
func (o *options) String() string {
	s := display.Plural(o.goroutines, "goroutine")
	switch {
	case o.oneLock:
		s += " with one lock"
	case o.goroutines > 1:
		s += " with a lock each"
	}
	s += ", " + display.Plural(o.sessions, "session")
	if o.delegation {
		s += ", delegation"
	}
	if o.rate > 0 {
		s += ", at most " + strconv.Itoa(o.rate) + " a second"
	}
	return s
}

func milliseconds(d time.Duration) float64 { return float64(d) / 1e6 }
