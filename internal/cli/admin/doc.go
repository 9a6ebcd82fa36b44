// Package admin has the commands of coordctl that operate a cluster: status, debug, member, snapshot, cert
// and token.
//
// They call the nodes directly, without a session; cert, token and snapshot inspect need no cluster. If a
// node may have carried out a change without answering, the failure says that the outcome is unknown.
package admin
