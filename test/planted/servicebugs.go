package main

// stopBugs are in how a Go program ends its holds when it is stopped or cut off.
func stopBugs() []bug {
	const dir, tests = "client/", "client "
	return []bug{
		{"stop-no-ack", "an acknowledgement is not sent if its context has ended", tests + "TestHoldEndsWhateverTheContext", []edit{{
			dir + "calls.go", "	ctx, stop := h.answerContext(ctx)\n", "	if ctx.Err() != nil {\n		return nil, ctx.Err()\n	}\n	ctx, stop := h.answerContext(ctx)\n",
		}}},
		{"stop-own-context", "a release ends the context in which it waits for the answer", tests + "TestHoldEndsWhateverTheContext", []edit{{
			dir + "grace.go", "		if l.hold == h {", "		if l.hold == h && h == nil {",
		}}},
		{"stop-past-lease", "Do waits for its release through a whole outage", tests + "TestDoReturnsWhenTheLeaseIsOver", []edit{{
			dir + "holdstate.go", "leaseOver := h.lease.ctx.Done()", "leaseOver := context.Background().Done()",
		}}},
		{"stop-costs-attempt", "an element that is given back at a stop loses an attempt", tests + "TestOrderlyStopCostsNoAttempt", []edit{{
			dir + "delivery.go", "unlockMode{unused: true}", "unlockMode{}",
		}}},
	}
}

// workerBugs are in Chan.Work, and in the pauses that coordctl shares with it.
func workerBugs() []bug {
	const consumer, backoff, tests = "client/consumer.go", "internal/rpc/retry/worker.go", "client "
	return []bug{
		{"worker-ends", "a worker ends when it has lost a job", tests + "TestWorkGoesOnAfterALoss", []edit{{
			consumer, "		s.session.release(job.hold)\n", "		s.session.release(job.hold)\n		s.stop()\n",
		}}},
		{"worker-no-pause", "a worker that only fails takes jobs at full speed", tests + "TestBrokenWorkerMakesNoDeadLetters", []edit{{
			backoff, "b.restart(MinFailurePause)", "b.restart(0)",
		}}},
		{"worker-trusted", "the interval of a failing worker does not grow", tests + "TestWorkerThatBreaksLaterMakesNoDeadLetters", []edit{{
			backoff, "b.restart(2 * b.interval)", "b.restart(MinFailurePause)",
		}}},
		{"worker-gap", "an empty channel is forgotten between two jobs of its worker", tests + "TestChannelStaysWhileItHasAWorker", []edit{{
			consumer, "	ch := s.channel.Load()\n", "	ch := s.channel.Load()\n	s.acknowledge()\n",
		}}},
	}
}

// serviceBugs show only when a program is deployed, or left alone.
func serviceBugs() []bug {
	return []bug{
		{"service-new-rate", "Allow panics when a release changes the rate", "client TestMethodsWithoutAnErrorFollowStoredSettings", []edit{{
			"client/stricter.go", "		if !differs {\n			return err\n		}\n		l.session", "		if !differs || m != nil {\n			return err\n		}\n		l.session",
		}}},
		{"service-priority", "the priority of a lock is not sent", "client TestPriorityOfLocksAndSemaphores", []edit{{
			"client/acquire.go", ", Priority: int32(cfg.priority)", "",
		}}},
		{"service-forgotten", "nothing tells where a forgotten hold was acquired", "client TestForgottenHoldIsLogged", []edit{{
			"client/hold.go", "	watchOwner(owner, h)\n", "",
		}}},
		{"service-logger", "importing coordtest redirects the standard logger", "coordtest TestStandardLoggerIsNotRedirected", []edit{{
			"raftstore/hraft/stdlog.go", `"capnslog.packageWriter"`, `""`,
		}}},
		{"service-schedule", "a changed schedule runs its job at once", "internal/cli/run TestChangedScheduleBeginsWithItsNextTick", []edit{{
			"internal/cli/run/cron_record.go", "		return r.since\n", "		return last.Tick\n",
		}}},
		{"service-log", "a log that nobody reads stops the work", "client TestStalledLoggerStopsNothing", []edit{{
			"internal/platform/logqueue/queue.go", "await(written, patience)", "await(written, 2*time.Hour)",
		}}},
		{"service-stall", "one slow sync ends the only node", "raftstore/hraft TestOnlyNodeOutlastsAStall", []edit{{
			"raftstore/hraft/engine.go", "e.numVoters() >= 3", "e.numVoters() >= 0",
		}}},
		{"service-telemetry", "a trailing comma in a variable of OpenTelemetry keeps a node from starting", "internal/node TestTelemetrySettings", []edit{{
			"internal/node/telemetry.go", `logger.Warn("part of OTEL_RESOURCE_ATTRIBUTES is ignored; use key=value,key=value", "err", err)`, "return nil, err",
		}}},
		{"service-quoting", "a suggested command is quoted for Go", "internal/display/shell TestShellsPassTheNameOn", []edit{{
			"internal/display/shell/shell.go", "	if IsWord(s) {\n		return s\n", "	if s != \"\" {\n		return fmt.Sprintf(\"%q\", s)\n",
		}}},
		{"service-byte-order", "a byte order mark becomes part of the text", "internal/platform/input TestText", []edit{{
			"internal/platform/input/text.go", "first[0] < 0xef", "first[0] <= 0xef",
		}}},
	}
}
