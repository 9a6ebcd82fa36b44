// Package capacity keeps the cluster within the memory and storage of its voters. Every voter has the
// same state, so without a limit they would all run out of space at the same time.
//
// Each node converts its memory budget and its engine's free space into a [Limit], and reports its
// limits to the other nodes. [Enforced] selects the ones that apply. The leader's [Guard] compares them
// with the size of the state, including the ops that it has admitted but not yet applied, and with the
// cost of serving its clients. The size is the state machine's running estimate, because a measurement of
// the heap would lag by a garbage collection, and could not be simulated.
//
// # Shares
//
// Everything that takes space belongs to a [Class]. Each class has a guaranteed share, and beyond that
// it borrows from a common pool. A request is rejected only if its own class has used up its share and
// the pool is empty, so no class can crowd out another. Fixed partitions would be simpler, but most
// clusters use mainly one class. For a limit L with a reserve R:
//
//	┌──────────┬──────────────┬─────────────────┬──────────────────────────┬─────────┐
//	│ payloads │ coordination │ serving         │ pool                     │ reserve │
//	│ R        │ 2R           │ R + up to 0.3 L │ L - R                    │ R       │
//	└──────────┴──────────────┴─────────────────┴──────────────────────────┴─────────┘
//
// Payloads alone can therefore reach L. Space that connections, streams and waiting calls borrow from
// the pool counts double.
//
// The reserve is for clients with low usage, so that one client's leak does not stop the others.
// Payloads and watches together may take only half of it.
//
// # Draining
//
// An op that does not grow the state is not rejected, unless it carries a payload that etcd's history
// has no room for (see [Guard.TrackDatabase]). However, a worker often has to store a result before it
// can acknowledge its job and free the job's space. A client that holds a job may therefore use an
// overdraft; see overdraft.go. If its write is rejected anyway, the state machine does not count the
// job's failure as an attempt (rule E11).
//
// A failure is never rejected either, but its reason is stored only if [Guard.HasSpareRoom].
// Stored results bypass the guard, because reads and receives must not be rejected; rule B10 bounds them.
//
// # Rejections
//
// Limits are not replicated, and the state machine never sees them. Package admission replaces a
// rejected op with machine.OpRefuse, which consumes the op's sequence number or request ID. If the op
// was a retry of a committed call, the state machine returns the original result.
//
// This package does not measure the host; package internal/node does.
package capacity
