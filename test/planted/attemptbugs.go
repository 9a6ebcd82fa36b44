package main

// attemptBugs let failures elsewhere delay valid jobs, or use up their attempts.
func attemptBugs() []bug {
	const drills, tests = clusterSimulation + " jobs", "client "
	return []bug{
		{"jobs-stalled", "a failing worker delays fresh jobs too", drills, []edit{{
			"client/pacer.go", "if ch.session.isUpgraded(ctx) {", "if false {",
		}}},
		{"jobs-no-backoff", "a failing worker retries jobs at full speed", drills, []edit{{
			"internal/rpc/retry/worker.go", "min(interval, b.Max), time.Now()", "min(interval, time.Millisecond), time.Now()",
		}}},
		{"jobs-no-trust", "a healthy worker takes minutes to retry a few bad jobs", tests + "TestBackoffOfAHealthyWorker", []edit{{
			"internal/rpc/retry/worker.go", "b.trust > 0", "false",
		}}},
		{"jobs-blind-trust", "a worker that sees only retries uses them up in an outage", tests + "TestBackoffInAnOutageThatOneWorkerNoticesFirst", []edit{{
			"internal/rpc/retry/worker.go", "b.trust -= secondAttemptCost", "b.trust -= 0",
		}}},
		{"jobs-dead-host", "a job loses an attempt to each idle worker of a dead host", drills, []edit{{
			"internal/core/machine/deliveries.go", "how.unused = -survived", "how.unused = m.version < core.FirstVersion && -survived",
		}}},
		{"jobs-hasty-stop", "a worker that stops during a failover leaves its receive behind", drills, []edit{
			{"client/close.go", "limit = withdrawTimeout", "limit = closeTimeout"},
			{"client/work.go", "	ch.session.awaitWithdrawal(w.answering, &w.open)\n", ""},
		}},
		{"jobs-over-limit", "a job that runs into a quota loses an attempt", tests + "TestOnlyErrLimitSavesAnAttempt", []edit{{
			"client/delivery.go", "OverLimit: isOverLimit(reason)", "OverLimit: false",
		}}},
		{"jobs-starved-retries", "the failures of fresh jobs postpone all retries", tests + "TestSteadyArrivalsDoNotStarveRetries", []edit{{
			"internal/rpc/retry/worker.go", "case attempt > 1:", "case attempt > 0:",
		}}},
	}
}
