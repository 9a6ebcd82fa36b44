package trial

import (
	"fmt"
	"slices"
	"strings"
	"time"
)

// A Result is what happened in a run.
type Result struct {
	Settings  string   // for people
	Workloads []string // that ran
	Taken     []int    // the numbers of the steps that caused a fault; the others found nothing to do

	Virtual    time.Duration // how long the run lasted in virtual time
	Entries    int           // committed entries of the log
	Operations int           // of the workloads

	// Reached counts the situations and the kinds of faults. Those that the run did not reach have 0. It also counts
	// the features that the run exercised: commands by type ("*machine.Frame"), ops and result codes by type and value
	// ("core.Code(3)"), and RPCs by full name ("coord.v1.LockService.Lock").
	Reached map[string]int

	// Digest is a hash of the times at which the nodes stored and applied each entry. Runs with the same digest
	// were the same.
	Digest uint64

	Violation *Violation // the first one, or nil
	Trace     []Line     // only with a violation, or on request
}

// A Violation is a promise that was broken.
type Violation struct {
	Check string // such as "log matching"; the same for violations of the same kind
	Text  string
}

// A Line is an event of a run.
type Line struct {
	At   time.Duration // virtual time since the run began
	Who  string        // a node or a client; empty for the simulation
	Text string
	Log  bool // the line is from the log of a node or a client
}

// String formats a line of a trace.
func (l Line) String() string { return fmt.Sprintf("%10.6fs %-8s %s", l.At.Seconds(), l.Who, l.Text) }

// Story returns the last n lines of the trace that are not from a log, and then the violation.
func (r *Result) Story(n int) string {
	lines := slices.DeleteFunc(slices.Clone(r.Trace), func(l Line) bool { return l.Log })
	var text strings.Builder
	if len(lines) > n {
		fmt.Fprintf(&text, "(%d earlier lines)\n", len(lines)-n)
	}
	for _, l := range lines[max(0, len(lines)-n):] {
		fmt.Fprintln(&text, l)
	}
	if r.Violation != nil {
		fmt.Fprintf(&text, "%s: %s\n", r.Violation.Check, r.Violation.Text)
	}
	return text.String()
}
