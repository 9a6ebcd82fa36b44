// Package clients is the conformance suite for clients that implement clients/README.md, in any language:
//
//   - TestVectors replays the scripts in clients/vectors against mock nodes.
//   - TestFaults, TestLeaderFails, TestStopDuringFailover, TestBulkSend, TestTLS, TestIntermediateCA and
//     TestCertificateExpires run a client against real coordd processes.
//   - TestLoss checks what a loss, a shutdown and a close do to running work, for every way to acquire an object.
//   - TestBlockedJobHoldsUpNoOthers, TestKilledWorkersLoseNoJob and TestJobThatKillsItsWorkers check prefetching.
//   - TestRandomFaults runs all clients together under random network faults.
//   - TestOneLock and TestOneQueue run the Go client together with all other clients while leaders are killed.
//   - TestRestoredCluster replaces a client's cluster with one restored from a backup.
//   - TestDeadlockOfThreeLanguages, TestSharedValues, TestOneFlight and TestRouting run the testdata/together.*
//     programs alongside the Go client.
//
// The tests require the -full flag. By default, they test the Python and TypeScript clients; use
// -driver 'COMMAND' to test another client. If a required program is missing, the test is skipped.
// When $CI is set, it fails instead.
//
// # Drivers
//
// A driver is a program that exercises a client through its public API. There are three in testdata. A driver reads
// commands from standard input and writes results to standard output, one JSON object per line. Each result carries
// its command's id. Commands run concurrently, and the driver exits at EOF. Durations are in seconds, and tokens are
// strings.
//
//	{"do": "lock", "id": "a", "name": "orders", "timeout": 5}
//	{"result": "held", "id": "a", "token": "7"}
//
//	do        fields                                        result
//	client    endpoints, ttl, name, outage_limit,           ok; must be sent first; omitted fields use defaults
//	          insecure, token_file
//	lock      name, timeout                                 held, with token
//	acquire   name, limit, group, timeout                   held: a semaphore permit
//	campaign  name, value, timeout                          held, with token
//	get       name, timeout                                 held, with token and value: a queue delivery
//	put       name, value, timeout                          ok
//	send_all  name, values, timeout                         ok, with sent; a failure has sent and unknown
//	work      name, concurrency, report, block, die         ok, once a worker without a grace period has returned
//	stop                                                    none; stops the worker with the same id
//	load      name, key                                     ok, with value: an entry of a map
//	count     name, file                                    ok, with token and value: increments the number in the
//	                                                        file under the lock and returns the new value
//	check     hold: the id of the command that got it       ok, or lost
//	proclaim  hold, value                                   ok
//	block     seconds                                       ok, after blocking the event loop or the main thread
//	sockets                                                 ok, with value: the number of open network sockets
//	close                                                   ok, after closing the client
//
// Without a timeout, a call blocks indefinitely. With a timeout of 0, it does not block.
//
// When a call acquires a lock or another object, the driver reports "held" and starts a simulated
// task. The task runs until the test sends a "release" command with the call's id ("ack" or "nack" for
// a channel element). The driver then reports the final result, "ok" or "lost". If the client library
// gives notice of a loss before then, the driver reports "cancelled" but keeps waiting for the command.
// It must therefore tell its client not to end the process (rule K30).
//
// A worker's job succeeds unless it has one of three values. "fail" throws an error whose text resembles that of a
// full cluster. "lock" acquires the lock with the queue's name, and wraps any error in another one. "wait" reports
// "running" and returns after a notice. If report is set, each job first reports "ran", with its token and value. The
// job whose value equals block then blocks its thread or event loop, and the one that equals die kills the process.
//
// A failed command reports one of the following results, with the error text in the "message" field:
//
//	busy         the timeout expired
//	closed       the queue is closed
//	lost         the hold was lost
//	refused      the cluster rejected the call; includes the reason
//	unavailable  the client gave up
//	unknown      the outcome is unknown
//	error        anything else, such as an invalid setting
//
// # Losses
//
// TestLoss checks rules K30 and K31 for the Go, Python and TypeScript clients. A rival waits for each hold. After a
// partition, and again after a revocation, the test checks both sides of the rule:
//
//   - Work that cannot be told, or that ignores the notice in Python, never overlaps the next holder. Its process
//     ends first, with one line that names the object.
//   - Work that listens is told before the next grant. Its process survives if the work stops, is exempt or is still
//     within its lock delay. No asyncio task is cancelled.
//
// When the rival gets an object, the test pings the old holder. The reply shows whether the work was still running and had
// been told, so these checks read no clock. Planted bugs prove them. The test also checks which holds are kept, and that no
// process ends, when a grace period expires or a client is closed.
//
// The programs, testdata/holder*, use the same format as drivers. Add each new way to acquire an object to its holder
// and to loss_ways_test.go.
//
//	do        fields                       effect
//	client    ttl; on_lost and delegation  creates the client; must be sent first
//	work      way, listen, cleanup,        acquires the object that the id names, and reports "held". If listen is set, it
//	          interrupt, lock_delay        waits for a notice in that way, and reports "told". It then continues for cleanup
//	                                       seconds, or else until "finish". A cancelled asyncio task reports "cancelled".
//	finish                                 ends all work
//	stop                                   stops the loops, with no grace period
//	shutdown                               shuts down the client, with no grace period
//	close                                  closes the client
//	ping                                   only replies
//
// # Random faults
//
// TestRandomFaults runs all clients with their default settings against three nodes. Each client makes 24 concurrent
// calls on shared locks, semaphores, elections and queues. An acquisition and its release count as one call. It also
// runs a worker that prefetches, and reads a map.
//
//	go test ./test/clients -v -timeout 0 -run RandomFaults -args -full -calls 100000 -seed 0
//	go test ./test/clients -v -timeout 0 -run RandomPlanted -args -planted
//
// Proxies disturb one request in 20: they drop or delay the request or its response, close or reset the connection,
// truncate the response, or deliver the request after a reset. At least once per 2,500 of a client's calls, its current
// node goes silent, and the client is then partitioned until its leases expire. The test checks that:
//
//   - No two holds of a lock, election or element are valid at the same time, and their tokens increase.
//   - No semaphore has more valid holds than permits.
//   - An element that was reported as sent is delivered until it is acknowledged, and never afterwards.
//   - A failed send or acknowledgement has no effect, unless its outcome was reported as unknown.
//   - A read returns the latest write.
//   - Every call returns. A client makes progress while one node is silent, and after the faults.
//   - No session has more than one hold or waiter, and a client that is idle but still open ends up without sessions.
//   - A closed client has no connections. From 10,000 calls, an idle client must also get down to one per node.
//   - Each client has seen every kind of fault, a lost hold, an unknown outcome and an unavailable cluster.
//
// The seed determines the sequences of calls and faults, but not their interleaving, so reproducing a failure can take
// several runs. The second command checks that planted bugs are caught; an overloaded host can hide some of them.
//
// # Vectors
//
// Each test vector has a name and a list of steps. It also lists the rules that it checks, and can set
// environment variables and options for the "client" command. By default, the endpoints are nodes A
// and B, and the TTL is 60 s.
//
// Strings may contain variables. $A, $B and $C are the three nodes' addresses, $PORT is A's port, $DOWN is an address
// with no listener, $FILE is a file path, and $LONG is a token of 8 KiB.
//
// A step's first field determines its action:
//
//	do         Send this command to the driver.
//	result     Expect these fields in the next result with this id. Its message must contain
//	           the strings in "mentions", but not the string in "omits".
//	request    Expect a request for this path under /v1/. The optional fields are:
//	             at             the node that receives the request
//	             session        the session, numbered from 1 in order of creation
//	             sessions       the sessions in a renewal
//	             body, headers  a subset of the expected fields
//	             prefer         the number of seconds in the Prefer header
//	             repeats        the request must equal the previous one for this path
//	             reply          the reply to send
//	             as             a label for the request
//	answer     Reply to the request with this label, which was left pending by "silence".
//	automatic  From now on, send these replies for these paths without requiring a step;
//	           null turns this off. Initially, sessions are opened and renewed automatically.
//	           They are always closed automatically, but a step can wait for that request.
//	replace    Move these nodes from cluster c1 to other clusters, with the given status.
//	           They serve status requests and return WRONG_CLUSTER automatically. Requests
//	           from earlier sessions must not get past that check. An empty status makes
//	           the node silent; it must receive only status and leader requests.
//	quiet      Expect no results and no requests that need a step for this many seconds.
//	           If "of" is set, expect no requests for that path instead.
//	wait       Wait until the stopwatch reaches this many seconds.
//	write      Write this text to $FILE.
//
// To specify a reply, give either the body of a 200 response or the name of a predefined reply. The
// names are "normal" (the default), "silence", "drop" (close the connection), and those in
// clients/vectors/replies.json. Use "reply_headers" to add headers.
//
// An expected request body can contain patterns: "*" matches any non-empty string, and "<=5s" matches
// a positive duration of up to 5 s.
//
// To check timing, set "stopwatch" on one step and "after" on a later step. The stopwatch starts just
// before the first step sends its command or reply. The later step fails if its request or result
// arrives before the "after" duration has elapsed. There is no upper bound.
//
// The "times" field repeats a step. $i is the iteration number, starting at 1.
//
// The mock nodes treat locks:unlock as calls:cancel, and respond to other GET requests with NOT_FOUND.
package clients
