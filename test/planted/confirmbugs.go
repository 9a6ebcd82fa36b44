package main

// confirmBugs are in the confirmation of a leadership, on which reads without a log entry rely.
func confirmBugs() []bug {
	const (
		rounds, hraft, etcdlog = "raftstore/confirm.go", "raftstore/hraft/confirm.go", "raftstore/etcdlog/confirm.go"
		onRaft, onEtcd         = "raftstore/hraft ", "raftstore/etcdlog "
	)
	unconfirmed := []edit{{rounds, "	now, _ := l.Leadership()\n", "	now, _ := l.Leadership()\n	if now.Leading {\n		return nil\n	}\n"}}
	const staleRead, onMaps = "a stale read from a deposed leader", clusterSimulation + " only=map engine="
	return []bug{
		{"stale-read-raft", staleRead, onMaps + "raft", unconfirmed},
		{"stale-read-embedded", staleRead, onMaps + "etcd", unconfirmed},
		{"stale-read-external", staleRead, onMaps + "etcd-external", unconfirmed},
		{"read-behind-follower", "a read does not wait for the entry in flight", "raftstore TestReadBarrierAwaitsTheEntryInFlight", []edit{{
			rounds, "err != nil || entry == nil {", "err != nil || entry == nil || now.Leading {",
		}}},
		{"read-overtakes", "a read overtakes an earlier op of its stream", "internal/server TestUnloggedReadFollowsEarlierOps", []edit{{
			"internal/server/stream/reads.go", "a.commands.await(ctx, earlier)", "a.commands.await(ctx, min(earlier, 0))",
		}}},
		{"confirm-joins", "a call joins the round that is in flight", onRaft + "TestConformanceInMemory", []edit{{
			rounds, "			r := l.takeRound(q)\n			l.finishRound(r, l.askEngine(ctx, q.term))\n",
			"			err := l.askEngine(ctx, q.term)\n			l.finishRound(l.takeRound(q), err)\n",
		}}},
		{"confirm-term", "a leader confirms a term that is not its own", onRaft + "TestConformanceInMemory", []edit{{
			rounds, "q == nil || q.term != term", "q == nil",
		}}},
		{"confirm-entry", "each round takes an entry", onRaft + "TestConformanceInMemory", []edit{{
			rounds, "l.engine.(Confirmer); ok {", "l.engine.(Confirmer); ok && false {",
		}}},
		{"confirm-in-flight", "an entry that was proposed before the call confirms the leadership", "raftstore TestConfirmByEntry", []edit{{
			"raftstore/proposer.go", "	if p.entryWaiter != nil {\n",
			"	p.log.mu.Lock()\n	if p.entryWaiter == nil {\n		p.entryWaiter, p.log.entryWaiter = p.log.entryWaiter, nil\n	}\n" +
				"	p.log.mu.Unlock()\n	if p.entryWaiter != nil {\n",
		}}},
		{"confirm-alone", "a leader confirms its term without a majority", onRaft + "TestConformanceInMemory", []edit{{
			hraft, "inTerm <= voters/2", "inTerm < voters/2",
		}}},
		{"confirm-refused", "the answer of a node in a later term counts", onRaft + "TestConfirmInLaterTerm", []edit{{
			hraft, "return r.Success && r.Term == term", "return true",
		}}},
		{"confirm-nonvoter", "the answer of a node without a vote counts", onRaft + "TestConfirmNeedsVoters", []edit{{
			hraft, "		if s.Suffrage != raft.Voter {\n", "		if s.Suffrage != raft.Voter && len(members) == 0 {\n",
		}}},
		{"confirm-verify", "raft's VerifyLeader confirms the leadership", onRaft + "TestFault15LateAnswers", []edit{{
			hraft, "	var others []raft.Server\n",
			"	if len(members) > 0 {\n		return e.await(ctx, e.raft.VerifyLeader)\n	}\n	var others []raft.Server\n",
		}}},
		{"confirm-etcd", "the key leader of another term confirms the leadership", onEtcd + "TestConfirm", []edit{{
			etcdlog, "len(leader) == 0 || uint64(leader[0].CreateRevision) != term", "len(leader) == 0",
		}}},
	}
}
