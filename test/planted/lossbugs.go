package main

// lossBugs are in how the Go client stops the work under a lost hold (rule A10).
func lossBugs() []bug {
	const overrun, deadline, tests = "client/overrun.go", "internal/core/clientsession/overrun.go", "client "
	return []bug{
		{"loss-never-ends", "code under Lock continues beside the next holder", tests + "TestOverrunEndsTheProcess", []edit{{
			"client/timer.go", "			s.checkOverruns()\n", "			s.mu.Lock()\n			clear(s.stopBy)\n			s.mu.Unlock()\n",
		}}},
		{"loss-after-cond", "a lock that Cond.Wait has reacquired has no deadline", tests + "TestOverrunEndsTheProcess", []edit{{
			"client/cond.go", ", syncStyle: h.from.syncStyle", "",
		}}},
		{"loss-ends-told", "the process ends although its work has a context", tests + "TestToldWorkIsNeverEnded", []edit{{
			overrun, " || !h.from.syncStyle", "",
		}}},
		{"loss-ends-handled", "the process ends despite WithOnLost", tests + "TestToldWorkIsNeverEnded", []edit{{
			overrun, " || s.cfg.onLost != nil", "",
		}}},
		{"loss-ends-stopped", "the process ends although it has released the lost lock in time", tests + "TestReleaseBeforeTheDeadlineEndsNothing", []edit{{
			overrun, "if delete(s.stopBy, h); len", "if len",
		}, {
			overrun, "			s.endUse(h)\n", "			delete(s.stopBy, h)\n			s.endUse(h)\n",
		}}},
		{"loss-replaced-early", "a new session frees a lost lock before its deadline", tests + "TestReconnectDoesNotFreeTheLockEarly", []edit{{
			deadline, "return max(s.notBefore, s.workUntil)", "return s.notBefore",
		}}},
		{"loss-delay-after-now", "the deadline includes a lock delay that the operator has skipped", tests + "TestDeadlineOfARevokedHold", []edit{{
			deadline, "if s.now >= deadline {", "if deadline > 0 {",
		}}},
		{"loss-late-notice", "work gets no time to stop after a suspension", tests + "TestDeadlineAfterASuspension", []edit{{
			deadline, "free = max(free, expiry+lockDelay-lockDelay/delayDriftDivisor)", "free = expiry + lockDelay - lockDelay/delayDriftDivisor",
		}}},
		{"loss-shutdown-releases", "the timeout of Shutdown releases a lock under running work", tests + "TestShutdownKeepsHoldsUnderRunningWork", []edit{{
			"client/close.go", "keep := s.inUse.n > 0", "keep := false",
		}}},
		{"loss-close-releases", "Close releases a lock under a running callback", tests + "TestCloseKeepsHoldsUnderRunningCallbacks", []edit{{
			"client/close.go", " && !h.inCallback", "",
		}}},
		{"loss-shutdown-keeps-jobs", "a kept lock also keeps the jobs", tests + "TestShutdownRequeuesJobsBesideAKeptLock", []edit{{
			"client/close.go", "	s.flush(false)\n", "",
		}}},
		{"loss-transfer-unchecked", "a transfer to an absent candidate ends the leadership", tests + "TestTransfer", []edit{{
			"client/election.go", "int64(len(waiters)) < d.GetWaiting()", "int64(len(waiters)) <= d.GetWaiting()",
		}}},
		{"loss-transfer-untold", "the leader keeps working while its transfer is in flight", tests + "TestTransferCancelsTheLeaderFirst", []edit{{
			"client/election.go", "	h.cancelContext()\n", "",
		}, {
			"client/election.go", "	h.session.release(h) //", "	defer h.session.release(h) //",
		}}},
		{"loss-transfer-stays", "a leader whose work was cancelled stays after a failed transfer", tests + "TestFailedTransferResigns", []edit{{
			"client/election.go", "	h.session.release(h) //", "	//",
		}}},
	}
}
