package main

// revokeBugs are in the revocation of a single hold.
func revokeBugs() []bug {
	const dir, traces = "internal/core/machine/", "internal/core/machine TestTraces"
	return []bug{
		{"hold-recall-lost", "a client that attaches a new stream does not learn that a hold was revoked", traces, []edit{{
			dir + "sessions.go", "m.sessions.RecallsOf(a.Session)", "m.sessions.RecallsOf(0)",
		}}},
		{"hold-recall-ignored", "a client can keep a revoked hold for as long as it renews", traces, []edit{{
			dir + "machine.go", "m.sessions.RecallOverdue(s, m.clock)", "m.sessions.RecallOverdue(s, 0)",
		}}},
		{"hold-taken-early", "a revocation without now ends the hold while its client uses it", simulation, []edit{{
			dir + "revoke.go", "	case r.Now:\n", "	case r.Now || len(h.Arms) == 1:\n",
		}}},
	}
}
