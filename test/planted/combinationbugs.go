package main

// combinationBugs appear only where two features of the Go client meet. The client's sweeps must find them.
func combinationBugs() []bug {
	const machine, calls, options = "internal/core/machine/", "client TestSweepInterruptions", "client TestSweepOptions"
	return []bug{
		{"go-cancelled-task", "a cancelled GoContext leaves its task in the counter", calls, []edit{{
			"client/waitgroup.go", "			s.startInSession(in, wg.addOp(-1, false))\n", "",
		}}},
		{"go-short-input", "SendAll succeeds although its input ended because of a cancellation", calls, []edit{{
			"client/sendall.go", "	if ctx.Err() != nil {\n		return contextEnded(ctx, ch.ref.String(), nil)\n	}\n", "",
		}}},
		{"go-cancelled-task-done", "a task that GoContext has cancelled counts as done", "client TestWaitGroupTaskOutcomes", []edit{{
			"client/waitgroup.go", "*unfinished = inner.Err() != nil", "*unfinished = false",
		}}},
		{"go-cond-delay", "a lock loses its lock delay in Cond.Wait", options, []edit{{
			machine + "conds.go", "max(op.LockDelay, h.Options.Get().Delay)", "op.LockDelay",
		}}},
		{"go-revoked-delay", "the lock delay does not apply when a revoked hold is released", options, []edit{{
			machine + "release.go", "o.Delay > 0 && m.version", "o.Delay < 0 && m.version",
		}}},
		{"go-requeued-delay", "the lock delay does not apply when a revoked delivery is requeued", options, []edit{{
			"client/holdstate.go", "!mode.unused || h.owesLockDelay()", "!mode.unused",
		}}},
		{"go-cond-context", "a hold's context stays live while its Cond waits", calls, []edit{{
			"client/cond.go", "	h.setEnd(&holdEnd{cond: &condRelease{h.request.ref}}) // before another client can acquire the lock\n	s.holds.done()\n", "",
		}}},
		{"go-cond-own-context", "Cond.WaitContext fails when it gets the context of its hold", calls, []edit{{
			"client/condcontext.go", "	if lineageOf(ctx) == nil {\n", "	if true {\n",
		}}},
		{"go-cond-note", "a lock loses its note in Cond.Wait", options, []edit{{
			"client/cond.go", "cmp.Or(c.cfg.note, lock.wait.GetNote())", "cmp.Or(c.cfg.note)",
		}}},
		{"go-cond-priority", "Cond.Wait silently drops the priority of its lock", options, []edit{{
			"client/cond.go", "	case held.wait.GetPriority() != 0:\n", "	case false:\n",
		}}},
		{"go-unlock-expired", "Unlock reports an error if its context is already done", calls, []edit{{
			"client/holdstate.go", "	if !mode.prompt || h.isIn(ctx) {\n", "	if h.isIn(ctx) {\n",
		}}},
		{"go-fail-context", "a delivery's context stays live while another receiver can get the element", calls, []edit{{
			"client/delivery.go", "	d.hold.cancelContext() // before another receiver can get the element\n", "",
		}}},
	}
}
