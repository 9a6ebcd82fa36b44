package report

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"coordd.dev/test/jepsen-lite/history"
	"coordd.dev/test/jepsen-lite/load"
)

// Figures are the statistics of a run.
type Figures struct {
	All       OperationStats   `json:"all"`
	Workloads []OperationStats `json:"workloads"` // by name
	Faults    []FaultStats     `json:"faults"`    // by kind

	// These are the median and the longest unavailability of all faults.
	UnavailableP50 time.Duration `json:"gapP50"`
	UnavailableMax time.Duration `json:"gapMax"`
}

// OperationStats are the statistics of one workload, or of all.
type OperationStats struct {
	Name    string `json:"name,omitempty"` // of the workload
	OK      int    `json:"ok"`
	Failed  int    `json:"failed"`
	Unknown int    `json:"unknown"`

	// Latency is how long callers waited for operations that succeeded. For a lock this includes the
	// time for which others held it.
	Latency `json:"latency"`
}

// Total returns the number of operations.
func (s OperationStats) Total() int { return s.OK + s.Failed + s.Unknown }

// Latency summarizes how long operations took.
type Latency struct {
	P50 time.Duration `json:"p50"`
	P99 time.Duration `json:"p99"`
	Max time.Duration `json:"max"`
}

// FaultStats are the statistics of all faults of one kind.
type FaultStats struct {
	Kind    string   `json:"kind"`
	Times   int      `json:"times"` // number of faults that were made
	Targets []string `json:"targets"`

	UnavailableP50 time.Duration `json:"gapP50"`
	UnavailableMax time.Duration `json:"gapMax"`

	NotMade int    `json:"notDone,omitempty"` // number of faults that could not be made
	Error   string `json:"error,omitempty"`   // why the first of them could not be made
}

// Figures computes the statistics. This takes a while if the run has many operations.
func (r *Run) Figures() Figures {
	f := Figures{All: operationStats("", r.Operations)}
	byWorkload := map[string][]*history.Op{}
	for _, o := range r.Operations {
		byWorkload[workloadOf(o.Object)] = append(byWorkload[workloadOf(o.Object)], o)
	}
	for _, name := range slices.Sorted(maps.Keys(byWorkload)) {
		f.Workloads = append(f.Workloads, operationStats(name, byWorkload[name]))
	}
	var all []time.Duration
	f.Faults, all = r.faultStats()
	f.UnavailableP50, f.UnavailableMax = percentile(all, 50), percentile(all, 100)
	return f
}

func operationStats(name string, ops []*history.Op) OperationStats {
	s := OperationStats{Name: name}
	var latencies []time.Duration
	for _, o := range ops {
		switch o.Outcome {
		case history.OK:
			s.OK++
			latencies = append(latencies, o.Took())
		case history.Failed:
			s.Failed++
		default:
			s.Unknown++
		}
	}
	s.Latency = summarize(latencies)
	return s
}

// summarize sorts the latencies in place.
func summarize(latencies []time.Duration) Latency {
	slices.Sort(latencies)
	return Latency{P50: percentile(latencies, 50), P99: percentile(latencies, 99), Max: percentile(latencies, 100)}
}

// percentile returns the smallest of the sorted values that is not exceeded by the given percentage of
// them, or 0 if there are no values.
func percentile(sorted []time.Duration, percent int) time.Duration {
	if len(sorted) == 0 {
		return 0
	}
	return sorted[max(0, (len(sorted)*percent+99)/100-1)]
}

// workloadOf returns the workload of an object, such as "mutex" for "mutex/hot".
func workloadOf(object string) string {
	name, _, _ := strings.Cut(object, "/")
	return name
}

// faultStats returns the statistics of each kind of fault, and the sorted unavailability of all faults.
func (r *Run) faultStats() (kinds []FaultStats, all []time.Duration) {
	byKind := map[string][]history.Fault{}
	for _, f := range r.Faults {
		byKind[f.Kind] = append(byKind[f.Kind], f)
	}
	successes := r.successes()
	for _, kind := range slices.Sorted(maps.Keys(byKind)) {
		s := FaultStats{Kind: kind}
		var unavailable []time.Duration
		for _, f := range byKind[kind] {
			if f.Error != "" {
				s.NotMade++
				s.Error = cmp.Or(s.Error, f.Error)
				continue
			}
			s.Times++
			if !slices.Contains(s.Targets, f.Target) {
				s.Targets = append(s.Targets, f.Target)
			}
			unavailable = append(unavailable, longestGap(successes, f.Begin, min(r.faultEnd(f)+int64(r.recoveryLimit()), r.end())))
		}
		slices.Sort(unavailable)
		s.UnavailableP50, s.UnavailableMax = percentile(unavailable, 50), percentile(unavailable, 100)
		kinds, all = append(kinds, s), append(all, unavailable...)
	}
	slices.Sort(all)
	return kinds, all
}

