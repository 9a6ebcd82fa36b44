package main

// batchBugs are in prefetching, and in the handling of jobs that crash their workers (rules E16 and E17).
func batchBugs() []bug {
	const (
		deliveries  = "internal/core/machine/deliveries.go"
		model       = "internal/core/machine TestPrefetchAgainstModel"
		returned    = "m.channels.Undeliver(id, s.arm.On, !how.unused, s.indexes)"
		underFaults = clusterSimulation + " only=batch"
		killer      = "client TestJobThatKillsItsWorkers"
	)
	return []bug{
		{"batch-lost-in-crash", "the jobs of a batch are dropped when its worker dies", underFaults, []edit{{
			deliveries, returned, "if why == EndExpired || why == EndReplaced {\nm.channels.Ack(id, s.arm.On, s.indexes)\nreturn\n}\n" + returned,
		}}},
		{"batch-acks-wrong-job", "a worker acknowledges a job of its batch that has not started", underFaults, []edit{{
			"client/batch.go", "append(b.acks, m.index)", "append(b.acks, int32(b.size-1)-m.index)",
		}}},
		{"batch-charges-unstarted", "the jobs that a worker has not started lose an attempt", underFaults, []edit{{
			"channel/delivery.go", "		d.attempts--\n", "		if len(indexes) == 1 {\nd.attempts--\n}\n",
		}}},
		{"batch-shares-tokens", "the next hold gets the token of a job in a batch", model, []edit{{
			"internal/core/machine/grant.go", "core.Token(len(*r.Batch)-1)", "0",
		}}},
		{"batch-crashes-forever", "a job that crashes its workers is prefetched again, so it keeps its attempts", model, []edit{{
			"channel/batch.go", "!at.lost && ", "",
		}}},
		{"batch-hoards", "prefetched jobs wait behind a slow job", "client TestSlowJobsDoNotHoldUpOthers", []edit{{
			"client/prefetch.go", "time.AfterFunc(maxPrefetchWait, ", "time.AfterFunc(100*maxPrefetchWait, ",
		}}},
		{"batch-overtakes", "prefetched jobs overtake a job that was requeued", "client TestPrefetchedJobOutcomes", []edit{{
			"client/session.go", "	h.requeuePrefetched()\n", "",
		}}},
		{"suspects-together", "a job that crashes its workers takes the jobs beside it along", killer, []edit{{
			"channel/suspect.go", "d.suspect = how.Crashed && ", "d.suspect = false && ",
		}}},
	}
}
