package main

// capacityBugs are in how the leader keeps the state within the nodes' memory and disks.
func capacityBugs() []bug {
	const guard, tests = "internal/server/capacity/guard.go", "internal/server "
	const drills = clusterSimulation + " only=shop with=crowded steps=0"
	return []bug{
		{"capacity-leader-only", "the leader ignores the limits of other voters", drills, []edit{{
			"internal/node/capacity.go", "		if m.Voter &&", "		if !m.Voter &&",
		}}},
		{"capacity-drops-seq", "a rejected op loses its sequence number", drills, []edit{{
			"internal/server/admission/growth.go", "Seq: op.Seq, ", "Seq: op.Seq + 1, ",
		}}},
		{"capacity-uncommitted", "ops that are not yet applied do not count", tests + "TestUncommittedOpsCountAgainstCapacity", []edit{{
			guard, "Payloads: g.pendingPayloads.Load(), ", "",
		}}},
		{"capacity-no-locks", "existing payloads use up the share for locks", tests + "TestPayloadsAreRejectedFirst", []edit{{
			"internal/server/capacity/share.go", "min(lent, pool+min(reserve, l.Reserve/2))", "lent",
		}}},
		{"capacity-idle-watches", "an idle watch is charged for its largest buffers, and counts against locks", clusterSimulation, []edit{{
			"internal/server/admission/watch.go", "	if err != nil {\n", "	if err == nil {\n		s.charge(capacity.Coordination, 160<<10)\n	} else {\n",
		}}},
		{"capacity-no-results", "a worker cannot store its result on a full cluster", clusterSimulation, []edit{{
			"internal/server/capacity/overdraft.go", "!r.HoldsJob && !r.Finishes", "!r.Finishes",
		}}},
		{"capacity-smallest-disk", "the smallest disk limits the cluster", clusterSimulation, []edit{{
			"internal/server/capacity/limit.go", "disks[min(max(spare, 0), len(disks)):]", "disks",
		}}},
		{"capacity-dead-letters", "a rejection uses up an attempt of a job", drills, []edit{{
			"internal/core/machine/deliveries.go", "OverLimit: op.OverLimit, ", "",
		}}},
	}
}
