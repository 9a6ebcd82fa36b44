// Command bench measures coordd on this machine, with real processes that sync their data, and compares it with other
// lock services and with other builds. They take turns, because on a shared machine only the ratios within a run are
// meaningful. Systems and libraries that are not installed are left out.
//
//	make bench                                     # everything, in about half an hour
//	go run ./test/bench -settings local -parts pairs -only 'coordd,|etcd'
//	go run ./test/bench -parts builds -release ca6b221
//	go run ./test/bench -scale                     # about six minutes, 6 GB of memory and 1 GB of disk
//	GOMEMLIMIT=3GiB go run ./test/bench -backup 2048   # 10 GB of memory and 30 GB of disk
//
// # Settings
//
// In the local setting, all processes share loopback and one disk. In the production setting, each round trip and each
// sync takes 1 ms, and no process waits for the disk of another: the program runs itself under package latency. The
// directory of -out gets a JSON file for each setting. A run replaces only the parts that it has measured.
//
// # Parts
//
// A pair is a Lock and its Unlock. These parts run in both settings:
//
//   - pairs: coordd, etcd, ZooKeeper, Redis and PostgreSQL through the Go clients that people use, with a lock for each
//     caller or one for all. Only one system runs at a time. A lone Lock is also compared with its floor.
//   - builds: the same workloads for coordd alone, and callers that pause for a random time between locks.
//   - followers: Lock while the followers are healthy, while they stall in turn for 40 ms, and while one is down.
//   - clients: Go, Python, TypeScript, and JSON on bare sockets, beside redis-py and ioredis with a redis-server. The
//     callers share a client, but each bare socket has its own session.
//   - failover: how long no lock is granted after the leader was lost, and where that time goes.
//   - shards: how many shards move when workers come and go, and the time from the return of one function to the call of the
//     next one. The workers are clients in this process, each with a connection of its own.
//   - shards-start: 100 such workers that start together, beside a client that takes a lock every 5 ms.
//   - flight: runs of Flight.Do a second, each with a new key.
//   - redis-pairs: redsync with the Redis port, and with a redis-server.
//
// These run in the production setting only if -settings names no other:
//
//   - delegation: what client.WithDelegation gains, and what it costs others.
//   - hot: one lock that eight processes want all the time.
//   - queue: how much one job that always fails delays the other jobs of a work queue.
//   - worker: the jobs a second of Chan.Work beside loops over Deliveries, and its memory over a million jobs.
//   - redis-fairness: how Redis clients that poll share a lock with each other and with native waiters,
//     with and without --redis-queue. The Redis clients are redsync, with the same value for each try
//     and a random pause. Each client holds the lock for 5 ms, and then pauses as long.
//   - redis-polling: what 1,000 Redis clients that poll a held lock do to the log and to renewals.
//     They are spread over the nodes and try about every 100 ms. Half of them are redsync, which also
//     sends its release script after each refusal. Meanwhile the holder extends its key, and ten native
//     sessions renew their leases, all with a TTL of 2 s. The measurement fails if one of them is lost.
//
// With Go clients, a checker verifies that each lock has one holder at a time and that its tokens rise. If not, the
// exit code is 1.
//
// # Comparing builds
//
// The parts builds, followers, clients and redis-pairs also measure the nodes of each -build, and the nodes and clients
// of -release. All clusters stay up and take turns of 100 to 400 ms. Ratios are taken between neighbouring turns. The
// interval of a ratio covers the noise between turns. But two clusters of one build also differ, and each round starts
// new ones, except in the part clients. So raise -rounds to confirm a difference of a few percent.
//
// # Other measurements
//
// With -scale, it measures one node instead:
//
//  1. The memory for a million locks, which are held by the sessions of another process.
//  2. The latency of Lock during, after and between snapshots.
//  3. The time of a restart, after which all locks must still be held.
//  4. The memory and processor time for 100,000 sessions, and how soon their locks are free after
//     their process was killed.
//
// With -backup, it fills three nodes with values, saves them, restores them into three new nodes, and compares
// every value. It reports the time and the peak memory of each step. The nodes inherit GOMEMLIMIT and GOGC.
//
// With -teams, team A uses up its default share of each given resource in a new cluster, is refused in a tight loop,
// and is cleaned up. It reports the latency of team B's lock and the memory of the nodes in each phase.
package main
