// Command cluster-sim runs real nodes and clients in virtual time, injects faults, and searches for a seed that
// violates a guarantee. Package world describes the simulation and its checks.
//
//	make cluster-sim                                  search for a minute, starting at a random seed
//	make cluster-sim CLUSTERFLAGS='-steps 1000000'    search until this many faults have been injected
//	make cluster-sim CLUSTERFLAGS='-workload shards'  search with one workload
//	make cluster-sim CASE='seed=7 steps=0-3,17'       repeat one run, and print its trace
//	make cluster-sim CASE=seed=7 CLUSTERFLAGS=-logs   include node and client logs
//	make planted PLANTED="-search 5m raft-16-commit"  see how soon the search finds a known bug
//
// A search reports how often it reached each of a list of rare situations. A search of at least 200,000 fault steps
// fails if any of them was never reached.
//
// On failure, the command prints the failing case, shrinks it to fewer faults and workloads, and prints the trace of
// the smallest run. A case is reproducible as long as the source and Go version are unchanged. After a change, it
// injects the same faults with different timing; add schedule=1, schedule=2 and so on to try other interleavings.
//
// The first build takes several minutes, because package seeded patches the Go runtime and every package must be
// recompiled. Go does not allow patching an automatically downloaded toolchain. In that case, use -plain, which gives
// up reproducibility.
package main
