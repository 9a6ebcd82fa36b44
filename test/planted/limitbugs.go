package main

// limitBugs make a limit or a cleanup interfere with work that it should leave alone.
func limitBugs() []bug {
	const machine, dir = "internal/core/machine ", "internal/core/machine/"
	return []bug{
		{"work-fills-session", "the elements that a worker holds leave no room for the calls of its jobs", machine + "TestHeldElementsLeaveRoomForWork", []edit{
			{dir + "sessionlimits.go", "m.version < core.VersionOfExactLimits && m.sessions.AtByteLimit(s)", "m.sessions.AtByteLimit(s)"},
			{dir + "sessionlimits.go", "return m.version < core.VersionOfExactLimits", "return true"},
			{dir + "sessionlimits.go", "case m.version < core.VersionOfExactLimits:", "case true:"},
		}},
		{"waits-quota-before-park", "the waits quota rejects calls that would not wait", machine + "TestWaitQuotasApplyOnlyToCallsThatWait", []edit{{
			dir + "admit.go", "if !exact && !op.Try {", "if !op.Try {",
		}}},
		{"delete-empties-channel", "a bulk deletion empties a channel in steps, and can leave it partly emptied", "internal/server TestChannelIsDeletedAtomically", []edit{{
			"internal/server/cleanup.go", "	return s.continueDeletion(", `	if kind == core.Channel {
		r, err := s.takeSteps(ctx, action, &machine.DeleteObjects{From: core.Object{Kind: kind, Name: prefix}, Prefix: prefix})
		return &coordv1.DeleteObjectsResponse{Progress: progressOf(r)}, err
	}
	return s.continueDeletion(`,
		}}},
	}
}

// quotaModel is the test that compares quotas and idle timeouts with the reference model.
const quotaModel = "internal/core/machine TestQuotasAgainstModel"

// quotaBugs charge the wrong client or reject the wrong calls, but keep the ledger consistent.
func quotaBugs() []bug {
	const admit, ledger = "internal/core/machine/admit.go", "internal/core/quota/ledger.go"
	return []bug{
		{"quota-off-by-one", "a client cannot use the last unit of its quota", quotaModel, []edit{{
			ledger, "own.Used+d.own > own.Limit", "own.Used+d.own >= own.Limit",
		}}},
		{"quota-no-reserve", "large clients can use the reserve for small ones", quotaModel, []edit{{
			ledger, "available -= all.Limit / 10", "",
		}}},
		{"quota-blocks-overwrite", "a full cluster rejects an overwrite that adds nothing", quotaModel, []edit{{
			ledger, "total: n - freed", "total: n",
		}}},
		{"quota-blocks-once", "a running once cannot store its result", quotaModel, []edit{{
			ledger, ", overdraft: OnceOverdraft", "",
		}}},
		{"quota-blocks-jobs", "a producer takes the overdraft that jobs need for their results", "internal/core/machine TestPipelineDrainsAtItsQuota", []edit{{
			ledger, "max(forJobs-d.send.Backlog, 0)", "forJobs + d.send.Size",
		}}},
		{"quota-blocks-select", "one arm over its quota rejects a select that has another ready arm", quotaModel, []edit{{
			admit, "code == core.Limit || code == core.Full", "code == core.Full",
		}}},
		{"quota-unlimited-waits", "a call parks without a check of the waits quota", quotaModel, []edit{{
			admit, "case m.version < core.VersionOfExactLimits: //", "case true: //",
		}}},
		{"quota-before-upgrade", "the quota rules of version 10 apply in version 9", "internal/core/machine TestReleasedBehavior", []edit{{
			admit, "exact := m.version >= core.VersionOfExactLimits", "exact := true",
		}}},
		{"quota-dead-letter-owner", "a dead letter is charged to the creator of its channel", quotaModel, []edit{{
			"channel/deadletter.go", "owner: d.owner", "owner: c.owner",
		}}},
	}
}

// idleBugs delete an object that has an idle timeout at the wrong time.
func idleBugs() []bug {
	const dir = "internal/core/machine/"
	return []bug{
		{"idle-ignores-read", "a read does not restart the idle timeout", quotaModel, []edit{{
			dir + "machine.go", "m.markUsed(c.On)", "",
		}}},
		{"idle-ignores-release", "a release does not restart the idle timeout", quotaModel, []edit{{
			dir + "release.go", "m.markUsed(a.On)", "",
		}}},
		{"idle-after-resize", "a resized semaphore keeps its idle timeout", quotaModel, []edit{{
			dir + "semaphores.go", "m.stopIdleTimer(on)", "",
		}}},
		{"idle-existing-map", "an op sets the idle timeout of a map that it did not create", quotaModel, []edit{{
			dir + "idle.go", "op.Type == OpMap && !m.exists(op.On)", "op.Type == OpMap && op.On.Kind == core.Map",
		}}},
		{"idle-lost-in-use", "a semaphore that is held when its idle timeout expires is never deleted", quotaModel, []edit{{
			dir + "idle.go", "		m.markUsed(on)\n", "		m.stopIdleTimer(on)\n",
		}}},
	}
}
