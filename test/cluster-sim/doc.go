// Command cluster-sim runs real nodes and real clients under faults in virtual time, and searches for a seed
// that breaks a promise. Package world says what runs and what is checked.
//
//	make cluster-sim                                  search for a minute, from a random seed on
//	make cluster-sim CLUSTERFLAGS='-steps 1000000'    search until so many faults have happened
//	make cluster-sim CLUSTERFLAGS='-workload shards'  search with one workload
//	make cluster-sim CASE='seed=7 steps=0-3,17'       repeat one run, and print its trace
//	make cluster-sim CASE=seed=7 CLUSTERFLAGS=-logs   add the logs of nodes and clients
//	make planted PLANTED="-search 5m raft-16-commit"  see how soon the search finds a known bug
//
// A search prints how often it has reached each rare situation. After 200,000 fault steps or more, it fails if it
// has missed one.
//
// A failure prints its case, is shrunk to fewer faults and workloads, and ends with the trace of the smallest
// run. A case gives the same run for as long as the sources and the version of Go stay the same. After a change,
// it has the same faults with other timing; add schedule=1, schedule=2 and so on to try more of those.
//
// The first build takes minutes, because package seeded changes Go's runtime, on which all packages depend.
// Go refuses that for a toolchain that it has downloaded itself. Then use -plain, whose runs cannot be repeated.
package main
