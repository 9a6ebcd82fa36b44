// Package keys executes Redis commands against the cluster. The Redis port (internal/node/redis)
// passes in a keyop.Op and formats the result. The state machine decides what happens to the locks. In
// this package, a take is a command that acquires a key, such as SET NX.
//
//	Client.Do --> admission --> Checker, on the leader --> rejected, without a log entry
//	                               |
//	                               +--> this node's session --> log --> machine.OpKey
//
//	client.go    one connection: its identity and the steps of a command
//	names.go     mapping keys to lock names
//	ready.go     whether this node can serve commands
//	link.go      one principal's link to the leader: batched checks and a session
//	hints.go     on a follower: predicting which ops will succeed and can skip the Checker
//	session.go   a session owned by this node, and its stream
//	takes.go     takes whose response has not been written yet
//	checker.go   on the leader: rejecting ops without a log entry
//	places.go    on the leader: tracking the attempts of polling clients
//
// # Rules
//
// R1. A key that is a valid lock name is used as is. Any other key maps to a name made of the key's
// readable prefix, its SHA-256 and its readable suffix. The access rules must allow both that name and
// the full key.
//
// R5. A node sends ops over ordinary session streams, one per principal. Each op therefore takes
// effect once, and a leader change only delays the response. An op that is not sent within 2 s, or
// does not reach the log, fails with ErrUnavailable and has no effect. If an op's outcome is still
// unknown after 5 s, the op fails with ErrUnknown and the port closes the connection. A session is
// closed after 10 s of inactivity.
//
// R6. Redis clients retry a take whose response was lost, and the retry would be blocked by the
// client's own key. A matching value does not identify a retry, because competing clients may all use
// the same constant. Instead, if the connection closes before the response is written, the node
// releases the acquired keys, identifying them by their session ids. A take with the same name and
// value on this node waits for that release.
//
// The state machine skips this release if a later op has confirmed the key to a client, possibly
// through another node. If the response is lost after it was written, or the node crashes, the key
// stays locked until its TTL expires, as it would in Redis. With Options.UniqueValues, a matching
// value is treated as a retry.
//
// R7. Polling produces almost no log entries. The leader first checks each op against its state, and
// proposes the op only if it might change something. Before rejecting an op, the leader confirms its
// leadership with a quorum, so rejections are linearizable too. Reads go through the log, because only
// a log entry establishes the cluster time.
//
// A follower skips the check if its replica, or a change that it has just completed, indicates that
// the op will succeed. It skips the check for only one op per lock, until that op succeeds or the next
// entry is applied.
//
// R9. With Options.Queue, a client that is rejected twice within a second for the same name and value
// gets a place in the lock's queue. The client loses its place one second after its last attempt. A
// new leader restarts this timeout for every place.
//
// R12. The Redis password is a coordd token. Reads require the read permission. Everything else
// requires acquire, including checking whether a key is held with a given value. Changing another
// principal's key requires admin.
//
// R15. The cluster acts as a single Redis server. A node logs a warning if a take is rejected because
// the key was just acquired with the same long value through another node. That pattern indicates a
// Redlock client that is configured with several of the cluster's addresses.
package keys
