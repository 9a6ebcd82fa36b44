// Coordd runs a node of a coordination cluster. This package has the commands, the signals and the exit codes.
// Package coordd.dev/internal/node has the node and its settings.
//
//	main.go      the tree of commands, signals, exit codes
//	serve.go     one node
//	check.go     the settings of a node, without starting it
//	dev.go       a whole cluster in one process
//	snapshot.go  a backup from the data of a stopped node
//
// # Invariants
//
//  1. Only main ends the process, so that tests can run everything else.
//  2. The process always ends. If a stop hangs, the process ends when the node gives up waiting, and at a
//     second signal at once.
package main
