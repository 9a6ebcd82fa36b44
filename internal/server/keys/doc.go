// Package keys executes the commands of Redis clients in the cluster. The Redis port (internal/node/redis) gives
// it a keyop.Op and words the result; the state machine decides what happens to locks.
//
//	Client.Do --> admission --> Checker, on the leader --> refused: the answer, without an entry
//	                               |
//	                               +--> session of this node --> log --> machine.OpKey
//
//	client.go    one connection: who it is, and the steps of a command
//	names.go     the name of the lock for a key
//	ready.go     whether this node can serve
//	link.go      the way to the leader for one principal: batches of checks, and its session
//	hints.go     on a follower: which ops will probably succeed, and so skip the Checker
//	session.go   a session of this node, and its stream
//	takes.go     takes whose answer is not written yet
//	checker.go   on the leader: refusals without an entry; places.go has the tries of clients that poll
//
// # Rules
//
// R1. A key that is a valid name is the name of its lock. For any other, the name has the SHA-256 of the key between
// its readable beginning and end. The rules must allow both that name and the whole key.
//
// R5. A node sends ops in an ordinary session with a stream, one for each principal, so each takes effect
// once and a change of the leader only delays its answer. An op that was not sent within 2 s, or that did not
// reach the log, fails with ErrUnavailable and has no effect. If the outcome of an op is still not known after
// 5 s, the error is ErrUnknown, and the port closes the connection. A session that is not used for 10 s is
// closed.
//
// R6. Redis clients repeat a take whose answer was lost, and would then be refused because of their own key.
// An equal value does not prove a repetition, because rivals may use a constant one. So if the connection
// ends before the answer was written, the node frees what was taken, by the ids of the key sessions. A take
// with the same name and value at this node waits for that. The machine does not free a key that a later op has
// confirmed to a client, perhaps through another node. An answer that is lost after it was written costs the
// TTL, as with Redis, and so does the death of the node. With Options.UniqueValues, an equal value counts as
// a repetition.
//
// R7. Polling makes next to no log entries. The leader first checks an op against its state, and only an op that may
// change something goes through the log. Before the leader refuses an op, it confirms with a majority that it
// still leads, so refusals are linearizable too. Reads go through the log, because only an entry tells the
// time of the cluster. A follower skips the check if its replica, or a change that it has just answered, says
// that the op will succeed. It does so for one op of a lock, and then waits for that success or for the next entry.
//
// R9. With Options.Queue, a client that is refused twice within a second with the same name and value gets a
// place in the queue of the lock. The leader remembers the tries, and ends a place a second after the last one.
// A new leader gives every place a whole second.
//
// R12. The password is a token. Reading needs the right read; everything else, including the question whether
// a value holds a key, needs acquire. Only a principal with admin can change the key of another one.
//
// R15. The nodes are one Redis server and not several. A node logs a warning if a take is refused because the
// same long value has just taken the key through another node, which is what a Redlock client with several
// addresses does.
package keys
