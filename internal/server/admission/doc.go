// Package admission decides which calls of clients a node serves.
//
// A call passes these checks, in this order:
//
//	connection   how many connections a host may have, and how many calls may wait on one
//	identity     who calls: a token, a certificate, or what another node says of a forwarded call
//	quota        how many calls, streams and sessions one client may have at this node
//	rights       what the caller may do: a rule for each method (methods.go) and each op (ops.go)
//	proposals    how many bytes of one client may wait for their commit (shares.go)
//
// Invariants:
//
//   - A method without a rule is refused, and so is an op that the package does not know.
//   - The node to which the client is connected identifies the caller. The node that serves the call
//     checks the rights. Only another node may say whose call it is. For a Redis client, the node to which
//     it is connected does both (redis.go), and only nodes may send ops on keys.
//   - Releases, renewals, cancellations and deletions are never refused because of a quota.
//   - An op on a stream that is refused still goes into the log, as an op that only uses up its seq.
//
// The package does not know sessions or the log, and does not forward calls.
package admission
