// Package raftstore is the replicated log. It takes commands, replicates them in batches through an
// [Engine], and gives each command the result that the state machine returned for it.
//
// A command travels from Submit to the state machine and back:
//
//	caller ── Log.Submit ──► queue              log.go, queue.go
//	                           │                several commands, as many as fit
//	                           ▼
//	                        proposer            proposer.go: one goroutine, one entry at a time
//	                           │ AppendEntry    entry.go: version, checksum, term, time, commands
//	                           ▼
//	                     Engine.Append          package hraft or etcdlog: stored by a majority
//	                           │ DecodeEntry    on every node
//	                           ▼
//	                     Machine.Apply          one result for each command
//	                           │
//	caller ◄──── done ──── proposer             on the node that proposed the entry
//
// While one entry is replicated, new commands collect in the queue and form the next entry. This
// is called group commit: the cluster's disks sync once for many commands. An entry waits briefly for
// callers that return at once (gather.go). The steps of long work join the entries of other commands
// (background.go).
//
// # Invariants
//
//  1. A Log has at most one entry in flight. Commands of one [Source] enter the log in the order in
//     which they were submitted; several sources take turns.
//  2. An entry takes effect only in the term in which it was proposed. If it is stored in another
//     term, all nodes skip it. The time increments of a term therefore never overlap, and the cluster
//     clock never runs faster than real time (rule A1).
//  3. A node that becomes the leader first appends a barrier, an entry without commands. Once its own
//     machine has applied the barrier, the machine has every command that was ever acknowledged.
//     Only then is Leadership.Leading true.
//  4. A leadership ends with the first entry that fails, and all later commands of it fail too. Of the
//     commands that one source submitted, the cluster therefore applies the first ones without a gap.
//  5. After ErrNotLeader, ErrOverloaded and ErrClosed the command certainly has no effect, now or
//     later. Whenever that is not certain, the error is ErrUnknown.
//  6. Each entry has a version and a checksum. A node that cannot decode an entry stops before it
//     applies it.
//  7. A call of [Log.Confirm] succeeds only by a round that began after the call (confirm.go). Reads that
//     are confirmed in this way are linearizable without an entry, and depend on no clock.
//
// # An entry that fails within a term
//
// An entry can fail while the engine keeps its leadership, for example because a disk stalls. The Log
// then asks the engine to transfer the leadership. If no other node takes over, the Log begins a second
// leadership in the same term, again with a barrier. This is safe because an engine keeps the order in
// which the leader of a term appends: once the second barrier is applied, every earlier entry is
// either applied or lost. Waiting for a new term instead would never end on a single node.
//
// # What this package does not do
//
// It does not know what a command means, and it does not retry commands. It uses the wall clock only
// for the times of trace spans.
package raftstore
