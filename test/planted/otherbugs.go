package main

// etcdBugs omit conditions of the protocol on etcd.
func etcdBugs() []bug {
	const dir, tests = "raftstore/etcdlog/", "raftstore/etcdlog "
	return []bug{
		{"etcd-read", "after a lost response, the leader reads the log instead of repeating the append", tests + "TestLateAppend", []edit{{
			dir + "keys.go", "		e.reportTrouble(err)\n		waitToRetry(ctx)\n",
			"		if len(t.orelse) == 3 {\n			now, err := e.kv.Txn(ctx).Then(t.orelse...).Commit()\n" +
				"			if err == nil && len(now.Responses[2].GetResponseRange().Kvs) == 0 {\n" +
				"				return nil, raftstore.ErrNotLeader\n			}\n		}\n		e.reportTrouble(err)\n		waitToRetry(ctx)\n",
		}}},
		{"etcd-tail", "an append does not check where the log ends", tests + "TestLateAppend", []edit{{
			dir + "leader.go", "clientv3.Compare(clientv3.Value(keyTail), \"=\", number(l.tail))},", "},",
		}}},
		{"etcd-term", "an append does not check whether the node still leads", tests + "TestRefusedAppend", []edit{{
			dir + "leader.go", "l.stillLeads(), clientv3.Compare(clientv3.Value(keyTail)", "clientv3.Compare(clientv3.Value(keyTail)",
		}}},
		{"etcd-unknown", "a committed append is reported as refused if its term has ended", tests + "TestLostAnswer", []edit{{
			dir + "leader.go", "if err != nil || stored.term == l.term {", "if err != nil || stored.term == 0 {",
		}}},
		{"etcd-truncate", "a late truncation does not check whether its snapshot is still the newest", tests + "TestLateSnapshot", []edit{{
			dir + "snapshot.go", "		when: []clientv3.Cmp{clientv3.Compare(clientv3.Value(keyManifest), \"=\", encode(j.manifest))},\n", "",
		}}},
	}
}

