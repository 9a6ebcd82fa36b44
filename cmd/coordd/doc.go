// Coordd runs a node of a coordination cluster. This package defines the commands, signal handling and exit
// codes. The node and its configuration are in package coordd.dev/internal/node.
//
//	main.go      command tree, signals, exit codes
//	serve.go     runs a node
//	check.go     validates a node's configuration
//	dev.go       runs a whole cluster in one process
//	snapshot.go  creates a backup from a stopped node's data
//
// # Invariants
//
//  1. Only main exits the process, so that tests can run everything else.
//  2. Shutdown always finishes. If a graceful shutdown hangs, the process exits after a timeout, or
//     immediately on a second signal.
package main
