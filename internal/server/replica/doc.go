// Package replica has the copy of the state machine that a node keeps, and what follows from it.
//
// The log (package raftstore) calls [Replica.Apply] with one entry after another:
//
//	log --> Replica.Apply --> machine.Apply --> events  --> Subscriber (sessions and callers of this node)
//	                                       \--> changes --> Journal    (watches and the history of objects)
//
// Queries that may read the whole state use a copy of it (View), outside the mutex. Once the node has caught
// up, Apply also counts the activity of the last hour and keeps the last refused deadlocks.
//
// Renewals combines the renewals of many sessions into one command. Leadership says who leads, and
// where clients reach the nodes.
//
// Invariants:
//
//   - One goroutine, that of the log, applies entries. All others only read, under a mutex that is
//     held for one entry or one read.
//   - Apply never waits for a client.
//   - The journal has the latest changes without a gap. A snapshot or a restored backup empties it.
//
// # Times of the past
//
// The clock of the cluster stands still while there is no leader, so it does not tell when something
// happened before an outage. The leader therefore commits the time of its wall clock
// (machine.WallTime, which changes no state) when its term begins, and every few seconds in which something
// changed. Within a term the clock of the cluster runs as fast as real time, so one such command dates all
// changes of the term (walltime.go).
//
// The package does not serve calls, and does not propose commands except renewals.
package replica