// raftBugs disable the guards of raftstore/hraft against known faults of its libraries. doc.go of that
// package lists the faults with their numbers.
func raftBugs() []bug {
	const dir, tests = "raftstore/hraft/", "raftstore/hraft "
	return []bug{
		{"raft-1-snapshot", "a late snapshot replaces a newer log", tests + "TestFault1LateSnapshot", []edit{{
			dir + "transport.go", "if t.state.hasEntry(c.LastLogIndex, c.LastLogTerm) {", "if false && t.state.hasEntry(c.LastLogIndex, c.LastLogTerm) {",
		}}},
		{"raft-2-vote", "the term and the candidate of a vote are written separately", tests + "TestFault2TornVote", []edit{{
			dir + "vote.go", "		v.pendingTerm = value\n		return nil\n", "		v.pendingTerm = value\n" +
				"		b := v.current\n		b.voteTerm = value\n		return v.StableStore.Set([]byte(keyBallot), b.encode())\n",
		}}},
		{"raft-3-livelock", "stale entries behind a snapshot keep out the entries that follow it", tests + "TestFault3SnapshotLivelock", []edit{{
			dir + "transport.go", "if t.state.isSnapshotAt(c.PrevLogEntry, c.PrevLogTerm) {", "if false && t.state.isSnapshotAt(c.PrevLogEntry, c.PrevLogTerm) {",
		}}},
		{"raft-4-stall", "a leader whose disk hangs keeps its leadership", tests + "TestFault4StalledDisk", []edit{{
			dir + "stores.go", "if s.stepsLeft--; s.stepsLeft > 0 {", "if s.stepsLeft--; s.stepsLeft > -1000 {",
		}}},
		{"raft-5-write", "a failed write is retried", tests + "TestFault5WriteError", []edit{{
			dir + "stores.go", "		err = fmt.Errorf(\"%s: %w\", operation, err)\n		w.failure.report(err)\n", "		err = fmt.Errorf(\"%s: %w\", operation, err)\n",
		}}},
		{"raft-6-unknown", "a failed proposal that may be on disk is reported as refused", tests + "TestConformanceInMemory", []edit{{
			dir + "engine.go", "	return fmt.Errorf(\"%w: %w\", raftstore.ErrUnknown, err)\n}\n\n// beginCall counts",
			"	return fmt.Errorf(\"%w: %w\", raftstore.ErrNotLeader, err)\n}\n\n// beginCall counts",
		}}},
		{"raft-7-future", "a caller waits forever for a result that raft never delivers", tests + "TestFault7LostFuture", []edit{{
			dir + "engine.go", "	case <-ctx.Done():\n", "	case <-e.closeStarted:\n",
		}}},
		{"raft-8-transfer", "a leader refuses all entries because of a transfer that never ends", tests + "TestFault8StuckTransfer", []edit{{
			dir + "state.go", "		return errTransferStuck\n", "		return nil\n",
		}}},
		{"raft-10-snapshot", "a damaged snapshot is restored", tests + "TestFramesDamaged", []edit{{
			dir + "frames.go", "	if f.sum != binary.LittleEndian.Uint32(header[4:]) {", "	if f.sum != binary.LittleEndian.Uint32(header[4:]) && size == 0 {",
		}}},
		{"raft-10-older", "a node whose newest snapshot is damaged starts from an older one", tests + "TestDamagedSnapshot", []edit{{
			dir + "snapshots.go", "	return metas[:min(1, len(metas))], nil\n", "	return metas, nil\n",
		}}},
		{"raft-11-entry", "an entry that arrived damaged is stored", tests + "TestFault11DamagedEntry", []edit{{
			dir + "transport.go", "if err := verifyEntries(c); err != nil {", "if err := verifyEntries(c); err != nil && c == nil {",
		}}},
		{"raft-11-files", "a log that was cut at the damage counts as complete", tests + "TestFault11DamagedFiles", []edit{{
			dir + "disklog.go", "	case known.index > max(last, snapshot.index):", "	case known.index > max(last, snapshot.index)+1<<40:",
		}}},
		{"raft-12-timeouts", "timeouts in the wrong order are accepted", tests + "TestConfig", []edit{{
			dir + "config.go", "c.LocalID != \"\" && err != nil", "c.LocalID == \"-\" && err != nil",
		}}},
		{"raft-install", "after a crash during the installation of a snapshot, the old log stays", tests + "TestCrashWithinInstall", []edit{{
			dir + "engine.go", "	if err := deleteStaleLog(log, snapshots); err != nil {", "	if err := error(nil); err != nil {",
		}}},
		{"raft-half-snapshot", "a follower waits for the rest of a snapshot whose leader is gone", tests + "TestLeaderLostWithinSnapshot", []edit{{
			dir + "transport.go", "	if !c.inRequest { //", "	if !c.inRequest || b != nil { //",
		}}},
		{"raft-bootstrap", "a bootstrap that was killed is never finished", tests + "TestBootstrapCutShort", []edit{{
			dir + "members.go", "	return finishBootstrap(cfg, log, first)\n", "	return nil\n",
		}}},
		{"raft-unfinished", "unfinished snapshots are never removed", tests + "TestOpenDiskRemovesUnfinishedSnapshots", []edit{{
			dir + "snapshots.go", "		if !strings.HasSuffix(e.Name(), unfinishedSuffix) {", "		if strings.HasSuffix(e.Name(), unfinishedSuffix) {",
		}}},
		{"raft-cache", "the log's cache has no limit for its size", tests + "TestCacheBounds", []edit{{
			dir + "stores.go", "== uint64(len(c.ring)) || c.size+len(l.Data) > c.maxBytes)", "== uint64(len(c.ring)))",
		}}},
		{"raft-deleted", "deleted entries can still be read", tests + "TestCacheOnDisk", []edit{{
			dir + "stores.go", "	hit, gone := index >= c.first && index < c.next, index < c.firstStored\n", "	hit, gone := index >= c.first && index < c.next, index == 0\n",
		}}},
		{"other-term", "an entry is applied in another term than it was proposed in", tests + "TestFSMOtherTerm", []edit{{
			dir + "fsm.go", "entry.Term != l.Term {", "entry.Term > l.Term {",
		}}},
	}
}

