// Command jepsen-lite runs a cluster and its clients as real processes, makes faults while the clients
// work, and then checks whether the answers that the clients got are possible.
//
//	go run ./test/jepsen-lite                   100 seconds of faults with a random seed
//	go run ./test/jepsen-lite -seed 7 -nodes 5  repeats the faults of a run
//	go run ./test/jepsen-lite -engine etcd      keeps the log in etcd
//	go run ./test/jepsen-lite -delegation       lets the clients keep locks that nobody else wants
//	go run ./test/jepsen-lite -list             lists the faults and the workloads
//
// # Parts
//
//	rig      the hosts, the network between them with its faults, and the clocks
//	disk     a file system for the data of each node, which fails on demand
//	load     the workloads of the clients, and the checks of their histories
//	history  the format of the histories
//	report   the report of a run
//
// This package has the faults (faults_*.go), their schedule, and the course of a run. It builds coordd
// as users have it, with two additions: failpoints, and clocks that can be set. The nodes start with
// an older version of the state machine and are upgraded early in the run; the workloads that need the
// present version begin then. Without -release, the nodes start with the present version if -faults
// leaves out the upgrade, or if -workloads names only workloads that need it.
//
// # Schedule
//
// The faults come in random order, and each kind has come once before any comes again. Often two faults
// of different families take place at the same time. A fault that takes away data, votes or members
// comes alone, and only when all nodes are ready, because coordd does not promise to survive the loss
// of a majority. Each fault is ended, and its damage repaired as an operator or a supervisor would do
// it, before the next one begins.
//
// # What fails a run
//
//   - A checker finds an answer that the documentation does not allow.
//   - A write with an old fencing token is accepted. Or no update is lost without fencing: then the
//     faults were too weak to show anything.
//   - With -delegation, no lock was locked again without a commit. Or without it, one was.
//   - No operation succeeds within the recovery limit of the engine after a fault, or a node does not
//     become ready again.
//   - Nodes have different states at the same log entry, a process panics, or a node keeps files or
//     memory after the clients have left.
//
// A seed determines the schedule of the faults, but not how the processes behave meanwhile. So two
// runs with the same seed are similar, not equal.
package main
