// Package world runs one case of the simulation: nodes, clients and an operator in one testing/synctest bubble.
//
// # What is real
//
// The nodes are those of package node, with hashicorp/raft and all guards of package hraft. They form their
// cluster by themselves. The clients run the workloads of jepsen-lite with the Go client, with and without
// delegation, over JSON without a stream, and over the Redis protocol.
//
// The network and raft's disk are those of package hrafttest. So raft-wal, the files of snapshots, TLS and the
// engine on etcd do not run, and all clocks have the same rate. jepsen-lite covers those.
//
// # What a seed chooses
//
// The number of nodes and clients, the workloads, the latencies, the settings of snapshots, which kinds of faults
// occur at all (plan.go), and each step. A step causes one fault (faults.go), after some time or at an event such
// as a vote. A step that finds nothing to do is not counted.
//
// # What is checked
//
//   - At each write and each applied entry: the five safety properties of the Raft paper's figure 3, that a
//     majority keeps what is committed, and that all nodes have the same state at the same index (ledger.go). No
//     snapshot takes the place of a newer one.
//   - After some steps, and at the end: if a majority can talk, calls succeed and members catch up within
//     recoveryLimit, while the other faults last (progress.go).
//   - A node ends only for a reason, changes of members come to an end, and no goroutine stays behind.
//   - At the end: a lease ends on time, and the checkers of jepsen-lite accept what the clients have seen.
//
// A run also counts the rare situations that it has reached (record.go).
package world
