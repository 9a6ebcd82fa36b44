// Package hraft implements raftstore.Engine on hashicorp/raft, with raft-wal for the log on disk.
//
// The libraries have known faults that can lose data or stop a cluster. This package therefore never
// gives them the plain transport and stores, but wraps each in types that prevent the faults:
//
//	Engine.Append ─► raft ─┬─ transport      checkedTransport ─► raft.NetworkTransport ─► trackedStream
//	                       ├─ log store      overlappedLog ─► failStopLog ─► checksumLog ─► cachedLog ─► diskLog (raft-wal)
//	                       ├─ stable store   failStopStable ─► voteStore ─► raft-wal
//	                       ├─ snapshot store positionedStore ─► snapshotFileStore ─► raft's files
//	                       └─ state machine  fsm ─► raftstore.Machine
//
// The leader sends an entry to the followers while it stores it. Once a majority has stored it, raft gives
// it to the fsm of every node. The fsm of the leader returns the results to Engine.Append.
//
// On Windows, the package has no Disk and does not import raft-wal. The Engine works there with other stores,
// which is all that package coordtest needs.
//
// # Invariants
//
//  1. An entry is verified before any of its commands is applied. It is applied only if it was stored in
//     the term in which it was proposed.
//  2. After an entry that cannot be applied, and after the first error of the log store or the stable
//     store, this node no longer writes, applies, snapshots or restores anything. Failed is closed and
//     raft is shut down. Nothing is retried, because an fsync that succeeds after a failed one proves
//     nothing. An error of the snapshot store is less serious: the snapshot is abandoned, the previous
//     one stays, and a later one starts from the beginning.
//  3. raft never waits for this package. Its notifications go into channels of one element, or into
//     values of which only the newest counts.
//  4. No caller waits for a future of raft without a limit, because raft never completes the futures that
//     are queued when it shuts down.
//  5. Every byte of a snapshot that reaches the Machine has passed a checksum that was stored and sent
//     with it.
//  6. The leader adds a checksum over index, term, type and data to each entry. Every node verifies it
//     before it stores the entry, and whenever it reads the entry from disk or from memory.
//  7. A log is opened only if it is complete: it must reach as far as endMark says, join on to the newest
//     snapshot, and each of its entries must pass its checksum. Otherwise OpenDisk returns ErrDamaged.
//     Errors of the operating system (EIO, no space, read-only) are not damage, because the data may
//     be intact.
//  8. A write that takes longer than Config.StallLimit counts as failed (invariant 2), unless the other
//     voters are too few to go on alone. A node that has failed closes its connections first, so that it
//     sends nothing more.
//  9. Data of a later version of coordd are not damage. OpenDisk checks the versions of all data before it
//     changes anything (checkFormats), and checkedTransport those of all messages before raft stores
//     them. Both errors wrap raftstore.ErrNewerFormat. Each new format needs such a check.
//  10. An entry that this node has applied is never overwritten. If a leader names another entry at its
//     index, the node fails with ErrDamaged before raft gets the request (checkApplied).
//
// # Faults of the libraries, and the guards against them
//
// Each guard is a wrapper, so that a test can leave it out. A test with a number in its name shows the
// fault without the guard, and that the guard prevents it. Each guard is also a bug in
// test/planted/raftbugs.go, except the syncs of directories. raftstore/hraft/RULES.md compares the
// library with the Raft algorithm, rule by rule.
//
//	    fault                                     guard                   test
//	 1  a late InstallSnapshot deletes a newer    checkedTransport        TestFault1LateSnapshot
//	    log
//	 2  a crash between the two writes of a vote  voteStore               TestFault2TornVote
//	    leaves half of it
//	 3  entries are refused if the one before     corrected; if only a    TestFault3SnapshotLivelock,
//	    them is only in a snapshot                restart helps,          TestEntriesBeforeASnapshot (2)
//	                                              errStaleLogEnd
//	 4  a leader whose disk hangs keeps leading   stallTimer              TestFault4StalledDisk
//	 4  a pipeline hangs after a bad response     checkedTransport has    (1)
//	                                              no pipelines
//	 5  a failed write is retried, or panics      failStopLog,            TestFault5WriteError
//	                                              failStopStable
//	 6  a failed proposal may be on disk          translateError          conformance: Deposed, LostBatch (2)
//	 7  some futures never complete               Engine.await, drain,    TestFault7LostFuture,
//	                                              Engine.result           TestCloseEndsAbandonedCalls (2)
//	 8  after a transfer that fails, a leader     Engine.Transfer does    TestFault8StuckTransfer,
//	    refuses all entries, also in later terms  not use raft's          TestFailedTransfersLeaveNothing (2)
//	 9  the channel that reports leadership       updateState: uses       conformance: Flapping (2)
//	    blocks raft                               observations, which
//	                                              raft may drop
//	10  a snapshot is not verified when it is     frames, fsm.Restore     TestFramesDamaged, TestFSMRestore (2)
//	    sent, and an older one is used if the     positionedStore         TestDamagedSnapshot (2)
//	    newest is damaged
//	 -  a leader keeps sending a damaged          positionedStore         TestDamagedSnapshotOfALeader (2)
//	    snapshot, which nobody can install
//	11  entries are not verified when they are    checksumLog,            TestFault11DamagedEntry
//	    read, nor when they arrive                checkedTransport
//	11  a damaged log is cut at the damage        endMark,                TestFault11DamagedFiles
//	                                              diskLog.verify
//	12  timeouts out of order, no pre-vote        Config.validate         TestConfig (2)
//	13  heartbeats are handled beside the main    checkedTransport,       TestFault13TermGoesBack,
//	    loop: terms go back, a node votes twice   voteStore               TestVotesKeepOrder (2)
//	14  for the same reason a deposed leader      checkedTransport        TestFault14DeposedLeaderWrites
//	    writes an entry in its successor's term
//	15  VerifyLeader counts answers to            Engine.Confirm sends    TestFault15LateAnswers
//	    heartbeats from before the call, and      its own heartbeats      TestConfirmNeedsVoters (2)
//	    answers of nodes without a vote
//	16  a follower commits entries of its own     corrected               TestFault16StaleCommit
//	    that the leader does not have
//	17  a follower that returns gets no entries   probe, extend           TestReturningFollowerGetsEntries,
//	    for up to 10 s, and then 64 at a time                             TestCatchUpInLargeSteps (2)
//	18  a snapshot that is finished late takes    machineSnapshot         TestOwnSnapshotEndsLate (2)
//	    the place of a newer, installed one
//	19  a deposed leader sends a mixture of its   send                    TestFault19TornRequest
//	    own log and that of its successor
//	20  a candidate that installs a snapshot      RequestVote             TestFault20ElectedByMinority
//	    counts votes by its old configuration                             TestRemovedCandidate (2)
//	21  a node that has missed a new voter        asVoter                 TestFault21UnknownCandidate
//	    refuses to vote for it
//	22  a node whose removal is not committed     awaitRemoval            TestLeaderFailsWhileItRemovesANode (2)
//	    neither campaigns nor votes for others
//	23  a late request to campaign is obeyed      mayCampaign             TestFault23LateTimeoutNow
//	24  a candidate that has heard from a leader  formerLeader            TestFault24CandidateKnowsLeader
//	    never votes for another node
//	25  a node without a vote that has the        awaitFirstCommit        TestLeadersFailWhileTheyPromoteANode (2)
//	    newest log blocks all elections
//	 -  a dead connection in the pool costs an    skipDeadConns           TestTransferAfterRestarts (2)
//	    election
//	 -  a follower waits for minutes for the      acceptedConn            TestLeaderLostWithinSnapshot
//	    rest of a snapshot whose leader is gone
//	 -  a crash after a snapshot was installed    deleteStaleLog          TestCrashWithinInstall
//	    and before the log was deleted
//	 -  an unfinished snapshot is never removed   OpenDisk, syncingSink   TestOpenDiskRemovesUnfinishedSnapshots
//	 -  the names of new files are not synced     OpenDisk, Create        TestNodes in test/jepsen-lite/disk
//	 -  after a failed sync, the next process     repairTail,             TestNodes, TestTermSurvives there
//	    builds on data that are only in memory    openVoteStore           and TestLastWriteIsRepeated,
//	                                                                      TestBallotIsWrittenAgain (2)
//	 -  the rest of a torn write is taken for     repairTail              TestTornWrite
//	    entries once another write overlaps it
//	 -  after a crash between a full segment and  repairTail              TestFullSegment
//	    the next one, no write succeeds
//	 -  a crash within the bootstrap              finishBootstrap         TestBootstrapCutShort
//	 -  the log's cache has a limit only for the  cachedLog               TestCacheBounds
//	    number of entries, not for their size
//	 -  deleted entries can still be read         cachedLog               TestCacheOnDisk
//
// (1) There is no test: the bad response would have to arrive exactly while the next request is written.
// (2) The test covers the guard, but does not show the fault without it.
//
// # Slow disks and long snapshots
//
// While raft is busy with a write or a snapshot, checkedTransport answers the heartbeats of the leader
// (see answerHeartbeat). A disk that answers within Config.StallLimit therefore does not cost a leader
// its lease of Config.LeaseTimeout, and neither does a snapshot that takes minutes to install
// (TestSlowDisksKeepTheLeader, TestLongInstallKeepsTheLeader). The follower does not campaign meanwhile:
// raft checks its election timeout only between two calls, and each successful call of a leader resets
// it. Entries wait for the disks of a majority.
//
// # A data race in raft
//
// When the address of a member changes, raft writes the record of the peer under a lock but reads the
// id in it without the lock (startStopReplication, updateLastAppended). The id stays the same, so the
// race is harmless, but the race detector reports it.
//
// # What this package does not notice
//
//   - A directory that was replaced by an old copy of itself. The copy is consistent, but the node lacks
//     entries that it had acknowledged, and may vote for a candidate that lacks them too
//     (TestOldCopyLosesEntries). Package peer keeps such a node away from raft if one of the nodes that
//     it meets remembers a later entry of it.
//   - A list of segments that is damaged but still valid, because it has no checksum. Such a log is
//     usually too short, begins too late, or has an entry in the wrong place, which invariant 7 covers.
//
// The package knows nothing about the commands in an entry, only about its encoding by raftstore.
package hraft
