// Command bench benchmarks coordd on the local machine against other lock services and other coordd builds. It uses
// real processes that sync their data to disk. Measurements are interleaved, because on a shared machine only ratios
// within a run are meaningful. Systems and libraries that are not installed are skipped.
//
//	make bench                                     # everything, in about half an hour
//	go run ./test/bench -settings local -parts pairs -only 'coordd,|etcd'
//	go run ./test/bench -parts builds -release ca6b221
//	go run ./test/bench -scale                     # about six minutes, 6 GB of memory and 1 GB of disk
//	GOMEMLIMIT=3GiB go run ./test/bench -backup 2048   # 10 GB of memory and 30 GB of disk
//
// # Settings
//
// In the local setting, all processes share the loopback interface and one disk. The production setting uses package
// latency to simulate separate machines: every round trip and every sync takes 1 ms, and processes do not contend for
// a disk.
//
// Results are written to the -out directory, one JSON file per setting. A run overwrites only the parts that it
// measured.
//
// # Parts
//
// A pair is one lock/unlock cycle. The following parts run in both settings:
//
//   - pairs: compares coordd, etcd, ZooKeeper, Redis and PostgreSQL through their usual Go clients, with either one
//     lock per caller or a single contended lock. Only one system runs at a time. Uncontended Lock latency is also
//     compared with its theoretical minimum.
//   - builds: runs the same workloads on coordd only, and adds callers that sleep for a random time between locks.
//   - followers: measures Lock with healthy followers, with followers that alternately stall for 40 ms, and with one
//     follower down.
//   - clients: compares the Go, Python and TypeScript clients and JSON over raw sockets with redis-py and ioredis on
//     redis-server. Callers share one client, except that each raw socket has its own session.
//   - failover: measures how long locks are unavailable after the leader fails, broken down by phase.
//   - shards: measures how many shards move when workers join and leave, and how long each handoff takes. The workers
//     are in-process clients with separate connections.
//   - shards-start: starts 100 shard workers at once while another client acquires a lock every 5 ms.
//   - flight: measures Flight.Do calls per second, using a new key for each call.
//   - redis-pairs: runs redsync against both coordd's Redis port and redis-server.
//
// The remaining parts run in the local setting, unless -settings selects only production:
//
//   - delegation: measures the speedup from client.WithDelegation and its cost to other clients.
//   - hot: runs eight processes that continuously contend for one lock.
//   - queue: measures how much a permanently failing job delays the other jobs in a work queue.
//   - worker: compares the throughput of Chan.Work with loops over Deliveries, and tracks memory use over a million
//     jobs.
//   - redis-fairness: measures how fairly polling Redis clients and native waiters share a lock, with and without
//     --redis-queue. The Redis clients use redsync, retrying with the same value after a random delay. Each client
//     holds the lock for 5 ms, then sleeps for 5 ms.
//   - redis-polling: measures how the log and lease renewals are affected when 1,000 Redis clients poll a held lock.
//     The clients are spread across the nodes and retry about every 100 ms. Half of them use redsync, which also
//     sends its release script after each failed attempt. Meanwhile, the holder extends its key and ten native
//     sessions renew their leases, all with a 2 s TTL. The benchmark fails if the key or any lease expires.
//
// For Go clients, a checker verifies mutual exclusion and that fencing tokens increase. The command exits with status
// 1 on a violation.
//
// # Comparing builds
//
// The builds, followers, clients and redis-pairs parts can compare versions. Each -build flag adds that build's
// nodes, and -release adds a release's nodes and clients. All clusters stay running and are measured in alternating
// turns of 100 to 400 ms. Ratios are computed between adjacent turns.
//
// The interval reported for a ratio reflects the noise between turns, but even two clusters of the same build perform
// differently. To confirm a difference of a few percent, increase -rounds. Each round starts new clusters, except in
// the clients part.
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
// With -teams, bench measures isolation between tenants, using a new cluster for each listed resource. Team A
// exhausts its default quota and retries in a tight loop, and then its resources are cleaned up. The report shows
// team B's lock latency and the nodes' memory use in each phase.
package main
