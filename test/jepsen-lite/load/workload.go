package load

import (
	"context"
	"fmt"
	"strings"
	"time"

	"coordd.dev/test/jepsen-lite/history"
)

// A Workload is one way to use a cluster, with its checkers.
type Workload struct {
	Name    string // also the first part of the names of its objects, as in "mutex/hot"
	About   string // for the report: what the workload does, and what must be true
	Threads int    // number of workers in each process

	// TTL is the lease of the sessions. 0 means the default of the test.
	TTL time.Duration

	// UnlockPanics has Unlock panic if a lock was lost. Otherwise the client ignores that.
	UnlockPanics bool

	// Run is the work of one worker. It returns when ctx ends.
	Run func(ctx context.Context, w *Worker)

	// Final runs once, in its own process, after all faults and all calls of Run have ended. It
	// reads what must be left, and records that in the same history. It may be nil.
	Final func(ctx context.Context, w *Worker) error

	// Check returns what the history proves. It gets the operations of this workload only, ordered
	// by the time of the call.
	Check func(ops []*history.Op) []Verdict
}

// Workloads returns all workloads.
func Workloads() []Workload {
	return []Workload{
		mutexWorkload(),
		shortLeaseWorkload(),
		loopWorkload(),
		rwMutexWorkload(),
		semaphoreWorkload(),
		electionWorkload(),
		fencedRegisterWorkload(),
		unfencedRegisterWorkload(),
		churnWorkload(),
		channelWorkload(),
		mapWorkload(),
		waitGroupWorkload(),
		onceWorkload(),
		watchWorkload(),
		condWorkload(),
		selectWorkload(),
		limiterWorkload(),
		slotsWorkload(),
		minHoldWorkload(),
		expiryWorkload(),
		queueWorkload(),
		redisWorkload(),
		jsonWorkload(),
		shardsWorkload(),
		flightWorkload(),
		batchWorkload(),
	}
}

// A Verdict is what one checker found in the history of a workload, or of one of its objects.
type Verdict struct {
	Checker    string         `json:"checker"` // such as "mutual exclusion"
	Object     string         `json:"object"`  // such as "mutex/hot", or the name of the workload
	Checked    int            `json:"checked"` // number of operations that the checker looked at
	Violations []string       `json:"faults"`  // with the IDs of the operations; empty if the check passed
	Counts     map[string]int `json:"counts,omitempty"`
	Unjudged   []string       `json:"unjudged,omitempty"` // cases that the checker is about, but the history lacks
}

// OfEffort reports whether the verdict says only whether the history is long and varied enough to prove
// something. Short runs may fail it.
func (v *Verdict) OfEffort() bool {
	return v.Checker == "coverage" || strings.HasPrefix(v.Checker, "progress")
}

// maxViolations limits the violations that a verdict lists.
const maxViolations = 20

func (v *Verdict) violationf(format string, args ...any) {
	switch n := len(v.Violations); {
	case n < maxViolations:
		v.Violations = append(v.Violations, fmt.Sprintf(format, args...))
	case n == maxViolations:
		v.Violations = append(v.Violations, "There are more violations.")
	}
}

func (v *Verdict) count(name string, n int) {
	if v.Counts == nil {
		v.Counts = map[string]int{}
	}
	v.Counts[name] += n
}

// expect notes which of these counts are 0. That is no violation, because they depend on the faults and their timing.
func (v *Verdict) expect(counts ...string) {
	for _, name := range counts {
		if v.Counts[name] == 0 {
			v.Unjudged = append(v.Unjudged, name)
		}
	}
}

// CheckProgress checks that at least one operation a second succeeded, from the first operation to the
// last. With fewer, the other checkers prove nothing.
func CheckProgress(w Workload, ops []*history.Op) Verdict {
	v := Verdict{Checker: "progress", Object: w.Name, Checked: len(ops)}
	if len(ops) == 0 {
		v.violationf("The history has no operations.")
		return v
	}
	succeeded := 0
	for _, o := range ops {
		if o.Outcome == history.OK {
			succeeded++
		}
	}
	v.count("succeeded", succeeded)
	if span := time.Duration(ops[len(ops)-1].Call - ops[0].Call); float64(succeeded) < max(1, span.Seconds()) {
		v.violationf("Only %d of %d operations succeeded in %v.", succeeded, len(ops), span.Round(time.Second))
	}
	return v
}

// coverageOps is the number of operations after which a workload must have covered all events that
// its checkers are about.
const coverageOps = 3000

// withCoverage appends a verdict that checks whether the workload has covered some events: none of these
// counts may be 0, because the rules about such an event would not have been tested. Histories with
// fewer than coverageOps operations pass.
func withCoverage(workload string, ops []*history.Op, verdicts []Verdict, counts ...string) []Verdict {
	coverage := Verdict{Checker: "coverage", Object: workload}
	for _, name := range counts {
		n := 0
		for _, v := range verdicts {
			n += v.Counts[name]
		}
		if n == 0 && len(ops) >= coverageOps {
			coverage.violationf("None of the %d operations covered this case: %s.", len(ops), name)
		}
		coverage.Checked += n
	}
	return append(verdicts, coverage)
}

// byObject groups operations by object, and keeps their order.
func byObject(ops []*history.Op) map[string][]*history.Op {
	groups := map[string][]*history.Op{}
	for _, o := range ops {
		groups[o.Object] = append(groups[o.Object], o)
	}
	return groups
}

// byParent groups operations by their Parent, and keeps their order.
func byParent(ops []*history.Op) map[history.ID][]*history.Op {
	groups := map[history.ID][]*history.Op{}
	for _, o := range ops {
		groups[o.Parent] = append(groups[o.Parent], o)
	}
	return groups
}

// FastestClock is the highest rate of the clock of a node or a client that the checkers allow for. They
// assume no lowest rate of the cluster clock, because it stops while there is no leader.
const FastestClock = 1.05

// earliestEnd returns the first time in a history at which d can have passed on the cluster clock since begin.
func earliestEnd(begin int64, d time.Duration) int64 { return begin + int64(float64(d)/FastestClock) }

// workloadOf returns the name of the workload that the operations belong to.
func workloadOf(ops []*history.Op) string {
	if len(ops) == 0 {
		return ""
	}
	name, _, _ := strings.Cut(ops[0].Object, "/")
	return name
}
