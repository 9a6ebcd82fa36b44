// Command jepsen-lite runs a cluster and its clients as real processes, injects faults, and checks
// the results that the clients observed against coordd's guarantees.
//
//	go run ./test/jepsen-lite                   100 seconds of faults with a random seed
//	go run ./test/jepsen-lite -seed 7 -nodes 5  repeats the faults of a run
//	go run ./test/jepsen-lite -engine etcd      keeps the log in etcd
//	go run ./test/jepsen-lite -delegation       lets the clients keep locks that nobody else wants
//	go run ./test/jepsen-lite -list             lists the faults and the workloads
//
// The command requires Linux with /dev/net/tun and /dev/fuse, and either root or permission to create
// namespaces. Faults that the host does not support are skipped with a message.
//
// # Parts
//
//	rig      hosts, network faults and clocks
//	disk     a fault-injecting file system for each node's data
//	load     client workloads and history checkers
//	history  the history format
//	report   test reports
//
// This package defines the faults (faults_*.go), schedules them and drives the run. It uses a
// standard coordd build with two additions: failpoints and adjustable clocks.
//
// Nodes start at an older state machine version and are upgraded early in the run. Workloads that
// require the current version start after the upgrade. Without -release, the nodes start at the
// current version if -faults excludes the upgrade or all selected workloads require that version.
//
// # Schedule
//
// Faults are injected in random order, and every kind occurs once before any is repeated. Two faults
// from different families often overlap. Faults that remove data, votes or members run alone, and
// only when all nodes are ready, because coordd is not designed to survive losing a majority. Before
// moving on, the test removes each fault and repairs the damage as an operator or process supervisor
// would.
//
// # Workloads that measure time
//
// These workloads start as soon as all nodes support them. Their checkers measure real time and
// tolerate clocks that run 5% fast.
//
//	limiter  grants never exceed the burst and rate in any window of up to a minute
//	slots    each held permit has a unique number below the limit
//	minhold  grants are separated by the lock's minimum hold time, however the hold ends
//	expiry   a once does not rerun until its result expires, and no handle reports a stale result
//	queue    no job is lost, delivered before its delay or backoff, or attempted too often
//	redis    Redis and native clients exclude each other, no key expires early, and tokens increase
//
// The redis workload uses go-redis with its default retries, and half of its clients have a timeout
// of only 300 ms. Clients rotate through four modes: redsync; raw SET NX, SET IFEQ, DELEX and
// COORD.TOKEN commands; competing clients that share one value; and the native Go client.
//
// The seed modulo 3 determines whether --redis-queue is enabled on no nodes (0), all nodes (1) or
// every other node (2). A run with COORDD_REDIS_UNIQUE_VALUES=true is expected to fail, because some
// clients deliberately share a value.
//
// As in Redis, a release that received no reply may still execute later and release a key that has
// the same value. The checkers ignore such keys.
//
// # Shards and flights
//
//	shards   no shard has two owners, shards become balanced, and rebalancing moves no extra shards
//	flight   one function runs at a time, all waiters get its result, and lost runs deliver no result
//
// Both workloads use three different lease TTLs, so that a single fault expires some sessions and
// only interrupts others. Instead of a deadline, shards must be balanced after 300 consecutive timely
// responses from the cluster. Shard moves are checked only if all of a set's workers are in one
// process and none has lost its session. A flight's caller counts as a waiter only if the running
// function saw it in the queue. Cases that could not be checked are reported but do not fail the run.
//
// # What fails a run
//
//   - A checker finds a result that contradicts the documentation.
//   - A write with a stale fencing token is accepted.
//   - Unfenced writes lose no updates, even after up to 20 extra client pauses. This means that the
//     faults were too weak to test fencing.
//   - No lock is reacquired locally (without a commit) when -delegation is set, or any lock is
//     reacquired locally when it is not.
//   - After a fault, no operation succeeds within the engine's recovery limit, or a node does not
//     become ready again.
//   - Node states differ at the same log index, a process panics, or a node leaks files or memory
//     after the clients disconnect.
//
// The seed determines the fault schedule but not process timing, so two runs with the same seed are
// similar but not identical.
package main
