package main

// limiterBugs are in token buckets and their reservations.
func limiterBugs() []bug {
	const catcher = simulation + " jobs=true kinds=limiter"
	return []bug{
		{"limiter-refills-twice", "a limiter counts the same time again at each refill", catcher, []edit{{
			"limiter/bucket.go", "\tb.at = now\n", "",
		}}},
		{"limiter-overtakes", "a call takes the tokens of an earlier reservation", catcher, []edit{{
			"limiter/reservation.go", "ok && key.ticket < ticket", "ok && key.ticket > ticket",
		}}},
		{"limiter-queue-ignored", "a reservation gets its time as if no call waited", catcher, []edit{{
			"limiter/reservation.go", "b.reserved + queued + a.N", "b.reserved + a.N",
		}}},
		{"limiter-no-wakeup", "returned tokens do not wake the first waiter", catcher, []edit{{
			"internal/core/machine/limiters.go", "\tm.markRunnable(on, core.SideNone)\n\tm.answerAndStore", "\tm.answerAndStore",
		}}},
		{"limiter-no-timer", "the leader ignores the timers of objects while there are sessions", catcher, []edit{{
			"internal/core/machine/state.go", "(!ok || t.at < at)", "!ok",
		}}},
		{"limiter-restored-full", "a restore fills all buckets", catcher + " faults=restore", []edit{{
			"limiter/record.go", "b.at = to", "b.at, b.tokens = to, float64(b.burst)",
		}}},
	}
}

// slotAndTurnBugs are in the slots and the groups of semaphores.
func slotAndTurnBugs() []bug {
	const catcher = simulation + " jobs=true kinds=semaphore"
	return []bug{
		{"slot-wrong-one", "a release that names a slot frees the highest one instead", catcher, []edit{{
			"internal/core/machine/ops.go", "int64(len(op.Slots)), op.Slots)", "int64(len(op.Slots)), nil)",
		}}},
		{"slot-gap-skipped", "a grant skips single free slots, and so gets some above the limit", catcher, []edit{{
			"lock/slots.go", "gap > 0", "gap > 1",
		}}},
		{"slot-not-upgraded", "holds from before the upgrade get no slots", "internal/core/machine TestReleasedBehavior", []edit{{
			"internal/core/machine/version.go", "\t\tm.assignAllSlots()\n", "",
		}}},
		{"turn-not-counted", "a new group begins in the first round, and overtakes groups that have waited longer", catcher, []edit{{
			"internal/core/waitqueue/rounds.go", "round > last && q.hasMembers(l)", "round < last && q.hasMembers(l)",
		}}},
		{"turn-gap-stays", "a group loses a turn for each of its cancelled waits", catcher, []edit{{
			"internal/core/waitqueue/rounds.go", "if !keep(id) {", "if keep(id); true {",
		}}},
		{"turn-into-deadlock", "a waiter moves up although that is a deadlock", catcher + " clients=4 users=4 faults=", []edit{{
			"internal/core/machine/semaphores.go", "m.queues.NumNamed() == 0", "m.queues.NumNamed() >= 0",
		}}},
	}
}

// minHoldAndExpiryBugs are in minimum holds and in results of onces that expire.
func minHoldAndExpiryBugs() []bug {
	const catcher = simulation + " jobs=true kinds=lock,once"
	return []bug{
		{"minhold-crash", "a minimum hold ends with the lease of its session", catcher, []edit{{
			"internal/core/machine/release.go", "max(until, m.clock+core.Clock(o.Delay))", "m.clock + core.Clock(o.Delay)",
		}}},
		{"minhold-restore", "a restored cluster does not wait for minimum holds", catcher + " faults=restore", []edit{{
			"internal/core/machine/restore.go", "int64(h.Since-m.clock)+h.Options.Get().MinHold", "0",
		}}},
		{"keep-from-start", "the time for which a result is kept counts from the start of its function", catcher, []edit{{
			"internal/core/machine/latches.go", "m.clock+core.Clock(keep)", "h.Since+core.Clock(keep)",
		}}},
		{"keep-old-clock", "a restored result expires by the clock of the old cluster", catcher + " faults=restore", []edit{{
			"internal/core/machine/restore.go", "\tm.onces.Rebase(from.clock, m.clock)\n", "",
		}}},
	}
}

// retryBugs are in delayed elements, attempts and dead letters.
func retryBugs() []bug {
	const catcher = simulation + " jobs=true kinds=chan"
	return []bug{
		{"retry-once-more", "an element gets one attempt more than its policy allows", catcher, []edit{{
			"channel/failure.go", "attempt >= p.MaxAttempts", "attempt > p.MaxAttempts",
		}}},
		{"retry-crash-is-free", "a worker's crash does not count as an attempt", catcher, []edit{{
			"internal/core/machine/deliveries.go", "case how.unused &&", "case (how.unused || why == EndExpired) &&",
		}}},
		{"retry-unused-counts", "the client lets an attempt count although its program never saw the element", catcher, []edit{{
			"internal/core/clientsession/call.go", "\t\tc.used = false\n", "",
		}}},
		{"retry-flat-backoff", "the pause between attempts does not grow", catcher, []edit{{
			"channel/failure.go", "backoff(p, attempt)", "backoff(p, 1)",
		}}},
		{"retry-closed-early", "a closed channel ends before its delayed elements", catcher, []edit{{
			"channel/record.go", "c.numElements() == c.aside", "c.numElements() == c.aside+c.delayed",
		}}},
		{"retry-letter-lost", "a dead letter is dropped if it is not the last one that waits aside", catcher, []edit{{
			"channel/deadletter.go", "t.add(&dead, w.priority, w.element)", "if c.aside == 0 {\nt.add(&dead, w.priority, w.element)\n}",
		}}},
		{"retry-foreign-letter", "Redrive also takes the dead letters of other channels", catcher + " objects=3", []edit{{
			"channel/deadletter.go", "e.dead == nil || e.dead.Channel != obj.Name", "e.dead == nil",
		}}},
	}
}
