package report

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"coordd.dev/test/jepsen-lite/history"
	"coordd.dev/test/jepsen-lite/load"
)

// A Run describes one run: its settings, its faults, the operations of its clients, and the verdicts.
type Run struct {
	Seed    uint64    `json:"seed"`
	Command string    `json:"command"` // repeats the run, with the same seed
	Version string    `json:"version"` // of coordd
	Engine  string    `json:"engine"`
	Nodes   int       `json:"nodes"`
	Clients int       `json:"clients"` // client processes
	Machine string    `json:"machine"` // such as "2 cores, linux/amd64, in namespaces"
	Started time.Time `json:"started"`

	// RecoveryLimit is how soon after the end of a fault operations must succeed again. 0 means 5 s.
	// RecoveryReason explains the limit, which depends on the engine.
	RecoveryLimit  time.Duration `json:"settle"`
	RecoveryReason string        `json:"settleWhy"`

	// Begin is when the clients began, and End when they were told to stop. Both are readings of
	// history.Now. Operations after End read the final state.
	Begin int64 `json:"begin"`
	End   int64 `json:"end"`

	Faults  []history.Fault `json:"faults"`
	Skipped []SkippedFault  `json:"skipped"`

	About    map[string]string `json:"about"` // by workload: what it does and what its checkers require
	Verdicts []load.Verdict    `json:"verdicts"`

	// Operations has the operations of all clients in the order of their calls. The JSON does not have
	// them, because they are in the history files.
	Operations []*history.Op `json:"-"`

	FenceViolations int `json:"fenceViolations"` // writes that were accepted after one with a higher token
	LateWrites      int `json:"lateWrites"`      // writes that were refused because of their token
	LostUpdates     int `json:"lostUpdates"`     // of the register without fencing

	Passes      int `json:"passes"`      // times that a Mutex was locked and unlocked in a loop
	LocalPasses int `json:"localPasses"` // of these, those for which the cluster certainly granted no lock

	// Failures has all other problems, such as a node that ended by itself. The first line of each is
	// its title.
	Failures []string `json:"failures"`
}

// A SkippedFault is a kind of fault that this run could not have.
type SkippedFault struct {
	Kind   string `json:"kind"`
	Reason string `json:"reason"` // such as "needs root"
}

// Problems returns everything that is wrong with the run, one line each. The run has passed if there is
// nothing.
func (r *Run) Problems() []string {
	var problems []string
	if !slices.ContainsFunc(r.Operations, func(o *history.Op) bool { return o.Outcome == history.OK }) {
		problems = append(problems, "no operation succeeded")
	}
	if len(r.Verdicts) == 0 {
		problems = append(problems, "nothing was checked")
	}
	for _, f := range r.Failures {
		title, _, _ := strings.Cut(strings.TrimSpace(f), "\n")
		problems = append(problems, title)
	}
	if r.FenceViolations > 0 {
		problems = append(problems, fmt.Sprintf("fencing: %s accepted after a write with a higher token", countOf(r.FenceViolations, "write")))
	}
	for _, v := range r.Verdicts {
		for _, violation := range v.Violations {
			problems = append(problems, fmt.Sprintf("%s of %s: %s", v.Checker, v.Object, r.withTimes(violation)))
		}
	}
	for _, f := range r.withoutRecovery() {
		problems = append(problems, fmt.Sprintf("recovery: no operation succeeded within %v after the end of %q (%s)", r.recoveryLimit(), f.Kind, f.Target))
	}
	return append(problems, r.withoutProgress()...)
}

// WriteJSON writes the run with its [Figures] and problems, but without the operations.
func (r *Run) WriteJSON(w io.Writer) error {
	out := json.NewEncoder(w)
	out.SetIndent("", "  ")
	if err := out.Encode(struct {
		*Run
		Figures  Figures  `json:"figures"`
		Problems []string `json:"problems"`
	}{r, r.Figures(), r.Problems()}); err != nil {
		return fmt.Errorf("write run: %w", err)
	}
	return nil
}

// end returns End. If the run was cut short and has none, it returns the time of the last call.
func (r *Run) end() int64 {
	if r.End > r.Begin {
		return r.End
	}
	last := r.Begin
	for _, o := range r.Operations {
		last = max(last, o.Call)
	}
	return last
}

func (r *Run) duration() time.Duration { return time.Duration(r.end() - r.Begin) }
