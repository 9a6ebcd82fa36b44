package main

// etcdBugs omit conditions of the protocol on etcd.
func etcdBugs() []bug {
	const dir, tests = "raftstore/etcdlog/", "raftstore/etcdlog "
	return []bug{
		{"etcd-read", "after a lost response, the leader reads the log instead of repeating the append", tests + "TestLateAppend", []edit{{
			dir + "requests.go", "Else(t.orelse...).Commit()\n",
			"Else(t.orelse...).Commit()\n		if err != nil && len(t.orelse) == 3 {\n			now, err := e.kv.Txn(ctx).Then(t.orelse...).Commit()\n" +
				"			if err == nil && len(now.Responses[2].GetResponseRange().Kvs) == 0 {\n" +
				"				return rpctypes.ErrKeyNotFound\n			}\n		}\n",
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
			dir + "snapshot.go", "j.sameManifest(), clientv3.Compare(clientv3.Value(keyFirst), \"<\", number(first+1))", "",
		}}},
	}
}

// logBugs are in how nodes propose commands to the replicated log.
func logBugs() []bug {
	return []bug{
		{"late-tick", "after a slow entry, the leader lets leases end late", "internal/server TestLeasesEndOnTimeAfterASlowEntry", []edit{{
			"internal/server/replica/replica.go", "r.localTime(due).Before(r.announced)", "r.localTime(due).Before(r.announced.Add(-2*time.Second))",
		}}},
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

// serverBugs are in the server around the machine, and in how nodes find each other.
func serverBugs() []bug {
	const dir, tests = "internal/server/", "internal/server "
	return []bug{
		{"renewals-late", "renewals wait behind all other queued commands", tests + "TestRenewalsOvertakeTheQueue", []edit{{
			dir + "replica/renewals.go", "raftstore.Ahead,", "raftstore.Urgent,",
		}}},
		{"stream-renewal-early", "a stream acknowledges a renewal before it is committed", tests + "TestRenewalOnAStream", []edit{{
			dir + "stream/renew.go", "	var ttl int64", "	a.renewed(machine.Renewed)\n	var ttl int64",
		}}},
		{"unknown-refused", "an unknown outcome is reported as a refusal", tests + "TestForwardedCallThatIsCutIsUnknown", []edit{{
			dir + "forward.go", "		reason := coordv1.Reason_REASON_UNKNOWN_OUTCOME\n", "		reason := coordv1.Reason_REASON_NO_LEADER\n",
		}}},
		{"diverged", "a node keeps running although its state differs from that of the majority", tests + "TestDivergedNodeStops", []edit{{
			dir + "run.go", "n.Hash != majority && current {", "n.Hash != majority && current && v.Index == 0 {",
		}}},
		{"restored-silently", "streams go on although a snapshot has replaced events that they never got", tests + "TestRestoreCutsStreams", []edit{{
			dir + "stream/hub.go", "	h.cutAll(func() error { return apierror.NoLeader(\"stream\", \"\") })\n", "",
		}}},
		{"replaced-halfway", "the replacement of a member is never finished if the leader changes halfway", tests + "TestMemberReplacedHalfway", []edit{{
			dir + "membership/reconciler.go", "	case m.Address != AddressOf(m) && isTaken(members, AddressOf(m)):", "	case m.Address != AddressOf(m) && len(members) == 0:",
		}}},
		{"invalid-text", "a note that is not UTF-8 reaches the state", "internal/server/protocol TestDecodeFrameChecksEachString", []edit{{
			dir + "protocol/decode.go", "utf8.ValidString(w.GetNote()) && ", "",
		}}},
		{"old-copy", "a node votes although its data are an old copy", "internal/node/peer TestOldCopy", []edit{{
			"internal/node/peer/lastseen.go", "	case lastSeen <= lastIndex:", "	case lastSeen <= lastIndex, lastIndex > 0:",
		}}},
		{"two-clusters", "a node joins a second cluster", "internal/node/peer TestIdentityAdoptsOnce", []edit{{
			"internal/node/peer/identity.go", "	if id.record.ClusterID != \"\" {\n		return fmt.Errorf(\"adopt", "	if id.record.ClusterID == cluster {\n		return fmt.Errorf(\"adopt",
		}}},
	}
}

// memberBugs concern nodes that stop, join or replace another.
func memberBugs() []bug {
	return []bug{
		{"lost-mover", "a node that has moved never finds a leader that is new to it", "internal/node/peer TestMovedNodeContactsUnknownLeader", []edit{{
			"internal/node/peer/membership.go", "ask(leaders, ", "ask(leaders[:0], ",
		}}},
		{"drain-leads", "a node that stops keeps the leadership until its clients have left", "internal/server TestStoppingNodeThatLeadsEndsSoon", []edit{{
			"internal/server/server.go", "time.After(leaderDrainLimit)", "time.After(time.Hour)",
		}}},
		{"await-restore-used", "a leader with --await-restore stops a cluster that is in use", "internal/server TestAwaitRestoreInUsedCluster", []edit{{
			"internal/server/routing.go", "!s.cfg.Replica.State().Used", "!s.cfg.Replica.State().Restored",
		}}},
		{"etcd-tls-switch", "an embedded etcd member turns peer TLS on or off", "internal/node/etcd TestMemberRefusesToSwitchTLS", []edit{{
			"internal/node/etcd/member.go", "!cfg.offline && m.requiredScheme()", "false && m.requiredScheme()",
		}}},
		{"member-early", "a node takes itself for a member before that is committed", "internal/node TestNodeIsAMemberOnceItVotes", []edit{{
			"internal/node/readiness.go", " && m.Voter }", " }",
		}}},
		{"member-damaged-again", "a node that gives up its data before it has a vote is never replaced", "internal/server TestMemberWithoutAVoteIsReplaced", []edit{{
			"internal/server/membership/peer.go", " || p.Replaces != \"\" && !m.Voter", "",
		}}},
	}
}
