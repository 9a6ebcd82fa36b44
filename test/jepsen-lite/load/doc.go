// Package load has the workloads of the partition test: what the clients do while the test breaks the
// cluster, and the checkers that prove from the history of their operations that the product kept
// its promises.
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
// A client does not always know whether it still has a hold, because its lease may have run out
// while the process was paused. So the checkers count only the time in which the client knew, from the
// return of the lock until Err returned nil for the last time. A Redis client knows it until the TTL
// has passed since it sent its command, less a margin for fast clocks.
//
// Some checkers search for an order of all operations that a simple model of the object can execute,
// and that agrees with real time (linearizability). Porcupine does the search.
//
// Invariants:
//
//  1. The checkers know what the documentation promises, and nothing about how the product works. The
//     package imports clients, but no package of the server.
//  2. Run returns soon after its context ends (shards within 20 s), and copes with a cluster that is down.
//  3. Every call that may change something is in the history. If its error leaves open whether it had
//     an effect, the outcome is Unknown.
//  4. Each checker reports how much it has checked. A workload in which too little succeeded proves
//     nothing, and that counts as a violation.
package load
