// Package clients contains only tests. They check every client that follows clients/README.md, whatever its language:
//
//   - TestVectors replays the scripts in clients/vectors against nodes that the test plays.
//   - TestFaults, TestLeaderFails and TestTLS let a client use real coordd processes.
//   - TestOneLock and TestOneQueue let the Go client and all others work together while leaders are killed.
//   - TestRestoredCluster replaces a client's cluster by one that is restored from its backup.
//   - TestDeadlockOfThreeLanguages, TestSharedValues, TestOneFlight and TestRouting run the programs testdata/together.*
//     beside the Go client.
//
// These need the flag -full. They test the clients for Python and TypeScript or, with -driver 'COMMAND', another one.
// $PYTHON can name the interpreter. A test whose program is missing is skipped, or fails if CI is set.
//
// # Drivers
//
// A driver is a program that uses only the public API of a client; testdata has three. It reads a command from each line of
// its input, and writes a result to each line of its output. Both are JSON objects, and a result has the id of its command.
// Commands run concurrently, and the driver exits at the end of its input. Times are seconds, and tokens are strings.
//
//	{"do": "lock", "id": "a", "name": "orders", "timeout": 5}
//	{"result": "held", "id": "a", "token": "7"}
//
//	do        fields                                        result
//	client    endpoints, ttl, name, outage_limit,           ok. It is the first command; an absent field has its default
//	          insecure, token_file
//	lock      name, timeout                                 held, with token
//	acquire   name, limit, group, timeout                   held: a permit of a semaphore
//	campaign  name, value, timeout                          held, with token
//	get       name, timeout                                 held, with token and value: a delivery of a queue
//	put       name, value, timeout                          ok
//	count     name, file                                    ok, with token and value: under the lock, it reads the
//	                                                        number in the file, and then writes the next one, the value
//	check     hold: the id of the command that got it       ok, or lost
//	proclaim  hold, value                                   ok
//	block     seconds                                       ok, after it has blocked the event loop or the main thread
//	close                                                   ok, after it has closed the client
//
// Without a timeout a call waits as long as it takes, and with 0 it does not wait. After held, the command works under its
// hold. If the client cancels this work, the driver writes the result cancelled. In any case the work ends only with the
// command release, or for a delivery ack or nack, which has the same id. The last result is then ok or lost.
//
// A command that fails has one of the following results, with the text of the error as message:
//
//	busy         the timeout has passed
//	closed       the queue is closed
//	lost         the hold was lost
//	refused      with the reason of the cluster
//	unavailable  the client gave up
//	unknown      the outcome is unknown
//	error        anything else, such as a wrong setting
//
// # Vectors
//
// A vector has a name, the rules that it checks, the fields of the command client, environment variables, and steps. By
// default the endpoints are the nodes A and B, and the TTL is 60 s. In all texts, $A, $B and $C are the addresses of three
// nodes, $PORT is the port of A, nothing listens at $DOWN, and $FILE is a file. The first field of a step says what happens:
//
//	do         The driver gets this command.
//	result     The next result with this id has these fields. Its message contains the texts in mentions.
//	request    A node gets a request for this path below /v1/. The optional fields are: at, the node; session, or for a
//	           renewal sessions, numbered from 1 as they were opened; body and headers, some of their fields; prefer,
//	           the seconds of that header; repeats, if it equals the last request for the path; reply; and as, a label.
//	answer     The request with this label, which had the reply silence, now gets a reply.
//	automatic  From now on, requests for these paths get these replies and need no step; null ends that. At first,
//	           sessions are opened and renewed automatically. They are always closed so, but a step can wait for that.
//	replace    From now on, these nodes belong to other clusters than c1, and have this status. They answer requests
//	           for it, and with WRONG_CLUSTER, by themselves. A request of an earlier session must not get further.
//	quiet      For so many seconds there is no result and no request that needs a step, or none for the path in of.
//	wait       Time passes until the stopwatch shows so many seconds.
//	write      $FILE gets this text.
//
// A reply is the body of an answer with status 200, or a name: normal (the default), silence, drop (the connection), or one
// of clients/vectors/replies.json. reply_headers adds headers. In an expected body, "*" is any text but the empty one, and
// "<=5s" a duration above 0. A step with stopwatch restarts the stopwatch, just before it sends its command or reply. A request
// or result with after must not come before the stopwatch shows that time; nothing has to be fast. A step with times is
// repeated, with $i counting from 1. The nodes take locks:unlock for calls:cancel, and answer other GETs with NOT_FOUND.
package clients
