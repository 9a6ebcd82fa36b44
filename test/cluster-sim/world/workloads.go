package world

import (
	"slices"

	"coordd.dev/test/cluster-sim/contract"
	"coordd.dev/test/jepsen-lite/load"
)

// workloads returns the workloads that a seed chooses from.
func workloads() []load.Workload { return slices.Concat(load.Workloads(), contract.Workloads()) }

// countScenarios counts the scenarios of package contract that have passed.
func (r *record) countScenarios(v *load.Verdict) {
	if v.Checker == contract.Checker {
		for name, n := range v.Counts {
			r.count(situation("scenario: "+name), n)
		}
	}
}
