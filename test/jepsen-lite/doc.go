// Command jepsen-lite runs a cluster and its clients as real processes, makes faults while the clients
// work, and then checks whether the answers that the clients got are possible.
//
//	go run ./test/jepsen-lite                   100 seconds of faults with a random seed
//	go run ./test/jepsen-lite -seed 7 -nodes 5  repeats the faults of a run
//	go run ./test/jepsen-lite -engine etcd      keeps the log in etcd
//	go run ./test/jepsen-lite -delegation       lets the clients keep locks that nobody else wants
//	go run ./test/jepsen-lite -list             lists the faults and the workloads
//
// It needs Linux and root, or the right to create namespaces, with /dev/net/tun and /dev/fuse. Faults
// that the machine does not allow are skipped, with a message.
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
// # Workloads that measure time
//
// These workloads start as soon as all nodes have what they need. Their checkers measure real time,
// and allow for clocks that are 5% fast.
//
//	limiter  no window of up to a minute has more tokens than the burst and the rate allow
//	slots    each permit has a number below the limit that no other hold has
//	minhold  grants of a lock are at least its minimum hold apart, however the holder ends
//	expiry   a once does not run again while its result is kept, and no handle reports an old result
//	queue    no job is lost, comes before its delay or backoff, or has too many attempts
//	redis    Redis clients and native ones exclude each other, no key ends early, and tokens rise
//
// The workload redis uses go-redis with its usual retries, and half of its clients have a timeout of
// only 300 ms. They take turns as redsync, as a client of SET NX, SET IFEQ, DELEX and COORD.TOKEN, as
// rivals that share one value, and as the Go client. The seed decides whether no node has
// --redis-queue (a multiple of 3), all of them (1 more) or every second one (2 more). With
// COORDD_REDIS_UNIQUE_VALUES=true in its environment a run must fail, because the rivals break that
// promise.
//
// As in Redis, a release whose reply was lost may still be executed later, and then frees any key with
// its value. The checkers leave these keys out.
//
// # Shards and flights
//
//	shards   no shard has two owners, the shares become even, and a join or a leave moves no other shards
//	flight   one function runs at a time, all who wait get its result, and nobody gets that of a lost run
//
// Both use sessions with three different leases, so that one fault ends some and only interrupts others.
// Shares have no time limit: they must be even after 300 prompt answers of the cluster in a row. Moves
// are judged only in a set whose workers are in one process and have lost no session. A caller counts as
// a waiter only if the function has seen it in the queue. The run names each case that it had no chance
// to judge, and does not fail for that.
//
// # What fails a run
//
//   - A checker finds an answer that the documentation does not allow.
//   - A write with an old fencing token is accepted. Or no update is lost without fencing, although
//     the run ends with up to 20 more pauses of clients: then the faults were too weak to show anything.
//   - With -delegation, no lock was locked again without a commit. Or without it, one was.
//   - No operation succeeds within the recovery limit of the engine after a fault, or a node does not
//     become ready again.
//   - Nodes have different states at the same log entry, a process panics, or a node keeps files or
//     memory after the clients have left.
//
// A seed determines the schedule of the faults, but not how the processes behave meanwhile. So two
// runs with the same seed are similar, not equal.
package main
