// Package load defines the workloads that jepsen-lite clients run during fault injection, and the
// checkers that verify the resulting histories.
//
// A [Workload] uses one primitive, or one combination of them. Several client processes run it at the
// same time, each with several workers. Afterwards its checkers read the merged history:
//
//	Workload.Run    workers call the client and record each operation
//	                                 |
//	history                          v
//	    c1.1  lock    mutex/a   |--------|  token 4
//	    c2.1  lock    mutex/a       |----------------|  token 5
//	    c1.2  unlock  mutex/a                   |--|
//	                                 |
//	                                 v
//	Workload.Check  exclusion: c2.1 returned after c1.2 was called, so the check passes
//
// The checkers consider only the interval in which a client definitely held a lock, because a lease
// can expire while a client is paused. The interval starts when the lock call returns, and ends the
// last time that Err returned nil. For a Redis client, the interval ends one TTL after the command was
// sent, minus a margin for clock drift.
//
// Some checkers use Porcupine to verify linearizability. It searches for an ordering of the
// operations that is consistent with both real time and a simple model of the object.
//
// Invariants:
//
//  1. The checkers rely only on documented guarantees. This package imports clients but no server
//     packages.
//  2. Run returns promptly when its context is cancelled, although the shards workload can take up to 20
//     s. Run also tolerates an unavailable cluster.
//  3. Every call that can modify state is recorded. If a failed call might have taken effect, its
//     outcome is Unknown.
//  4. Each checker reports how much it checked. A workload with too few successful operations proves
//     nothing, so it counts as a violation.
package load
