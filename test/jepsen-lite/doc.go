// Command jepsen-lite runs a cluster and its clients as real processes and injects faults. It records
// what the clients observe and checks that none of coordd's guarantees was violated.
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
// Nodes start at the previous release's state machine version and are upgraded early in the run. If -faults excludes
// the upgrade, they start at the current version, except in runs that use -release.
//
// With -release, all nodes but one start with the previous release's binary, and every second client uses
// that release too. The mixed cluster serves every workload that the release supports, whether or not the
// current code has a newer state machine version.
//
// # Schedule
//
// Faults are injected in random order, and every kind occurs once before any is repeated. Two faults
// from different families are often active at the same time. Before moving on, the test removes each
// fault and repairs the damage as an operator or process supervisor would.
//
// Some faults destroy a node's data, demote a voter or remove a member. These faults are injected only
// when all nodes are ready and no other fault is active. Without this restriction, the cluster could
// lose a majority of its nodes, which coordd is not designed to survive.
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
// The redis workload uses go-redis with its default retry settings. Half of the clients have a timeout
// of only 300 ms. Clients rotate through four ways of locking:
//   - using redsync
//   - sending raw commands (SET NX, SET IFEQ, DELEX and COORD.TOKEN)
//   - using the same lock value as other clients
//   - using the native Go client
//
// The seed determines which nodes enable --redis-queue: none if seed%3 is 0, all if it is 1, and every
// second node if it is 2. A run with COORDD_REDIS_UNIQUE_VALUES=true is expected to fail, because some
// clients deliberately use the same lock value.
//
// If a release command gets no reply, the checkers ignore the affected keys, because the command might
// still execute later. If a client has reacquired the lock with the same value by then, the late
// command releases that client's lock. Redis has the same problem.
//
// # Shards and flights
//
//	shards   no shard has two owners, shards become balanced, and rebalancing moves no extra shards
//	flight   one function runs at a time, all waiters get its result, and lost runs deliver no result
//
// Both workloads use three different lease TTLs. As a result, a single fault can expire some sessions
// while others survive. If a checker cannot verify a case, it reports the case without failing the
// run.
//
// There is no fixed deadline for rebalancing, because faults can delay it. Instead, the shards must be
// balanced once the cluster has responded promptly to 300 consecutive requests.
//
// The checker also verifies that shards do not move unnecessarily. This check applies only if all
// workers run in one process and no worker has lost its session. In other cases, the checker cannot
// determine why a shard moved.
//
// Every caller that is waiting for a flight must receive its result. To establish which callers were
// waiting, the function passed to Flight.Do inspects the queue while it runs and records the callers
// that it finds.
//
// To verify that these checkers catch known bugs, run:
//
//	make planted PLANTED="'shards-*' 'flight-*'"                                 # in virtual time
//	make planted PLANTED="-jepsen '-seed 1 -workloads flight' flight-own-error"  # with real processes
//
// # What fails a run
//
//   - A checker finds a result that contradicts the documentation.
//   - A write with a stale fencing token is accepted.
//   - The faults are too mild to test fencing. To detect this, the test deliberately omits the fencing
//     token from some writes and expects them to cause at least one lost update. If no update is lost,
//     it pauses clients up to 20 more times before failing the run.
//   - The clients do not honor the -delegation flag. If the flag is set, a client must reacquire a
//     cached lock at least once without a Raft commit. If it is not set, no client may do so.
//   - The cluster does not recover from a fault. Either no operation succeeds within the engine's
//     recovery limit, or a node never becomes ready again. The report's "unavailability" can exceed that limit
//     in a passing run, because it includes the duration of the fault.
//   - With etcd, throughput does not recover during a prolonged fault of one member. Such a fault lasts 5 s
//     longer than the recovery limit, and those 5 s must reach a fifth of the throughput before the first fault.
//   - Node states differ at the same log index, a process panics, or a node leaks files or memory
//     after the clients disconnect.
//
// The seed determines the fault schedule but not process timing, so two runs with the same seed are
// similar but not identical.
package main
