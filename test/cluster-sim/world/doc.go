// Package world runs one simulation case, with nodes, clients and an operator in a single testing/synctest bubble.
//
// # What is real
//
// The nodes run the production code in package node, including hashicorp/raft and the safeguards in package hraft,
// and bootstrap their own cluster. The clients run the jepsen-lite workloads through the Go client (with and without
// delegation), the non-streaming JSON API and the Redis protocol.
//
// Package hrafttest simulates the network and Raft storage. The simulation therefore does not cover raft-wal,
// snapshot files, TLS or the etcd engine, and it has no clock drift. Those are left to jepsen-lite.
//
// # What a seed chooses
//
// The seed determines the number of nodes and clients, the workloads, latencies, snapshot settings, enabled fault
// types (plan.go) and sequence of steps. Each step injects one fault (faults.go), either after a delay or on an event
// such as a vote. Steps that have no effect are not counted.
//
// # What is checked
//
//   - On every write and applied entry, the five safety properties in Figure 3 of the Raft paper must hold. A
//     majority must retain committed entries, all nodes must have the same state at the same index, and a snapshot
//     must never replace a newer one (ledger.go).
//   - Liveness is checked after some steps and at the end. If a majority can communicate, calls must succeed and
//     members must catch up within recoveryLimit, even while other faults are active (progress.go).
//   - Nodes must not exit unexpectedly, membership changes must finish, and goroutines must not leak.
//   - At the end of the run, a lease must expire on time, and the client histories must pass the jepsen-lite
//     checkers.
//
// A run also counts the rare situations that it has reached (record.go).
package world
