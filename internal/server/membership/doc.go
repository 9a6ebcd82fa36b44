// Package membership maintains the cluster's membership. It runs only on the leader.
//
// Every few seconds, the [Reconciler] polls all members and compares their responses with the log's
// configuration. It then takes whichever of these steps apply:
//
//   - Promote a new member to voter once it has caught up.
//   - Update the address of a member that has moved.
//   - Replace a member's old identity after the node has discarded its corrupt data.
//   - Switch to a newer state machine version once all members support it, unless one of them is
//     configured for manual upgrades.
//   - Compare the members' state hashes, so that a node whose state has diverged stops.
//
// These steps depend only on the configuration and the members' responses, so a new leader picks up
// where the previous one left off.
//
// Operator requests to add or remove members are handled by the cluster service in package server.
package membership
