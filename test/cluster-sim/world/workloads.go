package world

import "coordd.dev/test/jepsen-lite/load"

// workloads returns the workloads that a seed chooses from.
func workloads() []load.Workload { return load.Workloads() }
