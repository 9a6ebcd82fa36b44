// Package raftstore implements coordd's replicated log. A [Log] accepts commands, replicates them in
// batches through an [Engine], and returns the state machine's result for each command.
//
// A command takes the following path:
//
//	caller ── Log.Submit ──► queue              log.go, queue.go
//	                           │                as many commands as fit in one entry
//	                           ▼
//	                        proposer            proposer.go: one goroutine, one entry at a time
//	                           │ AppendEntry    entry.go: version, checksum, term, time, commands
//	                           ▼
//	                     Engine.Append          package hraft or etcdlog: stored by a majority
//	                           │ DecodeEntry    on every node
//	                           ▼
//	                     Machine.Apply          one result per command
//	                           │
//	caller ◄──── done ──── proposer             on the node that proposed the entry
//
// While one entry is being replicated, new commands accumulate in the queue and form the next entry.
// This technique, known as group commit, lets many commands share one disk sync. To build larger
// batches, the proposer waits briefly for callers that are likely to submit again immediately
// (gather.go). Long-running tasks piggyback their commands on other entries (background.go).
//
// Entries are not pipelined. At a round-trip time of 1 ms, that only spreads the same commands over smaller
// batches, and does not improve throughput. Neither does batching entries for the slower follower.
//
// # Invariants
//
//  1. A Log has at most one entry in flight. Commands from the same [Source] are appended in
//     submission order. Different sources are served round-robin.
//  2. An entry takes effect only in the term in which it was proposed. If it is stored in a different
//     term, every node skips it. This keeps the cluster clock (see [Entry]) from counting an interval
//     twice, so the clock never runs faster than real time (rule A1).
//  3. A new leader first appends a barrier entry. The barrier is empty unless Config.Barrier supplies
//     a command. Once the leader has applied the barrier, its state machine reflects every
//     acknowledged command. Only then does Leadership.Leading become true.
//  4. If an entry fails, even with an unknown outcome, the Log stops acting as the leader and fails all
//     later commands from that period of leadership. The cluster therefore applies a prefix of each
//     source's commands, with no gaps.
//  5. If a command fails with [ErrNotLeader], [ErrOverloaded] or [ErrClosed], it never takes effect.
//     If the Log cannot guarantee this, it returns [ErrUnknown].
//  6. Every entry carries a format version and a checksum. If a node cannot decode an entry, the node
//     stops without applying it.
//  7. [Log.Confirm] relies only on a leadership check that started after the call (confirm.go).
//     A read after [Log.ReadBarrier] is therefore linearizable, without being written to the log or
//     depending on a clock.
//
// # Recovering from a failed entry
//
// An entry can fail while the node is still the leader, for example during a disk stall. The Log then
// asks the engine to transfer leadership. If no other node takes over, the Log appends another barrier
// and resumes leading in the same term. The Log cannot wait for a new term, because a single-node
// cluster has no other node to start an election.
//
// It is safe to resume in the same term, because engines append a term's entries in order. An earlier
// entry is therefore applied either before the new barrier or not at all.
//
// # Scope
//
// This package does not interpret or retry commands. It uses the wall clock only to timestamp trace
// spans.
package raftstore