// heartbeatBugs let raft handle heartbeats beside its main loop, or ignore the order of raft's writes.
func heartbeatBugs() []bug {
	const dir, tests = "raftstore/hraft/", "raftstore/hraft "
	heartbeatsBesideLoop := []edit{
		{dir + "transport.go", "SetHeartbeatHandler(func(raft.RPC)) {}", "SetHeartbeatHandler(handle func(raft.RPC)) { t.Transport.SetHeartbeatHandler(handle) }"},
		{dir + "transport.go", "	t.Transport.SetHeartbeatHandler(func(rpc raft.RPC) {", "	_ = (func(rpc raft.RPC) {"},
	}
	return []bug{
		{"raft-13-term", "a heartbeat beside raft's main loop takes a node back to an earlier term", tests + "TestFault13TermGoesBack", heartbeatsBesideLoop},
		{"raft-13-vote", "a node votes twice if raft writes in another order", tests + "TestVotesKeepOrder", []edit{{
			dir + "vote.go", "	if err := v.current.checkNext(b); err != nil {", "	if err := v.current.checkNext(v.current); err != nil {",
		}}},
		{"raft-14-deposed", "a heartbeat beside raft's main loop lets a deposed leader write", tests + "TestFault14DeposedLeaderWrites", heartbeatsBesideLoop},
		{"raft-16-commit", "a follower commits an entry that the leader does not have", tests + "TestFault16StaleCommit", []edit{{
			dir + "transport.go", "min(c.LeaderCommitIndex, c.PrevLogEntry+uint64(len(c.Entries)))", "c.LeaderCommitIndex",
		}}},
		{"raft-lease", "a leader loses its lease because its followers have slow disks", tests + "TestSlowDisksKeepTheLeader", []edit{{
			dir + "transport.go", "	if !ok || h.Term != leaderTerm(busy)", "	if !ok || h.Term != 0*leaderTerm(busy)",
		}}},
	}
}

// formatBugs are in the code of raftstore/hraft that recognizes data of later versions of coordd.
func formatBugs() []bug {
	const dir, tests = "raftstore/hraft/", "raftstore/hraft "
	return []bug{
		{"raft-later", "data of a later version count as damaged", tests + "TestLaterFormats", []edit{{
			dir + "formats.go", "errors.Is(err, raftstore.ErrNewerFormat) {\n			return err\n		}\n	}\n	return nil\n}\n\n// checkMagic",
			"errors.Is(err, raftstore.ErrNewerFormat) {\n			return nil\n		}\n	}\n	return nil\n}\n\n// checkMagic",
		}}},
		{"raft-later-leader", "an entry of a later version is stored", tests + "TestLaterLeader", []edit{{
			dir + "transport.go", "		err := checkEntryFormat(l)\n", "		err := error(nil)\n",
		}}},
	}
}

// logBugs are in how nodes propose commands to the replicated log.
func logBugs() []bug {
	return []bug{
		{"clock-gap", "the cluster clock counts the time between two leaders", "raftstore TestIncrement", []edit{{
			"raftstore/proposer.go", "	if p.lastTerm != term {\n", "	if p.lastTerm == 0 {\n",
		}}},
		{"unfair-log", "a session that sends many commands delays all others", "raftstore TestFairTurns", []edit{{
			"raftstore/queue.go", "min(limit, size+max(quantum, first))", "max(limit, 0*first)",
		}}},
	}
}

// handleBugs are in the handles and fences of the client.
func handleBugs() []bug {
	const file = "client/mutex.go"
	return []bug{
		{"sibling-freed", "an Unlock after a loss releases the new hold of another goroutine", "client TestLockWaitsForLateUnlock", []edit{
			{"client/localmutex.go", "m.n.Add(1) > 1", "m.n.Add(1) > 2"},
			{file, "		l.waitWhile(l.hasLostHold)\n", ""},
			{file, "	free := !l.isLocked() && len(l.readers) == 0\n", "	free := true\n"},
		}},
		{"fence-back", "a fence accepts a lower token after a higher one", "client/fence TestGuardIsMonotonic", []edit{{
			"client/fence/fence.go", "; t < seen {", "; t < seen && seen == 0 {",
		}}},
	}
}

