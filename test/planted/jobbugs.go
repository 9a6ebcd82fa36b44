package main

// jobBugs are in how the state machine and the server handle failing jobs (rule E15).
func jobBugs() []bug {
	const (
		dir     = "internal/core/machine/"
		catcher = simulation + " kinds=chan jobs=true failures=true"
		traces  = "internal/core/machine TestTraces"
	)
	return []bug{
		{"job-stays-fresh", "a worker that is backing off receives failed jobs", catcher, []edit{{
			"channel/failure.go", "		d.failed = true\n", "",
		}}},
		{"job-fresh-goes-first", "a receive of fresh jobs keeps failed ones from the receivers behind it", catcher, []edit{{
			"internal/core/waitqueue/waiter.go", "Place{math.MinInt32, 1, w.Ticket}", "Place{max(math.MinInt32, w.Priority), 0, w.Ticket}",
		}}},
		{"job-single-attempt", "a broken worker turns all jobs that have only one attempt into dead letters", catcher, []edit{{
			"channel/buffer.go", "ok && c.policy.MaxAttempts != 1", "ok",
		}}},
		{"job-fresh-since-upgrade", "a job that failed before the upgrade stays fresh when it is requeued", traces, []edit{{
			"channel/delivery.go", "t.tracksJobs && d.attempts > 0", "false",
		}}},
		{"job-text-decides", "the text of a job's error can disable max_attempts", traces, []edit{{
			dir + "deliveries.go", " && m.version < core.VersionOfJobs {\n		how.OverLimit = ", " {\n		how.OverLimit = how.OverLimit || ",
		}}},
		{"job-dead-host", "each idle worker of a dead host costs a job an attempt", "internal/core/machine TestDeadHostCostsAtMostOneAttempt", []edit{{
			dir + "deliveries.go", "> l.TTL/2", "> l.TTL",
		}}},
		{"job-crashes-forever", "a job that crashes its workers never runs out of attempts", traces, []edit{{
			dir + "deliveries.go", "> l.TTL/2", "> l.TTL/4",
		}}},
		{"job-no-waits", "idle workers use up the waits that jobs need", "internal/core/machine TestJobsMayWaitBeyondTheQuota", []edit{{
			dir + "admit.go", "AdmitWait(jobs)", "AdmitWait(min(jobs, 0))",
		}}},
		{"job-overdraft-receives", "idle workers use up the overdraft of waits too", "internal/core/machine TestJobsMayWaitBeyondTheQuota", []edit{{
			dir + "admit.go", "bool { return a.Ack })", "bool { return a.Fresh })",
		}}},
		{"job-new-id", "a job gets a new ID when it fails", catcher, []edit{{
			"channel/jobs.go", "e.id = e.idAt(sendNumber)", "e.id = 0",
		}}},
		{"job-removed-returns", "a running job that was removed is retried", catcher, []edit{{
			"channel/jobs.go", "d.removed = true", "d.removed = false",
		}}},
		{"job-page-restarts", "a page of ready jobs starts at the first one of its priority", "channel TestCursorOutlivesItsJob", []edit{{
			"channel/jobs.go", "int32(-from.Major), from.Minor", "int32(-from.Major), 0",
		}}},
		{"job-payload-readable", "read permission reveals the payloads of jobs", "internal/server TestPayloadsNeedThePermissionToReceive", []edit{{
			"internal/server/jobs.go", "s.admission.MayAcquire(ctx, on)", "s.admission.MayRead(ctx, on)",
		}}},
	}
}

// backlogBugs are in the size limit of channels (rule E7).
func backlogBugs() []bug {
	const dir, tests = "internal/core/machine/", "internal/core/machine "
	return []bug{
		{"backlog-senders-sleep", "senders keep waiting when the size limit rises", tests + "TestSendersBlockAtTheSizeLimit", []edit{{
			dir + "quotas.go", "m.markRunnable(on, core.SideSend)", "m.markRunnable(on, core.SideRecv)",
		}}},
		{"backlog-limit-restored", "a restored cluster uses the size limit of the old nodes", tests + "TestJobsSurviveABackup", []edit{{
			dir + "restore.go", "	from.channels.SetClusterLimit(m.channels.ClusterLimit())\n", "",
		}}},
		{"backlog-too-early", "version 11 accepts a capacity that older nodes reject", tests + "TestVersionsOfJobs", []edit{{
			dir + "replay.go", "m.version >= core.VersionOfBacklogs {", "m.version >= core.VersionOfBacklogs-1 {",
		}}},
	}
}
