// Command sim simulates a whole cluster with its clients, from one seed, on one thread and in
// virtual time. It runs hundreds of seeds a second, so it soon finds interleavings that a real
// cluster shows once a year.
//
//	go run ./test/sim -seeds 10000 -duration 20s        run many seeds
//	go run ./test/sim -case 'seed=7 span=3s ...'        run one case, as a failure prints it
//	go run ./test/sim -case '...' -trace                the same, and print each event
//	go run ./test/planted                               check that the simulation finds planted bugs
//
// # What is simulated
//
// The state machine (package machine) and the client's half of a session (package clientsession)
// are the real code. Commands are encoded and decoded for each node, and snapshots are written and
// restored. Everything around them is simulated, and fails in all ways in which the real parts may
// fail:
//
//	world.go, faults.go       a run: virtual time, its parts, its faults
//	log.go                    the replicated log, with its elections
//	node.go, serve.go         a node: its replica and its server
//	stream.go                 the network below a stream
//	client.go                 a client that has a stream
//	user.go, generate*.go     programs that make random calls
//	delegation.go             programs that use a delegated lock again and again
//	caller.go, unarycall.go   clients without a stream, such as scripts
//	redis.go, redisport.go    Redis clients on the same locks, and the nodes that make their ops
//
// # What is checked
//
//   - All nodes have the same state after each entry, also after they were restored from a
//     snapshot. Machine.Check finds no fault (node.go).
//   - Clients never believe to have conflicting holds, tokens rise, and each call has one result that
//     fits what it did (holds.go, user.go).
//   - The answers follow from the log. A second, simple model reads it op by op (steps.go, model*.go): waiters are
//     served in order, no call waits although it could proceed, no deadlock remains and none is reported falsely,
//     and each kind of object behaves as documented.
//   - A limiter gives no more than its burst and rate allow on the cluster clock (modellimiter.go). No slot has
//     two holders (slots.go), and groups take turns (modelturns.go). No element is lost or doubled on its way through
//     delays, attempts and the dead-letter channel (modelretries.go). Timers are neither early nor late, also after
//     a restore (modeltime.go). Half of the cases use these features, a third of those after an upgrade in mid-run.
//   - A key lasts as long as its Redis client counts on it, and no op touches the key of another value or owner, or
//     overtakes a waiter (modelkeys.go). Half of the cases with locks have Redis clients.
//   - The changes lead to the same state as the events. A watcher that moves from node to node sees each
//     change once (changes.go).
//   - After the faults every call ends, and after all sessions only data that must stay are left.
//   - A cluster that was restored from a backup does not issue any number again, and respects the leases
//     of the old cluster (faults.go).
//   - The runs reach all situations for which the simulation was written (coverage.go).
//
// A failure is reduced to a smaller case and printed. Cases that are worth keeping are in testdata,
// and go test runs them.
package main
