// Package world runs one simulation case, with nodes, clients and an operator in a single testing/synctest bubble.
//
// # What is real
//
// The nodes bootstrap their own cluster and run the production code, including package node,
// hashicorp/raft and the safeguards in package hraft. The clients run the jepsen-lite workloads
// through the Go client (with and without delegation), the non-streaming JSON API and the Redis
// protocol. In one run out of five, three replicas of package shop run as a long-lived service (service.go).
//
// Package hrafttest simulates the network and Raft storage. The simulation therefore does not cover raft-wal
// or snapshot files, and it has no clock drift. Those are left to jepsen-lite.
//
// # etcd
//
// With the etcd engines, real etcd servers run in the bubble (etcd.go): one in each node, or three on
// their own hosts with etcd's default timeouts (etcdexternal.go). They use real files with simulated
// sync latency. A killed member keeps everything that it has written, so there are no disk faults.
// All other faults apply, along with those in etcdfaults.go. Slow syncs stay below 250 ms, and slow connection
// attempts do not apply between etcd members, because etcd does not adapt its timeouts.
//
// The ledger does not see etcd's storage. It checks that all nodes apply the same entries, that terms
// never decrease, and that each term has one leader (etcdledger.go). With an external etcd, calls must
// succeed if a majority of the running nodes can reach each other and a quorum of etcd.
//
// # What a seed chooses
//
// The seed determines the whole scenario (plan.go): the number of nodes and clients, the workloads,
// the latencies, the snapshot settings and the faults. A scenario is a sequence of steps. Each step
// injects one fault (faults.go), either after a delay or in response to an event such as a vote. Steps
// that have no effect are not counted.
//
// The seed also chooses conditions that last for the whole run (conditions.go): slow syncs, connection
// attempts or round trips, a low stream limit, TLS with access control, short-lived JWTs for the service
// (issuer.go), and a cluster that still uses the state machine version of the previous release.
//
// While the service runs, some steps are routine operations (routine.go, cleanup.go, restore.go) or make a
// replica crash, hang or shut down. The operations affect only the service, because the workloads'
// checkers assume that nobody revokes a hold or deletes data.
//
// # Capacity
//
// In every run, the nodes compute their limits with the production formulas, from a memory budget of 460 or 640 MiB
// and from their disk or etcd's quota (capacity.go). In a third of the runs on Raft, disks also shrink, or fill up so that
// writes fail with ENOSPC. A node with a full disk may exit. The others must continue, and it must catch up once it has space.
//
// Real limits take too long to fill for a search. The condition "crowded" therefore divides each limit and its reserve
// by 32, which keeps the proportions of the shares, and adds these crowds to the faults (crowd.go):
//
//	pipeline       a backlog, which workers with small results must drain while the producers keep sending (pipeline.go)
//	watches        unread and idle watches, next to one that must miss nothing (watches.go)
//	cached reads   unary sessions that read one large result many times (unarycrowds.go)
//	sessions       sessions and locks, until they are rejected
//
// The workloads and the service keep running meanwhile. Drills repeat the crowds without faults, where the checks are
// stricter. The case only=full-scale runs all four crowds with undivided limits.
//
// # Procedures
//
// Instead of workloads, a case can name a procedure from the manual (procedure.go). A search adds such a run to every
// fifth seed, and takes the procedures in turn:
//
//	enable-tls     restart each node with mutual TLS (rollouts.go)
//	enable-rights  restart each node with a credentials file
//	replace-ca     change each node's CA file and certificate
//	upgrade        restart each node, and switch the state machine version
//	grow           add two nodes to one without --join (lifecycle.go)
//	replace        replace a failed node, which then boots again
//	recover        restore a survivor's state at the old addresses, while an old node comes back
//
// The last three end with a node that returns with an empty disk and its original flags. A node from another cluster
// has its own ledger. In most runs, a member also fails just after formation, which must not hold back the version.
//
// The operator stops at a checkpoint after each instruction. After a few faults, each node leads in turn. Callers
// that know only one address then try every node, including non-members (witness.go, callers.go). They must never get
// a held lock, or anything that the receiving node or the leader forbids. Only the receiving node authenticates them.
//
// # Fleets
//
// A search takes "fleet" in turn with the procedures (fleet.go). It is the only run in which work takes time: each node
// has one core, on which handshakes and requests compete with Raft (cpu.go). 20 to 50 Go clients with mutual TLS each
// hold a lock and stand for 50 real clients. Clients, replication and the state machine use no CPU time.
//
// No client may lose its lock when one node fails, in rolling restarts that wait only for /readyz (fleetrestarts.go), or
// while 2,000 more clients connect. Those must not cause a leader change either. An overload, such as throttled CPUs,
// may cost locks, but all clients must hold theirs again within settleLimit of its end.
//
// # Jobs
//
// A search also takes "jobs" in turn with the procedures (jobs.go). Workers with the production backoff serve queues with
// the manual's retry policy. Every valid job must succeed within settleLimit, and none may become a dead letter:
//
//	burst              valid jobs wait behind 100 bad ones
//	broken worker      one worker fails at once, and two healthy ones are always busy; with faults
//	dependency outage  all workers fail for two minutes; with faults
//	dead host          a host with eight idle workers loses its power, which may cost one attempt
//	stop in failover   a worker shuts down while it has no leader, which must cost none
//
// # What is checked
//
//   - The five safety properties from Figure 3 of the Raft paper must hold. They are checked whenever
//     a node writes to storage or applies an entry (ledger.go). In addition, a majority must retain
//     every committed entry. All nodes must have the same state at the same index, and a snapshot must
//     never replace a newer one.
//   - Liveness is checked after some steps and at the end (progress.go). As long as a majority of
//     nodes can communicate, calls must succeed and members must catch up within recoveryLimit. This
//     applies even while faults are active. Slow conditions extend the limit. So does a power
//     loss that interrupts the handshakes of a client in a large fleet (handshakes.go).
//   - The service's loops must not exit, except at startup for lack of a permission. After the last fault,
//     every job must finish, every shard must have an owner, and ownership must become stable. Once the
//     service has shut down, none of its sessions or temporary objects may remain (liveness.go).
//   - Drills check that a single disturbance, such as a crash loop, does only limited damage (drills.go).
//   - The state must stay within the limits, and no call may be rejected while there is room for it (package oracle).
//     A rejected send must have no effect, and a rejection must not turn a valid job into a dead letter.
//   - Nodes must not exit unexpectedly, membership changes must finish, and goroutines must not leak.
//   - At the end of the run, a lease must expire on time, and the client histories must pass the jepsen-lite
//     checkers.
//
// A run also counts the rare situations that it has reached (record.go).
package world
