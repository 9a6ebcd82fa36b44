// Package admin implements coordctl's cluster administration commands: status, debug, member,
// snapshot, upgrade, cert and token.
//
// These commands call the nodes directly, without a session. The exceptions are cert, token and
// "snapshot inspect", which work offline. If a node may have applied a change without responding, the
// command reports that the outcome is unknown.
package admin
