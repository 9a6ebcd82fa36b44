// Package membership looks after the members of the cluster. It runs on the leader only.
//
// Every few seconds the Reconciler asks all members what they are, compares the answers with the
// configuration of the log, and takes the next step for each difference:
//
//   - A new member that has caught up gets a vote.
//   - A member with a new address gets it in the configuration.
//   - A node that gave up its damaged data takes the place of the member that it was.
//   - Once all members know a newer version of the state machine, the cluster uses it, unless one of
//     them leaves that to an operator.
//   - The members' states are compared by their hashes, so that a node whose state differs stops.
//
// All it needs is in the configuration and in the answers of the members, so the next leader
// continues where the last one stopped.
//
// The package does not add or remove members for an operator: the cluster service in package server
// does that.
package membership
