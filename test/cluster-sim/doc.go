// Command cluster-sim runs real nodes and clients in virtual time, injects faults, and searches for a seed that
// violates a guarantee. Package world describes the simulation and its checks.
//
//	make cluster-sim                                  search for a minute, starting at a random seed
//	make cluster-sim ENGINE=etcd                      search on embedded etcd; or ENGINE=etcd-external
//	make cluster-sim CLUSTERFLAGS='-steps 1000000'    search until this many faults have been injected
//	make cluster-sim CLUSTERFLAGS='-workload shards'  search with one workload
//	make cluster-sim CLUSTERFLAGS='-workload grow'    search with one procedure, or with all "procedures"
//	make cluster-sim CLUSTERFLAGS='-workload fleet'   search with thousands of clients on nodes with one core
//	make cluster-sim CLUSTERFLAGS='-workload jobs'    search with bad jobs, and with workers that break, die or stop
//	make cluster-sim CLUSTERFLAGS='-with slow-disk'   search under one condition (see world/conditions.go)
//	make cluster-sim CLUSTERFLAGS='-with crowded'     search while crowds fill the cluster
//	make cluster-sim CLUSTERFLAGS='-cover sim.out'    report statement coverage, and write a profile
//	make cluster-sim CASE='seed=7 steps=0-3,17'       repeat one run, and print its trace
//	make cluster-sim CASE=seed=7 CLUSTERFLAGS=-logs   include node and client logs
//	make planted PLANTED="-search 5m raft-16-commit"  see how soon the search finds a known bug
//
// Three cases are too long to be part of a search. The first fills nodes of the shipped size, whereas a search scales their
// limits down. The others check that coordd cannot fill a shared etcd:
//
//	make cluster-sim CASE='seed=1 only=full-scale'
//	make cluster-sim CASE='seed=1 engine=etcd-external only=etcd-traffic'
//	make cluster-sim CASE='seed=1 engine=etcd-external only=etcd-backlog'
//
// Another case takes a fleet of the given size through three rolling restarts in a row:
//
//	make cluster-sim CASE='seed=1 only=fleet-restarts-3000'
//
// A search that injects at least 200,000 faults must be complete. It fails unless it has exercised every state
// machine command, op and result code, received a successful response to every RPC, passed every scenario of package
// contract, and reached every rare situation that package world counts for the engine. The commands, ops, codes and RPCs are derived
// from the code, so a new one needs a workload or an exemption in search/completeness.go. A stale exemption also fails
// the search.
//
// On failure, the command prints the failing case, shrinks it to fewer faults and workloads, and
// prints the trace of the smallest failing run. A case is reproducible as long as the source and Go
// version are unchanged. If either changes, the same faults are injected but their timing differs. To
// try other interleavings, add schedule=1, schedule=2 and so on. On etcd, repeated runs
// occasionally diverge. If a failure does not recur, add -repeat 10 to get the trace of a run that fails.
//
// The first build takes several minutes, because patching the Go runtime (see package seeded) forces
// every package to be recompiled. If the go command downloaded your toolchain automatically, the
// runtime cannot be patched. On Raft, you can use -plain instead, but the runs will not be reproducible.
package main