// faultTotals returns the number of faults that were made, of their kinds, and of faults that could not
// be made.
func faultTotals(faults []FaultStats) (made, kinds, notMade int) {
	for _, s := range faults {
		made += s.Times
		notMade += s.NotMade
		if s.Times > 0 {
			kinds++
		}
	}
	return made, kinds, notMade
}

// successes returns, in order, when operations succeeded that need a commit.
func (r *Run) successes() []int64 {
	var times []int64
	for _, o := range r.Operations {
		if o.Outcome != history.OK {
			continue
		}
		switch o.Verb {
		case "stale", "watch", "observe": // one node answers these from its own state
		case "load", "range", "listed": // these succeed even if the cluster cannot commit
		case "read", "write", "run": // the register's server does these, or the function of a once
		case "own", "quit": // the function of a shard also ends with the lease
		case "reserve", "dokept": // these may end after a sleep, or with a result that the client remembers
		default:
			times = append(times, o.Return)
		}
	}
	slices.Sort(times)
	return times
}

// longestGap returns the longest time without a success. The limits from and to count as successes.
func longestGap(successes []int64, from, to int64) time.Duration {
	next, _ := slices.BinarySearch(successes, from)
	last, longest := from, int64(0)
	for ; next < len(successes) && successes[next] < to; next++ {
		longest = max(longest, successes[next]-last)
		last = successes[next]
	}
	return time.Duration(max(longest, to-last))
}

// withoutRecovery returns the faults after which no operation succeeded within the recovery limit,
// although the clients went on and no other fault took place.
func (r *Run) withoutRecovery() []history.Fault {
	var found []history.Fault
	successes := r.successes()
	for _, f := range r.Faults {
		from, to := r.faultEnd(f), r.faultEnd(f)+int64(r.recoveryLimit())
		if f.Error != "" || to > r.end() || longestGap(successes, from, to) < r.recoveryLimit() {
			continue
		}
		if !slices.ContainsFunc(r.Faults, func(other history.Fault) bool {
			return other.Error == "" && other.Begin < to && r.faultEnd(other) > from
		}) {
			found = append(found, f)
		}
	}
	return found
}

func (r *Run) recoveryLimit() time.Duration { return cmp.Or(r.RecoveryLimit, 5*time.Second) }

// faultEnd returns when a fault ended. A fault without an end lasted until the end of the run.
func (r *Run) faultEnd(f history.Fault) int64 {
	if f.End < f.Begin {
		return max(f.Begin, r.end())
	}
	return f.End
}

// A checkResult sums up the verdicts of one checker on all objects of one workload.
type checkResult struct {
	Workload   string
	Checker    string
	Objects    int
	Checked    int // operations
	Counts     map[string]int
	Violations []string // each with the name of the object
}

// checkResults returns the results by workload. Workloads and checkers with violations come first, then
// they are sorted by name.
func (r *Run) checkResults() [][]*checkResult {
	type key struct{ workload, checker string }
	results := map[key]*checkResult{}
	for _, v := range r.Verdicts {
		k := key{workloadOf(v.Object), v.Checker}
		if results[k] == nil {
			results[k] = &checkResult{Workload: k.workload, Checker: k.checker, Counts: map[string]int{}}
		}
		results[k].add(v, r)
	}
	violated := map[string]int{} // 1 if the workload has violations
	for _, c := range results {
		violated[c.Workload] = max(violated[c.Workload], min(1, len(c.Violations)))
	}
	sorted := slices.SortedFunc(maps.Values(results), func(a, b *checkResult) int {
		return cmp.Or(
			cmp.Compare(violated[b.Workload], violated[a.Workload]), cmp.Compare(a.Workload, b.Workload),
			cmp.Compare(min(1, len(b.Violations)), min(1, len(a.Violations))), cmp.Compare(a.Checker, b.Checker))
	})
	var byWorkload [][]*checkResult
	for i, c := range sorted {
		if i == 0 || sorted[i-1].Workload != c.Workload {
			byWorkload = append(byWorkload, nil)
		}
		byWorkload[len(byWorkload)-1] = append(byWorkload[len(byWorkload)-1], c)
	}
	return byWorkload
}

func (c *checkResult) add(v load.Verdict, r *Run) {
	c.Objects++
	c.Checked += v.Checked
	for name, n := range v.Counts {
		c.Counts[name] += n
	}
	for _, violation := range v.Violations {
		c.Violations = append(c.Violations, v.Object+": "+r.withTimes(violation))
	}
}

// CountsText returns the counts as text, such as "3 holds lost, 12 succeeded".
func (c *checkResult) CountsText() string {
	var texts []string
	for _, name := range slices.Sorted(maps.Keys(c.Counts)) {
		texts = append(texts, formatCount(c.Counts[name])+" "+name)
	}
	return strings.Join(texts, ", ")
}
