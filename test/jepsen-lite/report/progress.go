package report

import (
	"fmt"
	"slices"
	"time"
)

// ProgressWindow is how long throughput is measured during a fault that the cluster must tolerate. The
// window starts one recovery limit after the fault was injected.
const ProgressWindow = 5 * time.Second

// minProgress is the share of the throughput before the first fault that the window must reach. It is low
// because the machine's speed varies, and because the workloads wait for each other.
const minProgress = 0.2

// withoutProgress describes the tolerated faults during which throughput did not recover.
func (r *Run) withoutProgress() (problems []string) {
	successes := r.successes()
	rate := func(from, to int64) float64 {
		i, _ := slices.BinarySearch(successes, from)
		j, _ := slices.BinarySearch(successes, to)
		return float64(j-i) / time.Duration(to-from).Seconds()
	}
	for _, f := range r.Faults {
		if f.ProgressFrom == 0 {
			continue
		}
		healthy, during := rate(r.Begin, r.Faults[0].Begin), rate(f.ProgressFrom, f.ProgressFrom+int64(ProgressWindow))
		if during <= minProgress*healthy {
			problems = append(problems, fmt.Sprintf("progress: %.0f operations per second succeeded during %q (%s), and %.0f before the first fault",
				during, f.Kind, f.Target, healthy))
		}
	}
	return problems
}
