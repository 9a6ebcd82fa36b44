// Package query implements the searches behind the web console. It finds objects and sessions, summarizes shard
// sets, finds queues that need attention, and builds a contention graph that highlights suspected deadlocks.
//
// Every query reads a [machine.View], a copy-on-write copy of the replicated state. A query can therefore scan the
// whole state while the node continues to apply log entries.
//
// Queries are separate from package machine because they have different compatibility rules. Applying
// a log entry must give the same result in every release. Query results are only displayed, so they
// can change without a new state machine version.
//
// Package arch verifies that the state machine never imports this package. It also verifies that
// queries use no clock, randomness, goroutines or I/O.
//
// The package does not check permissions. The server does that, and restricts the [Scope] accordingly.
package query
