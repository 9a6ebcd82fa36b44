// Package telemetry defines every metric and trace span of coordd, and the encoding of a trace
// context in messages. It uses only the API of OpenTelemetry: the program that passes the providers
// decides where the data goes. docs/monitoring.md lists the metrics and spans for users.
//
// A [Log] records what the replicated log does, and a [Server] what the server of a node does. A
// [Node] reports the state of a node from the start of its process, and [Refusals] count what a limit
// refuses. A [Redis] records what the port for Redis clients does. None of them starts a goroutine.
//
// Invariants:
//
//  1. Each collection has a bounded number of time series. Only a [Quota] and a [Queue] have a name that
//     a user chose, and the server passes only a few. All other attributes are constants of this package.
//  2. A node records what it does itself, such as applying an entry. What happens once in the whole
//     cluster, such as the end of a wait, is recorded by the leader only. Otherwise every node would
//     count it.
//  3. A call that is not traced causes no allocation here.
//  4. A span is created when the work is over, with its start and end time, so no span stays open.
package telemetry
