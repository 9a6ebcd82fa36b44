// Package admission decides which client calls a node serves.
//
// A call must pass these checks, in order:
//
//	connection   limits on connections per host and on waiting calls per connection
//	identity     authentication by token or certificate, or by the node that forwarded the call
//	quota        per-client limits on calls, streams and sessions at this node
//	permissions  authorization, with one rule per method (methods.go) and per op (ops.go)
//	proposals    a per-client limit on uncommitted bytes (shares.go)
//
// Invariants:
//
//   - Methods without a rule and unknown ops are rejected.
//   - The node that the client is connected to authenticates the caller, and the node that serves the
//     call checks permissions. Only another node may assert a caller's identity.
//   - For a Redis client, the node that it is connected to does both (redis.go). Only nodes may send
//     ops on Redis keys.
//   - Quotas never block releases, renewals, cancellations or deletions.
//   - A rejected op on a stream still enters the log, as a placeholder that only consumes its sequence
//     number.
//
// The package does not track sessions, access the log or forward calls.
package admission
