package main

// shardsBugs break the promises of Shards: one owner, even shares and few moves.
func shardsBugs() []bug {
	const set, worker, share = "client/shards.go", "client/shardsworker.go", "client/shardsshare.go"
	const catcher = clusterSimulation + " shards"
	return []bug{
		{"shards-resign-early", "a worker resigns a shard that must move before its function has returned", catcher, []edit{{
			worker, ".stop(ErrShardMoved)\n", ".stop(ErrShardMoved)\n		w.set.session.release(w.kept[len(w.kept)-1].hold)\n",
		}}},
		{"shards-held", "the shards are divided by the permits that are held, not by the workers that are listed", catcher, []edit{{
			set, "	return workers, s.checkCount(",
			"	for _, p := range workers {\n		p.Renewed = nil\n	}\n" +
				"	return append(workers, make([]*coordv1.Party, int(d.GetHeld())-len(workers))...), s.checkCount(",
		}}},
		{"shards-remainder", "shares are rounded down, so that the remaining shards have no owner", catcher, []edit{{
			share, "(n - rank + workers - 1) / workers", "n / workers",
		}}},
		{"shards-no-return", "a worker does not join again after it has lost its session", catcher, []edit{{
			worker, "		defer close(done)\n", "		defer close(done)\n		<-ctx.Done()\n",
		}}},
		{"shards-crash-loop", "every dead process of a crash-looping replica gets a share until its lease expires", clusterSimulation + " shop", []edit{{
			share, "if alive < i-len(successors) {", "if alive < 0 {",
		}}},
		{"shards-rank", "the order of the workers changes with their number", catcher, []edit{{
			share, "(n - rank + workers - 1) / workers", "(n - (rank+workers/2)%workers + workers - 1) / workers",
		}}},
	}
}

// flightBugs break the promises of Flight: one run at a time, its result for all who wait, and none of a lost run.
func flightBugs() []bug {
	const call, catcher = "client/flightcall.go", clusterSimulation + " flight"
	return []bug{
		{"flight-abandoned", "a key is released when the caller gives up, although its function goes on", catcher, []edit{{
			call, "	ctx, stop := h.within(detached(caller.ctx))\n",
			"	ctx, stop := context.WithCancel(detached(caller.ctx))\n	defer context.AfterFunc(caller.ctx, func() { h.session.release(h) })()\n",
		}}},
		{"flight-own-error", "the error of a function is not shared, so that each waiter runs its own", catcher, []edit{{
			call, "h.completeOnce(ctx, encodeFlightError(failure), shortestKeep)", "h.Err()",
		}}},
		{"flight-not-stored", "the result of a once that expires is not stored for a waiter that is out of reach", catcher, []edit{{
			"internal/core/machine/grant.go", "return m.version >= core.VersionOfOnceResults &&", "return false &&",
		}}},
		{"flight-lost-result", "the callers in its process get the result of a run that was lost", catcher, []edit{{
			call, "		run.lost = err\n", "",
		}}},
		{"flight-stale", "a caller gets a result that the cluster had decided before it joined", catcher, []edit{{
			call, " && c.oldest().number <= run.upTo {", " {",
		}}},
		{"flight-lost-error", "the callers of a lost run get the loss as an error, and do not ask again", catcher, []edit{{
			call, "		run.lost = err\n", "		run.result = flightResult{err: err}\n",
		}}},
	}
}
