// Package replica maintains a node's copy of the state machine and the data derived from it.
//
// The log (package raftstore) calls [Replica.Apply] for each entry in order:
//
//	log --> Replica.Apply --> machine.Apply --> events  --> Subscriber (this node's sessions and callers)
//	                                       \--> changes --> Journal    (watches and object history)
//
// Queries that might scan the whole state run on a copy (View), so that they do not hold the mutex.
//
// Once the node has caught up with the log, Apply also records recent deadlocks and activity
// statistics for the last hour.
//
// [Renewals] batches lease renewals from many sessions into one command. [Leadership] reports the
// current leader and the addresses at which clients can reach the nodes.
//
// Invariants:
//
//   - Only the log's goroutine applies entries. Other goroutines only read. The mutex is held for one
//     entry or one read at a time.
//   - Apply never blocks on a client.
//   - The journal contains the most recent changes, with no gaps. Restoring a snapshot or backup
//     clears it.
//
// # Timestamps
//
// Changes are timestamped with wall-clock time, which is derived from the cluster clock. The offset
// between the two clocks varies, because the cluster clock stops while there is no leader. To record
// the offset, the leader writes its wall-clock time to the log in a machine.WallTime command. It does
// so at the start of each term, and every few seconds while the state is changing. The command itself
// does not modify the state.
//
// Within a term, the cluster clock runs in real time. A single WallTime command is therefore enough to
// compute a timestamp for every change in that term (walltime.go).
//
// The package does not serve client calls. The only commands that it proposes are lease renewals.
package replica
