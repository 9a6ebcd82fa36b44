// Package membership maintains the cluster's membership. It runs only on the leader.
//
// Every few seconds, the [Reconciler] polls all members and compares their responses with the log's
// configuration. It then takes whichever of these steps apply:
//
//   - Promote a new member to voter once it has caught up and has stored a new entry.
//   - Update the address of a member that has moved.
//   - If a node has discarded its corrupt data, replace its old member entry with its new identity.
//   - Switch to a newer state machine version once all members support it. This step is skipped if any
//     member is configured for manual upgrades.
//   - Compare the members' state hashes. If a node's state has diverged, that node stops.
//
// A new leader picks up where the previous one left off. This works because the steps depend only on
// the configuration and the members' responses.
//
// Operator requests to add or remove members are handled by the cluster service in package server.
package membership
