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
//	restore.go                the loss of all nodes, and their restore from a backup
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
//   - Results, events and changes agree with the reference model, internal/testenv/model, and so do
//     each channel's elements and each limiter's tokens. Waiters are served in order, groups take turns,
//     no deadlock is missed or falsely reported, and timers fire neither early nor late (history.go).
//   - An entry has the same effect as its commands and ops applied one by one (split.go).
//   - No two clients believe that they have the same slot (slots.go).
//   - A Redis key never expires while its client still relies on it, and a revoked hold ends within the
//     time that the operator was told (history.go).
//   - A watcher can reconstruct the model's state from the changes that it receives. The watcher sees
//     each change exactly once, even if it moves between nodes (changes.go).
//   - Every call completes once the faults stop. Only persistent data remains after all sessions have
//     ended.
//   - A cluster restored from a backup never reuses a token, ID or revision, and honors the old
//     cluster's leases (restore.go).
//   - The runs cover every scenario that the simulation was designed to reach (coverage.go).
//
// Half of all test cases use limiters, slots, groups, retries and timers. In a third of those cases,
// the cluster starts at the previous release's state machine version and is upgraded during the run.
// Some of the other cases stay at that version. Redis clients take part in half of the cases that use
// locks.
//
// A failing case is shrunk and then printed. Regression cases live in testdata, where go test runs
// them.
package main
