package main

// teamBugs are in quotas and cleanups.
func teamBugs() []bug {
	const machine, ledger = "internal/core/machine ", "internal/core/quota/ledger.go"
	return []bug{
		{"team-takes-all", "one client may use the whole limit of the cluster", machine + "TestReserveOfSessions", []edit{{
			ledger, "share = (share + 1) / 2", "share++",
		}}},
		{"team-locks-out-admin", "a full cluster refuses the sessions of administrators", machine + "TestReserveOfSessions", []edit{{
			ledger, " || l.load(c).quota.Admin", "",
		}}},
		{"team-pays-for-others", "an element counts to the creator of its channel", machine + "TestBytesCountToTheirWriter", []edit{{
			"channel/channel.go", "owner: r.ledger.ClientOf(id.Session)", "owner: c.owner",
		}}},
		{"team-usage-lost", "a node that restores a snapshot forgets what is used", machine + "TestQuotasInRandomHistories", []edit{{
			"internal/core/machine/load.go", "m.ledger.Recount(m.charges)", "",
		}}},
		{"team-purge-leaves-delayed", "a purge leaves delayed elements", machine + "TestPurge", []edit{{
			"channel/operator.go", "|| aside && onlyDelayed", "|| !aside",
		}}},
		{"team-limit-unnamed", "a refusal on a stream is a bare number", "internal/server TestRefusalsNameTheLimit", []edit{{
			"internal/server/stream/attach.go", "a.admission.ExplainLimit(a.caller, o)", `""`,
		}}},
		{"team-foreign-token", "a page token deletes outside the prefix whose rights were checked", "internal/server TestCleanupCalls", []edit{{
			"internal/server/cleanup.go", " && step.Prefix == prefix", "",
		}}},
	}
}
