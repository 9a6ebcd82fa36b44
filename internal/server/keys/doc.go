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
// R1. If a Redis key is a valid lock name, it is used as is. Otherwise, the lock name is built from
// the key's readable prefix, its SHA-256 hash and its readable suffix. The access rules must allow
// both the lock name and the full key.
//
// R5. A node sends ops over ordinary session streams, so each op takes effect only once and a leader
// change merely delays the response. The node opens one session per principal and closes it after 10 s
// of inactivity.
//
// If an op cannot be sent within 2 s or does not reach the log, it fails with ErrUnavailable and has
// no effect. If its outcome is still unknown after 5 s, it fails with ErrUnknown and the node closes
// the Redis connection.
//
// R6. If the response to a take is lost, the Redis client retries and could be blocked by the key that
// it has just acquired. The node cannot recognize a retry by its value, because competing clients
// might all use the same value.
//
// Instead, if the connection closes before the response is written, the node rolls back the command by
// releasing the keys that it acquired. The keys are identified by their session ids. If the node
// receives another command to acquire the same key with the same value, that command waits for the
// rollback.
//
// If a later op, on any node, has already told a client that it holds the key, the state machine skips
// the rollback. There is also no rollback if the node crashes or the response is lost after being
// written. The key then stays locked until its TTL expires, as it would in Redis.
//
// If Options.UniqueValues is set, a command with the same value as the current holder is treated as a
// retry.
//
// R7. Polling produces almost no log entries. The leader first checks each op against its state, and
// proposes the op only if it might change something. Before rejecting an op, the leader confirms its
// leadership with a quorum, so rejections are linearizable too. Reads go through the log, because only
// a log entry establishes the cluster time.
//
// A follower skips the leader's check if it expects the op to succeed, based on its replica or on a
// change that it has just completed. Only one op per lock can take this shortcut at a time. The
// shortcut becomes available again when that op succeeds or the next entry is applied.
//
// R9. Options.Queue lets polling clients wait in line. If a client is rejected twice within a second
// for the same key and value, it joins the lock's queue. It loses its place if it stops polling for
// one second. After a leader change, this timeout restarts for every queued client.
//
// R12. The Redis password is a coordd token. Reads require the read permission. All other commands
// require the acquire permission, even those that only check whether a key is held with a given value.
// Changing another principal's key requires the admin permission.
//
// R15. The cluster acts as a single Redis server, so a Redlock client must be configured with only one
// address. A client with several addresses sends the same key and the same long value to several
// nodes, and conflicts with itself. A node logs a warning when it rejects a command for this reason.
package keys
