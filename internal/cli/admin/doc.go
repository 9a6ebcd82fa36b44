// Package admin implements coordctl's cluster administration commands: status, debug, member,
// snapshot, upgrade, cert and token.
//
// Most of these commands call the nodes directly, without a session. The cert, token and "snapshot
// inspect" commands work offline. If a command cannot determine whether a node applied its change, it
// reports that the outcome is unknown. Commands that report on individual nodes, such as status and
// debug, call each node and do not fail over.
package admin
