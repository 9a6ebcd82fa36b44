package main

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
			dir + "raftstate.go", "c.PrevLogEntry <= applied {", "c.PrevLogEntry <= applied && false {",
		}}},
		{"raft-3-longer", "a node goes on with the end of a log that a snapshot has replaced", tests + "TestFault3SnapshotLivelock", []edit{{
			dir + "transport.go", "			t.fail(errStaleLogEnd)\n", "",
		}}},
		{"raft-4-stall", "a leader whose disk hangs keeps its leadership", tests + "TestFault4StalledDisk", []edit{{
			dir + "stall.go", "if s.stepsLeft--; s.stepsLeft == 0 {", "if s.stepsLeft == 0 {",
		}}},
		{"raft-5-write", "a failed write is retried", tests + "TestFault5WriteError", []edit{{
			dir + "stores.go", "		err = fmt.Errorf(\"%s: %w\", operation, err)\n		w.failure.report(err)\n", "		err = fmt.Errorf(\"%s: %w\", operation, err)\n",
		}}},
		{"raft-5-stable", "raft gets the error of a failed write of its term, and panics", tests + "TestTermCannotBeWritten", []edit{{
			dir + "engine.go", "failStopStable{e.cfg.StableStore, w}", "e.cfg.StableStore",
		}}},
		{"raft-6-unknown", "a failed proposal that may be on disk is reported as refused", tests + "TestConformanceInMemory", []edit{{
			dir + "engine.go", "	return fmt.Errorf(\"%w: %w\", raftstore.ErrUnknown, err)\n}\n\n// spawn runs",
			"	return fmt.Errorf(\"%w: %w\", raftstore.ErrNotLeader, err)\n}\n\n// spawn runs",
		}}},
		{"raft-7-future", "a caller waits forever for a result that raft never delivers", tests + "TestFault7LostFuture", []edit{{
			dir + "engine.go", "	case <-ctx.Done():\n", "	case <-e.closeStarted:\n",
		}}},
		{"raft-7-abandoned", "a goroutine stays behind for each call that raft abandons when it ends", tests + "TestCloseEndsAbandonedCalls", []edit{{
			dir + "engine.go", "	close(e.raftEnded)\n	drained, _ := e.calls.close()\n	<-drained\n", "",
		}}},
		{"raft-9-notify", "raft waits for a channel that reports its leadership", tests + "TestConformanceInMemory", []edit{{
			dir + "config.go", "	r.NoLegacyTelemetry = true\n", "	r.NoLegacyTelemetry, r.NotifyCh = true, make(chan bool, 1)\n",
		}}},
		{"raft-10-snapshot", "a damaged snapshot is restored", tests + "TestFramesDamaged", []edit{{
			dir + "frames.go", "	if f.sum != binary.LittleEndian.Uint32(header[4:]) {", "	if f.sum != binary.LittleEndian.Uint32(header[4:]) && size == 0 {",
		}}},
		{"raft-10-older", "a node whose newest snapshot is damaged starts from an older one", tests + "TestDamagedSnapshot", []edit{{
			dir + "snapshots.go", "	return metas[:min(1, len(metas))], nil\n", "	return metas, nil\n",
		}}},
		{"raft-10-resent", "a leader keeps sending a damaged snapshot", tests + "TestDamagedSnapshotOfALeader", []edit{{
			dir + "engine.go", "		signal(e.snapshotDue) //", "		//",
		}}},
		{"raft-11-read", "an entry that the disk has damaged is applied or sent", tests + "TestFault11DamagedEntry", []edit{{
			dir + "stores.go", "	return verifyEntry(index, l)\n", "	return nil\n",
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
	}
}

// storeBugs disable further guards, most of them for snapshots and files.
func storeBugs() []bug {
	const dir, tests = "raftstore/hraft/", "raftstore/hraft "
	return []bug{
		{"raft-18-own", "a snapshot that is finished late replaces a newer one", tests + "TestOwnSnapshotEndsLate", []edit{{
			dir + "fsm.go", "	f.finishing <- struct{}{}\n	f.restores.Add(1)\n	<-f.finishing\n", "",
		}}},
		{"raft-applied", "a node lets its leader overwrite an entry that it has applied", tests + "TestAppliedEntryIsContradicted", []edit{{
			dir + "raftstate.go", "if ours == 0 ||", "if true ||",
		}}},
		{"raft-install", "after a crash during the installation of a snapshot, the old log stays", tests + "TestCrashWithinInstall", []edit{{
			dir + "engine.go", "	if err := deleteStaleLog(log, snapshots); err != nil {", "	if err := error(nil); err != nil {",
		}}},
		{"raft-half-snapshot", "a follower waits for the rest of a snapshot whose leader is gone", tests + "TestLeaderLostWithinSnapshot", []edit{{
			dir + "stream.go", "	if !c.inRequest { //", "	if !c.inRequest || b != nil { //",
		}}},
		{"raft-lost-receiver", "a leader waits for a follower that restarted while it received a snapshot", tests + "TestFollowerLostWithinSnapshot", []edit{{
			dir + "replicate.go", "	for follower.failed.Load() == lastFailure {", "	for follower.failed.Load() == lastFailure || data != nil {",
		}}},
		{"raft-bootstrap", "a bootstrap that was killed is never finished", tests + "TestBootstrapCutShort", []edit{{
			dir + "members.go", "	return finishBootstrap(cfg, log, first)\n", "	return nil\n",
		}}},
		{"raft-unfinished", "unfinished snapshots are never removed", tests + "TestOpenDiskRemovesUnfinishedSnapshots", []edit{{
			dir + "snapshots.go", "		if !strings.HasSuffix(e.Name(), unfinishedSuffix) ||", "		if strings.HasSuffix(e.Name(), unfinishedSuffix) ||",
		}}},
		{"raft-failed-sink", "a snapshot that could not be finished is never removed", tests + "TestFailedSinkIsRemoved", []edit{{
			dir + "snapshots.go", "	return errors.Join(err, os.RemoveAll(s.dir))\n", "	return errors.Join(err)\n",
		}}},
		{"raft-unsynced-log", "after a failed sync, a node builds on entries that are only in memory", tests + "TestLastWriteIsRepeated", []edit{{
			dir + "segments.go", "file.WriteAt(b, last.from); err != nil {", "file.WriteAt(nil, last.from); err != nil {",
		}}},
		{"raft-unsynced-vote", "after a failed sync, a node builds on a vote that is only in memory", tests + "TestBallotIsWrittenAgain", []edit{{
			dir + "vote.go", "err := v.save(v.current);", "err := error(nil);",
		}}},
		{"raft-torn-write", "the rest of a torn write is taken for entries", tests + "TestTornWrite", []edit{{
			dir + "segments.go", "zeroFrom(file, end);", "zeroFrom(file, end+1<<40);",
		}}},
		{"raft-full-segment", "no write succeeds after a crash between two segments", tests + "TestFullSegment", []edit{{
			dir + "segments.go", "			b = b[:last.index-last.from]\n", "",
		}}},
		{"raft-cache", "the log's cache has no limit for its size", tests + "TestCacheBounds", []edit{{
			dir + "stores.go", "== uint64(len(c.ring)) || c.size+len(l.Data) > c.maxBytes)", "== uint64(len(c.ring)))",
		}}},
		{"raft-eager", "requests and the apply queue have no size limit", tests + "TestCatchUpInSmallRequests", []edit{{
			dir + "lazy.go", "		l.Data = nil\n", "",
		}}},
		{"raft-trailing", "the log retained after a snapshot has no size limit", tests + "TestTrailingBytes", []edit{{
			dir + "fsm.go", "	s.fsm.onPersisted()\n", "",
		}}},
		{"raft-reinstall", "a follower installs one snapshot after another", tests + "TestInstallUnderContinuousWrites", []edit{{
			dir + "compaction.go", "if e.transport.installs.active() {", "if false {",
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
			dir + "raftstate.go", "min(c.LeaderCommitIndex, c.PrevLogEntry+uint64(len(c.Entries)))", "c.LeaderCommitIndex",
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
			dir + "formats.go", "errors.Is(err, raftstore.ErrNewerFormat) || isSystemError(err) {", "isSystemError(err) {",
		}}},
		{"raft-later-leader", "an entry of a later version is stored", tests + "TestLaterLeader", []edit{{
			dir + "transport.go", "		err := checkEntryFormat(l)\n", "		err := error(nil)\n",
		}}},
	}
}

// leaderBugs concern how a leader commits an entry, and how the others replace it.
func leaderBugs() []bug {
	const dir, tests = "raftstore/hraft/", "raftstore/hraft "
	return []bug{
		{"raft-unwritten", "an entry is committed before the leader has written it", tests + "TestLeaderSendsWhileItWrites", []edit{{
			dir + "replicate.go", "	return t.log.awaitWritten(a.Entries[len(a.Entries)-1].Index)\n", "	return nil\n",
		}}},
		{"raft-nonvoter", "a node without a vote campaigns against a dead leader", tests + "TestNonvoterDoesNotCampaign", []edit{
			{dir + "failover.go", "	if !isVoter {\n", "	if !isVoter && voters == 0 {\n"},
			{dir + "election.go", " && t.state.isVoter(t.state.self) {", " {"},
			{dir + "election.go", "		return errNoVote\n", ""},
		}},
		{"raft-exiting", "a follower believes that the leader lives because its process has not quite ended", tests + "TestLeaderProcessEnds", []edit{{
			dir + "failover.go", "sleep.For(ctx, pause)", "sleep.For(ctx, maxProbeTime)",
		}}},
		{"raft-old-alarm", "a node helps to depose a leader because it could not reach it long ago", tests + "TestOldAlarmDoesNotCount", []edit{{
			dir + "failover.go", " || time.Since(dead.found) > maxAlarmAge {", " {",
		}}},
	}
}

// sendBugs disable the guards of what a leader sends to its followers.
func sendBugs() []bug {
	const file, tests = "raftstore/hraft/replicate.go", "raftstore/hraft "
	return []bug{
		{"raft-17-backoff", "a follower that returns gets no entries for up to 10 s", tests + "TestReturningFollowerGetsEntries", []edit{{
			file, "		return t.probe(to, a, r)\n", "		return err\n",
		}}},
		{"raft-17-install", "a follower that was slow to install a snapshot gets no entries for up to 10 s", tests + "TestEntriesFollowASlowInstall", []edit{{
			file, "	if err == nil {\n		return nil\n	}\n	request", "	if err == nil || r != nil {\n		return err\n	}\n	request",
		}}},
		{"raft-17-moved", "a leader waits for ever for a follower at its old address", tests + "TestFollowerThatIsDownMoves", []edit{{
			file, " && s.Address == to.Address", "",
		}}},
		{"raft-17-steps", "a follower catches up in steps of 64 entries", tests + "TestCatchUpInLargeSteps", []edit{{
			file, "	t.extend(a)\n", "",
		}}},
		{"raft-19-torn", "a deposed leader sends a mixture of its own log and that of the next leader", tests + "TestFault19TornRequest", []edit{{
			file, "		return errDeposed\n	}\n	err := t.Transport.Append", "	}\n	err := t.Transport.Append",
		}}},
		{"raft-19-snapshot", "a deposed leader sends a snapshot of a later term", tests + "TestDeposedLeaderSendsNoSnapshot", []edit{{
			file, "		return errDeposed\n	}\n	err := t.sendSnapshot", "	}\n	err := t.sendSnapshot",
		}}},
		{"raft-4-pipeline", "raft sends entries through its pipelines", tests + "TestLeaderSendsWhileItWrites", []edit{
			{file, "AppendEntriesPipeline(raft.ServerID, raft.ServerAddress)", "AppendEntriesPipeline(id raft.ServerID, to raft.ServerAddress)"},
			{file, "	return nil, raft.ErrPipelineReplicationNotSupported\n", "	return t.Transport.AppendEntriesPipeline(id, to)\n"},
		}},
		{"raft-22-removal", "a node gets the entry that removes it before that is committed", tests + "TestLeaderFailsWhileItRemovesANode", []edit{{
			file, "	if !t.awaitRemoval(id, a) {", "	if false {",
		}}},
		{"raft-22-earlier", "a new voter gets no entries until earlier configurations are committed", tests + "TestNewVoterGetsEarlierConfigurations", []edit{{
			file, " && l.Term == a.Term {", " {",
		}}},
		{"raft-25-nonvoter", "a node without a vote gets entries of a leader that has committed none", tests + "TestLeadersFailWhileTheyPromoteANode", []edit{{
			file, " && !t.state.isVoter(id) && !t.awaitFirstCommit(a.Term) {", " && false {",
		}}},
	}
}

// campaignBugs disable the guards of elections and of transfers of the leadership.
func campaignBugs() []bug {
	const election, transfer, tests = "raftstore/hraft/election.go", "raftstore/hraft/transfer.go", "raftstore/hraft "
	return []bug{
		{"raft-8-transfer", "a transfer that fails leaves a leader that refuses all entries", tests + "TestFailedTransfersLeaveNothing", []edit{{
			transfer, "	target, err := e.awaitUpToDate(ctx, term, preferred)\n",
			"	if s := targets[0]; s.ID != \"\" {\n" +
				"		return e.await(ctx, func() raft.Future { return e.raft.LeadershipTransferToServer(s.ID, s.Address) })\n	}\n" +
				"	target, err := e.awaitUpToDate(ctx, term, preferred)\n",
		}}},
		{"raft-8-proposals", "a leader proposes entries while it hands over", tests + "TestTransferUnderLoad", []edit{{
			transfer, "e.proposals.close()", "new(gate).close()",
		}}},
		{"raft-20-minority", "a candidate that has installed a larger configuration is elected by a minority", tests + "TestFault20ElectedByMinority", []edit{{
			election, "		return errLogChanged\n", "",
		}}},
		{"raft-20-removed", "a candidate that has installed its own removal is elected", tests + "TestRemovedCandidate", []edit{{
			election, "		return errNoVote\n", "",
		}}},
		{"raft-21-unknown", "a node refuses its vote to a candidate that is not yet in its configuration", tests + "TestFault21UnknownCandidate", []edit{{
			election, "		return []byte(all[0].ID)\n", "",
		}}},
		{"raft-23-timeout", "a node obeys a late request to campaign", tests + "TestFault23LateTimeoutNow", []edit{{
			election, "recorded)\n	return false\n", "recorded)\n	return true\n",
		}}},
		{"raft-24-candidate", "a candidate that has heard from a leader never votes for another node", tests + "TestFault24CandidateKnowsLeader", []edit{{
			election, "s.raft.State() != raft.Candidate {", "s.raft.State() != raft.Shutdown {",
		}}},
		{"election-without-backoff", "no leader is elected if votes take longer than the election timeout", tests + "TestSlowCluster", []edit{{
			"raftstore/hraft/timeouts.go", "	if next != a.applied {", "	if false {",
		}}},
		{"raft-dead-conns", "a connection to an earlier process of a node costs an election", tests + "TestTransferAfterRestarts", []edit{{
			election, "dead == poolSize", "dead == 0",
		}}},
	}
}