// leaderBugs concern how a leader commits an entry, and how the others replace it.
func leaderBugs() []bug {
	const dir, tests = "raftstore/hraft/", "raftstore/hraft "
	return []bug{
		{"raft-unwritten", "an entry is committed before the leader has written it", tests + "TestLeaderSendsWhileItWrites", []edit{{
			dir + "transport.go", "	return t.log.awaitWritten(a.Entries[len(a.Entries)-1].Index)\n", "	return nil\n",
		}}},
		{"raft-nonvoter", "a node without a vote campaigns against a dead leader", tests + "TestNonvoterDoesNotCampaign", []edit{{
			dir + "failover.go", "	if !isVoter {\n", "	if !isVoter && voters == 0 {\n",
		}}},
		{"raft-exiting", "a follower believes that the leader lives because its process has not quite ended", tests + "TestLeaderProcessEnds", []edit{{
			dir + "failover.go", "		case <-time.After(pause):\n", "		case <-time.After(maxProbeTime):\n",
		}}},
		{"raft-old-alarm", "a node helps to depose a leader because it could not reach it long ago", tests + "TestOldAlarmDoesNotCount", []edit{{
			dir + "failover.go", " || time.Since(dead.found) > maxAlarmAge {", " {",
		}}},
	}
}

// serverBugs are in the server around the machine, and in how nodes find each other.
func serverBugs() []bug {
	const dir, tests = "internal/server/", "internal/server "
	return []bug{
		{"renewals-late", "renewals wait behind all other queued commands", tests + "TestRenewalsOvertakeTheQueue", []edit{{
			dir + "replica/renewals.go", "raftstore.Ahead,", "raftstore.Urgent,",
		}}},
		{"unknown-refused", "an unknown outcome is reported as a refusal", tests + "TestForwardedCallThatIsCutIsUnknown", []edit{{
			dir + "forward.go", "		reason := coordv1.Reason_REASON_UNKNOWN_OUTCOME\n", "		reason := coordv1.Reason_REASON_NO_LEADER\n",
		}}},
		{"diverged", "a node keeps running although its state differs from that of the majority", tests + "TestDivergedNodeStops", []edit{{
			dir + "run.go", "n.Node == s.cfg.NodeID && n.Hash != majority {", "n.Node == s.cfg.NodeID && n.Hash != majority && v.Index == 0 {",
		}}},
		{"restored-silently", "streams go on although a snapshot has replaced events that they never got", tests + "TestRestoreCutsStreams", []edit{{
			dir + "stream/hub.go", "	h.cutAll(func() error { return apierror.NoLeader(\"stream\", \"\") })\n", "",
		}}},
		{"replaced-halfway", "the replacement of a member is never finished if the leader changes halfway", tests + "TestMemberReplacedHalfway", []edit{{
			dir + "membership/reconciler.go", "	case m.Address != AddressOf(m) && isTaken(members, AddressOf(m)):", "	case m.Address != AddressOf(m) && len(members) == 0:",
		}}},
		{"field-dropped", "the fast codec of the shared streams drops a field", "internal/multistream TestCodecKeepsEachField", []edit{{
			"internal/multistream/encode.go", " || len(w.GetLineage()) > 0", "",
		}}},
		{"old-copy", "a node votes although its data are an old copy", "internal/node/peer TestOldCopy", []edit{{
			"internal/node/peer/lastseen.go", "	case lastSeen <= lastIndex:", "	case lastSeen <= lastIndex, lastIndex > 0:",
		}}},
		{"two-clusters", "a node joins a second cluster", "internal/node/peer TestIdentityAdoptsOnce", []edit{{
			"internal/node/peer/identity.go", "	if id.record.ClusterID != \"\" {\n		return fmt.Errorf(\"adopt", "	if id.record.ClusterID == cluster {\n		return fmt.Errorf(\"adopt",
		}}},
	}
}
