// Command sim simulates an entire cluster and its clients. Each run is determined by a seed, and
// executes on a single thread in virtual time. At hundreds of seeds per second, it quickly finds
// interleavings that a real cluster might hit once a year.
//
//	go run ./test/sim -seeds 10000 -duration 20s        run many seeds
//	go run ./test/sim -case 'seed=7 span=3s ...'        rerun a case printed by a failure
//	go run ./test/sim -case '...' -trace                rerun it and print every event
//	go run ./test/planted                               check that the simulation finds planted bugs
//
// # What is simulated
//
// The simulation runs the real state machine (package machine) and the real client session logic
// (package clientsession). Commands are encoded and decoded for each node, and snapshots are written
// and restored. Everything else is simulated, with the same failure modes as the real components:
//
//	world.go, faults.go       virtual time, components and fault injection
//	log.go                    the replicated log and leader elections
//	node.go, serve.go         a node's replica and server
//	stream.go                 the network that carries a stream
//	client.go                 a streaming client
//	user.go, generate*.go     programs that make random calls
//	delegation.go             programs that repeatedly use a delegated lock
//	caller.go, unarycall.go   clients without a stream, such as scripts
//	redis.go, redisport.go    Redis clients that share those locks, and the nodes that serve them
//
// # What is checked
//
//   - All nodes have the same state after each entry, even after restoring a snapshot, and
//     Machine.Check passes (node.go).
//   - Clients never believe that they have conflicting holds. Tokens increase, and each call gets a
//     single result that matches its effect (holds.go, user.go).
//   - Responses agree with a simple reference model that replays the log op by op (steps.go,
//     model*.go). Waiters are served in order, no call blocks unnecessarily, no deadlock is missed or
//     falsely reported, and every primitive behaves as documented.
//   - A limiter grants no more tokens than its burst and rate allow on the cluster clock
//     (modellimiter.go).
//   - No slot has two holders (slots.go), and groups take turns (modelturns.go).
//   - No element is lost or duplicated by delays, retries or dead-lettering (modelretries.go).
//   - Fresh receives get no failed element, a delivery to an unresponsive session does not count, and
//     an operator's list and removals agree with the channel's contents (modeljobs.go).
//   - Timers fire neither early nor late, even after a restore (modeltime.go).
//   - A Redis key never expires while its client still relies on it. A Redis operation never overtakes
//     a waiter, and modifies a key only if the value and owner match (modelkeys.go).
//   - A watcher can reconstruct the state from the changes that it receives. The result matches the
//     state obtained by replaying the state machine's events. The watcher sees each change exactly
//     once, even if it moves between nodes (changes.go).
//   - Every call completes once the faults stop. Only persistent data remains after all sessions have
//     ended.
//   - A cluster restored from a backup never reuses a token, ID or revision, and honors the old
//     cluster's leases (faults.go).
//   - The runs cover every scenario that the simulation was designed to reach (coverage.go).
//
// Half of all test cases use limiters, slots, groups, retries and timers. In a third of those cases,
// the features are enabled by an upgrade during the run. Redis clients take part in half of the cases
// that use locks.
//
// A failing case is shrunk and then printed. Regression cases live in testdata, where go test runs
// them.
package main
