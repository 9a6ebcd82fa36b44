package main

// capacityBugs are in how the leader keeps the state within the nodes' memory and disks.
func capacityBugs() []bug {
	const guard, tests = "internal/server/capacity/guard.go", "internal/server "
	return []bug{
		{"capacity-leader-only", "the leader ignores the limits of other voters", clusterSimulation + " shop", []edit{{
			"internal/node/capacity.go", "		if m.Voter &&", "		if !m.Voter &&",
		}}},
		{"capacity-drops-seq", "a rejected op loses its sequence number", clusterSimulation + " shop", []edit{{
			"internal/server/admission/growth.go", "Seq: op.Seq, ", "Seq: op.Seq + 1, ",
		}}},
		{"capacity-uncommitted", "ops that are not yet applied do not count", tests + "TestUncommittedOpsCountAgainstCapacity", []edit{{
			guard, "Payloads: g.pendingPayloads.Load(), ", "",
		}}},
		{"capacity-no-locks", "existing payloads use up the share for locks", tests + "TestPayloadsAreRejectedFirst", []edit{{
			"internal/server/capacity/share.go", "min(lent, pool+min(reserve, l.Reserve/2))", "lent",
		}}},
	}
}
