// Package oracle checks both halves of the capacity guard's contract in a simulated cluster: the state never exceeds what
// the limits allow, and no call is rejected while there is room for it.
//
// The oracle does not consult the guard. It takes the limits that each node has computed, applies the rules of
// docs/sizing.md to them (limits.go), and compares the result with its own upper bound on the usage:
//
//	source               contributes
//	the committed log    the size of the state, and the ops that were rejected (state.go)
//	the gRPC handlers    requests in flight, open streams, and rejected sessions and watches (wire.go)
//	the listeners        open connections
//
// The size of the state is the state machine's estimate, but payloads count for at most twice what clients have stored.
//
// A node decides some time before the oracle learns of the rejection, so each rejection is compared with the peak usage
// since shortly before its request arrived. Changed limits get [ReportTime] to spread. While faults keep nodes from
// reaching each other, any node's limit may apply, or none.
//
// A follower can reject a watch without calling a handler. The oracle learns of that only from [Oracle.WatchesRejected].
// It does not model etcd's history, which has its own drills.
package oracle
