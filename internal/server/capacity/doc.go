// Package capacity keeps the cluster within the memory and storage of its smallest voter. Every voter
// has the same state, so without a limit they would all run out of space at the same time.
//
// Each node converts its memory budget and its engine's free space into a [Limit] on the size of the
// state, and reports these limits to the other nodes. The leader's [Guard] compares them with the size
// of the state, including the ops that it has admitted but not yet applied.
//
// Growth is rejected in stages. Each limit has a reserve R beyond it:
//
//	usage          effect
//	80% of limit   operators are warned
//	limit          payloads are rejected, unless the client stores little of that kind
//	limit + R      sessions, holds, waits and watches are rejected for the clients that have the most
//	limit + 2R     they are rejected for all clients
//
// In the last two stages, payloads count only up to the limit. Locks therefore keep working on a node
// that has loaded more data than it would have accepted. An op that does not grow the state is not
// rejected, unless it carries a payload that etcd's history has no room for (see [Guard.TrackDatabase]).
//
// Limits are not replicated, and the state machine never sees them. Package admission replaces a
// rejected op with machine.OpRefuse, which consumes the op's sequence number or request ID. If the op
// was a retry of a committed call, the state machine returns the original result.
//
// This package does not measure the host; package internal/node does.
package capacity
