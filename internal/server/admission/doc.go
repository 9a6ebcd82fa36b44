// Package admission decides which client calls a node serves.
//
// A call must pass these checks, in order:
//
//	connection   limits on connections per host and on waiting calls per connection
//	identity     authentication by token or certificate, or by the node that forwarded the call
//	quota        per-client limits on calls, streams and sessions at this node
//	pace         a limit on the rate of new streams, which delays but never rejects them (pace.go)
//	permissions  authorization, with one rule per method (methods.go) and per op (ops.go)
//	proposals    a per-client limit on uncommitted bytes (shares.go)
//
// Invariants:
//
//   - A call is rejected if its method has no permission rule. Unknown operations (ops) are also
//     rejected.
//   - A client is authenticated by the node that it connects to. Its permissions are checked both
//     there and by the node that serves the call, so the stricter rules apply.
//   - Only cluster nodes may make a call on behalf of another caller, or send operations on Redis keys
//     (redis.go).
//   - Quotas never prevent a client from releasing a hold, renewing a lease, cancelling a call or
//     deleting data.
//   - On a stream, a rejected op is replaced in the log by a no-op placeholder with the same sequence
//     number. This prevents gaps in the stream's sequence numbers.
//
// The package does not track sessions, access the log or forward calls.
package admission
