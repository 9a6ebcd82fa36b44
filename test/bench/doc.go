// Command bench measures coordd on this machine, with real processes that sync their data to disk, and
// compares it with other lock services. They take turns in one run, and only one of them runs at a time,
// because on a shared machine only the ratios within a run are meaningful.
//
//	go run ./test/bench -out results               # everything, in about ten minutes
//	go run ./test/bench -parts pairs -only 'coordd,|etcd'
//	go run ./test/bench -scale                     # about six minutes, 6 GB of memory and 1 GB of disk
//	GOMEMLIMIT=3GiB go run ./test/bench -backup 2048   # 10 GB of memory and 30 GB of disk
//
// It has these parts:
//
//   - pairs: how often goroutines can Lock and Unlock, with a lock each or one together, and a session
//     each or some for all. etcd, ZooKeeper, Redis and PostgreSQL are measured through the clients that
//     people use with them. Those that are not installed are left out.
//   - delegation: what client.WithDelegation gains, and what it costs others.
//   - hot: one lock that eight processes want all the time.
//   - failover: how long no lock is granted after the leader was lost, and where that time goes.
//   - queue: how much one job that always fails delays the other jobs of a work queue.
//   - worker: the jobs a second of Chan.Work beside loops over Deliveries, and its memory over a million jobs.
//   - redis-pairs: how often redsync can Lock and Unlock with the Redis port, and with a redis-server.
//   - redis-fairness: how Redis clients that poll share a lock with each other and with native waiters,
//     with and without --redis-queue. The Redis clients are redsync, with the same value for each try
//     and a random pause. Each client holds the lock for 5 ms, and then pauses as long.
//   - redis-polling: what 1,000 Redis clients that poll a held lock do to the log and to renewals.
//     They are spread over the nodes and try about every 100 ms. Half of them are redsync, which also
//     sends its release script after each refusal. Meanwhile the holder extends its key, and ten native
//     sessions renew their leases, all with a TTL of 2 s. The measurement fails if one of them is lost.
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
//
// A checker verifies that each lock has one holder at a time and that its tokens rise. If not, the
// exit code is 1.
package main
