package main

// teamBugs are in what lets teams share a cluster: quotas, cleanups, rights and backups.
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
			"channel/channel.go", "owner: t.ledger.ClientOf(id.Session)", "owner: c.owner",
		}}},
		{"team-usage-lost", "a node that restores a snapshot forgets what is used", machine + "TestQuotasInRandomHistories", []edit{{
			"internal/core/machine/load.go", "m.ledger.Recount(m.charges)", "",
		}}},
		{"team-purge-leaves-delayed", "a purge leaves delayed elements", machine + "TestPurge", []edit{{
			"channel/operator.go", "|| aside && onlyDelayed", "|| !aside",
		}}},
		{"team-limit-unnamed", "a refusal on a stream is a bare number", "internal/server TestRefusalsNameTheLimit", []edit{{
			"internal/server/stream/attach.go", "a.admission.ExplainLimit(a.caller, o)", `o.Data = ""`,
		}}},
		{"team-foreign-token", "a page token deletes outside the prefix whose rights were checked", "internal/server TestCleanupCalls", []edit{{
			"internal/server/deletion.go", " || d.prefix != prefix", "",
		}}},
		{"team-backup-too-large", "a restore takes less than a cluster holds", machine + "TestRestoreOfAnySize", []edit{{
			"internal/core/machine/restore.go", "version >= core.VersionOfLargeRestores || ", "",
		}}},
		{"team-deny-literal", "a deny rule with a star inside denies nothing", "internal/server/rights TestDenyRulesDenyWhatWasMeant", []edit{{
			"internal/server/rights/file.go", "r.pattern = newPattern(meant)", "",
		}}},
		{"team-no-principal", "a session does not show its principal", "internal/server TestSessionsHaveTheirPrincipal", []edit{{
			"internal/server/protocol/frame.go", "Clip(principal, core.MaxName)", `""`,
		}}},
		{"team-deadlock-untold", "explain advises to wait for a deadlock", "cmd/coordctl TestDeadlockIsExplained", []edit{{
			"internal/cli/inspect/explain.go", "graph = fetchContention(", "_ = fetchContention(",
		}}},
	}
}
