package world

import (
	"math/rand/v2"
	"slices"

	"coordd.dev/test/cluster-sim/contract"
	"coordd.dev/test/jepsen-lite/load"
)

// workloads returns the workloads that a seed chooses from.
func workloads() []load.Workload { return slices.Concat(load.Workloads(), contract.Workloads()) }

// drawWorkloads chooses the workloads of a seed. The workload "batch" accompanies the others that use channels. Drawing
// from a longer list would change the faults of every seed, including those that CI and the planted bugs rely on.
func drawWorkloads(r *rand.Rand) (chosen []load.Workload) {
	all := workloads()
	at := slices.IndexFunc(all, func(l load.Workload) bool { return l.Name == "batch" })
	batch, others := all[at], slices.Concat(all[:at], all[at+1:])
	for _, i := range r.Perm(len(others))[:oneOf(r, 1, 1, 2, 3)] {
		chosen = append(chosen, others[i])
	}
	if slices.ContainsFunc(chosen, func(l load.Workload) bool { return l.Name == "channel" || l.Name == "queue" }) {
		chosen = append(chosen, batch)
	}
	return chosen
}

// countScenarios counts the scenarios of package contract that have passed.
func (r *record) countScenarios(v *load.Verdict) {
	if v.Checker == contract.Checker {
		for name, n := range v.Counts {
			r.count(situation("scenario: "+name), n)
		}
	}
}
