package main

// limitBugs make a limit or a cleanup interfere with work that it should leave alone.
func limitBugs() []bug {
	const machine, dir = "internal/core/machine ", "internal/core/machine/"
	return []bug{
		{"work-fills-session", "the elements that a worker holds leave no room for the calls of its jobs", machine + "TestHeldElementsLeaveRoomForWork", []edit{
			{dir + "sessionlimits.go", "m.version < versionOfExactLimits && m.sessions.AtByteLimit(s)", "m.sessions.AtByteLimit(s)"},
			{dir + "sessionlimits.go", "return m.version < versionOfExactLimits", "return true"},
			{dir + "sessionlimits.go", "case m.version < versionOfExactLimits:", "case true:"},
		}},
		{"waits-quota-before-park", "the waits quota rejects calls that would not wait", machine + "TestWaitQuotasApplyOnlyToCallsThatWait", []edit{{
			dir + "admit.go", "if !exact && !op.Try {", "if !op.Try {",
		}}},
		{"delete-empties-channel", "a bulk deletion empties a channel in steps, and can leave it partly emptied", "internal/server TestChannelIsDeletedAtomically", []edit{{
			"internal/server/cleanup.go", "Version >= machine.VersionOfExactCleanup {", "Version >= machine.VersionOfExactCleanup && kind != core.Channel {",
		}}},
	}
}
