// Command bench compares the performance of coordd with other lock services, with a replicated queue and with other
// coordd builds. It runs real processes on the local machine, and they sync their data to disk. Measurements
// are interleaved because the speed of a shared machine varies over time. Compare results only within
// a run. If a system or library is not installed, bench skips it. docs/performance.md has the main results, and
// test/bench/RESULTS.md the others.
//
//	make bench                                     # everything, in about an hour
//	go run ./test/bench -settings local -parts pairs -only 'coordd,|etcd'
//	go run ./test/bench -parts speed -only ' (work|put) .*size=64$'
//	go run ./test/bench -parts speed -only 'coordd, .* (latency|lock) ' -release b101c7f6
//	go run ./test/bench -parts speed -only 'go work' -callers 4,1000 -sizes 2000 -profiles profiles
//	go run ./test/bench -parts builds -release b101c7f6
//	go run ./test/bench -settings production -parts pairs -only 'etcd, uncontended, \d+ callers?$'
//	go run ./test/bench -settings local -parts failover -only 'coordd.*killed' -engine etcd-external
//	go run ./test/bench -settings local -parts etcd-faults -fault-time 5m
//	go run ./test/bench -fleet 1000,3000,5000 -fleet-scenarios kill,rolling
//	go run ./test/bench -scale                     # about six minutes, 6 GB of memory and 1 GB of disk
//	go run ./test/bench -backup 2048               # 10 GB of memory and 30 GB of disk
//
// # Settings
//
// There are two benchmark environments, called settings. In the "local" setting, all processes share
// the loopback interface and one disk. The "production" setting simulates separate machines with the
// latency package. In that setting, every round trip and every sync takes 1 ms, and processes do not
// contend for a disk.
//
// Results are written to the -out directory, one JSON file per setting. If you run only some of the
// benchmarks, the earlier results of the others are kept.
//
// # Parts
//
// The individual benchmarks are called parts. In their names, "pairs" means lock/unlock cycles. The
// following parts run in both settings:
//
//   - pairs: compares coordd, etcd, ZooKeeper, Redis and PostgreSQL, one at a time, using their usual
//     Go clients. Callers either have their own locks or contend for a single lock. The report also
//     compares the latency of an uncontended Lock call with the theoretical minimum.
//   - builds: runs the same workloads on coordd only, and adds callers that sleep for a random time between locks.
//   - clients: measures the Go, Python and TypeScript clients, with concurrent callers sharing one
//     client. It also measures the JSON API over raw sockets, with one session per socket. For
//     comparison, it runs redis-py and ioredis against redis-server.
//   - failover: measures how long locks are unavailable after the leader fails, broken down by phase.
//     Use -engine to measure coordd on embedded or external etcd.
//   - speed: compares channels with NATS JetStream and the other primitives with etcd, through every client. See below.
//   - redis-pairs: runs redsync against both coordd's Redis port and redis-server.
//
// The remaining parts normally run only in the local setting. To run them in the production setting
// instead, pass -settings production:
//
//   - etcd-faults: partitions, pauses or kills the leader or a follower of an external etcd cluster. It fails
//     if a held lock is lost, or if throughput does not return to 80% within 10 s and stay there on average.
//   - redis-fairness: measures how fairly Redis clients and native clients share a lock, with and
//     without --redis-queue. Native clients wait in a queue. Redis clients poll with redsync, retrying
//     with the same lock value after a random delay. Each client holds the lock for 5 ms, then sleeps
//     for 5 ms.
//   - redis-polling: measures how the log and lease renewals are affected when 1,000 Redis clients poll a held lock.
//     The clients are spread across the nodes and retry about every 100 ms. Half of them use redsync, which also
//     sends its release script after each failed attempt. Meanwhile, the holder extends its key and ten native
//     sessions renew their leases, all with a 2 s TTL. The benchmark fails if the key or any lease expires.
//
// When a lock benchmark uses Go clients, a checker verifies that locks are mutually exclusive and that
// fencing tokens increase. The command exits with status 1 on a violation.
//
// # Queues and other primitives
//
// The part "speed" measures cases such as "typescript work callers=256 size=64": a client, a workload, the number of
// concurrent callers, and the size of an element or value. The clients are go, python (with threads), asyncio,
// typescript and coordctl. Package workload describes the workloads, and speed_cases.go lists the cases. -only is matched
// against "SYSTEM, CASE", where the system is coordd, JetStream, JetStream 5000 or etcd. Use -callers, -sizes and -job
// to try other parameters, and -profiles to save CPU profiles of the leader, a follower and the Go driver.
//
// The systems take turns, in alternating order. The number of operations is adjusted so that each turn takes about
// -measure, but a backlog is limited to 48 MiB. The report shows the ratios between turns of the same round, and
// coordd's log entries per operation. A run fails if a job is lost or repeated, or if an acknowledgement is missing.
//
// The comparison with JetStream uses this method:
//
//   - Both systems have three replicas and sync every write ("sync_interval: always"). JetStream has a work queue
//     stream with one durable pull consumer. One server leads both, and the clients connect to it.
//   - Both sides use the same language, and encode and decode each element as JSON. nats-py stands in for both Python
//     clients, and JetStream's Go client for coordctl.
//   - JetStream's workers prefetch 500 messages, which is the Go client's default, or 5,000 as "JetStream 5000". Up to
//     10,000 messages may be unacknowledged. In Python and TypeScript, jobs run directly in the receive loop.
//   - JetStream's workers wait only for the confirmation of their last acknowledgement, which is committed after the
//     others. coordd's workers return when the channel is closed and every acknowledgement is committed.
//   - A bulk send to JetStream publishes asynchronously, with up to 4,000 messages or 4 MiB in flight.
//
// etcd lacks most primitives, so its driver makes only the reads or writes that any implementation would need.
// coordctl is compared with etcdctl, and times include starting the program. Its "recv" prints a backlog, and its "work"
// starts a process for each job. Four more cases use a large state, whose size is set by -objects and -state:
//
//   - list: prints the small objects.
//   - backup: saves a snapshot.
//   - restart: from the start of three killed nodes until all are ready and a read succeeds.
//   - restore: from a backup and empty data directories until a read succeeds, including the start of the new nodes.
//
// bench builds nats-server and etcd's programs at the versions in test/go.mod. "make bench" installs JetStream's
// clients for Python and TypeScript.
//
// # Comparing builds
//
// Four benchmarks can compare coordd versions: "builds", "clients", "speed" and "redis-pairs". Use
// -build to compare against another server binary, or -release to compare against a release's server
// and clients. Each version gets its own cluster. The benchmark alternates between the running
// clusters, measuring each for less than a second, and computes ratios from consecutive measurements.
//
// Each ratio is reported with a confidence interval based on the variation between measurements. The
// real uncertainty is larger, because even two clusters of the same build perform differently. To
// confirm a difference of a few percent, increase -rounds. Every benchmark except "clients" and "speed" starts new
// clusters for each round.
//
// # Fleets
//
// With -fleet, bench connects separate clients to three nodes over mTLS. Each client has its own connections and holds
// one lock, and a tenth of them also wait in queues. The clients run in worker processes; see package fleet. Select
// their libraries with -fleet-clients, and these scenarios with -fleet-scenarios:
//
//   - idle: does nothing for 1.5 TTLs, and then measures the nodes' memory.
//   - kill: kills the leader, and waits for 1.5 TTLs.
//   - pause: stops the leader with SIGSTOP for 1.2 TTLs.
//   - rolling: gracefully restarts the followers, and then the leader, -fleet-gap apart.
//   - rollouts: does three rolling restarts in a row, and waits only until each node is ready.
//   - surge: starts with a third of the fleet, and connects the rest at once.
//   - restart: kills all nodes, and starts them when every client has lost its lock. All must acquire a new one.
//
// A fleet fails if a client loses its lock or cannot acquire one, or if a waiter is not granted its lock in order. Each
// scenario runs with growing fleets until one fails; repeat a size to repeat the run. Use -coordd to choose the nodes'
// binary, -engine to choose their engine, and -release to use a release's clients.
//
// In the report, "elections" is the increase of the leader's term. On coordd's etcd engine, terms are revisions, so it
// shows only whether there was an election. "lag" is the longest delay of a timer in a worker; if it reaches seconds,
// the clients lacked CPU time. For Go and Redis clients, "least lease left" shows how close a holder came to a loss,
// and "before renewal" counts the handshakes before a client's first renewal in the scenario.
//
// # Other measurements
//
// With -scale, bench measures the following on a single node:
//
//  1. Memory use with a million locks, held by sessions in another process.
//  2. Lock latency during, after and between snapshots.
//  3. Restart time. All locks must still be held after the restart.
//  4. Memory and CPU use with 100,000 sessions, and how quickly their locks are released after the client process is
//     killed.
//
// With -backup, bench fills a three-node cluster with values, backs it up, restores it to three new nodes, and
// verifies every value. It reports the duration and peak memory use of each step. The nodes inherit GOMEMLIMIT and
// GOGC.
//
// With -teams, bench measures how well quotas isolate two tenants, teams A and B. Each resource that
// you list is tested on a new cluster, in three phases. First, team A exhausts its default quota for
// the resource. Next, it keeps sending requests in a tight loop, although they are rejected. Finally,
// its resources are cleaned up. For each phase, the report shows team B's lock latency and the nodes'
// memory use.
//
// With -fill, team A fills three small nodes until it is rejected; -memory and -disk set their size. The nodes
// then take snapshots and a backup, a follower installs a snapshot, the leader is killed and restarted, and the
// space is freed. The report shows the nodes' peak usage in each phase. The run fails if a node of the current build
// exceeds its memory budget, or if team B loses a lock or cannot acquire one. Team A can add:
//
//   - payloads: 60 KiB channel elements.
//   - objects: channels with one element.
//   - sessions: sessions with 2 KB of metadata.
//   - watches: watches on a map with 60 KiB values, which pass through one follower and are never read.
//   - stalls: the same, but each watch stalls at a different value. This fill needs an amount, because the nodes
//     disconnect the client instead of rejecting it.
//   - observers: idle JSON watches on an election, each with its own connection to the leader.
//   - reads: sessions without a stream that each read a 40 KB flight result or map value 128 times.
//   - clients: Go clients with separate connections that each hold a lock and watch a map. They must keep both,
//     and be able to acquire another lock.
//   - holders: Go clients that only hold a lock.
//
// Commas separate runs, and plus signs separate the steps of one run. A step can have a fixed amount, all of which
// must be accepted: "payloads+clients=1000" connects 1,000 clients to a cluster with a full backlog.
//
// Add -release to fill the nodes of a release.
package main
