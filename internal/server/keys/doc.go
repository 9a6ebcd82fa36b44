// Package keys executes Redis commands against the cluster. The Redis front end (internal/node/redis)
// passes each command in as a keyop.Op and formats the result. The locking logic is in the state
// machine. In this package, a command that acquires a key, such as SET NX, is called a "take".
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
// R6. If a Redis client acquires a key but the response is lost, the client retries and could be
// blocked by its own key. The node cannot use the key's value to recognize the retry, because
// competing clients might all use the same value.
//
// The node therefore rolls back a command if the connection closes before the response is written. It
// releases the keys that the command acquired, identifying them by their session ids. If a retry with
// the same key and value arrives in the meantime, it waits until the rollback is complete.
//
// The rollback is skipped if any node has since told a client that it holds the key. A rollback is
// impossible if the node crashes, or if the response is lost after being written. In these cases, the
// key stays locked until its TTL expires, as it would in Redis.
//
// If Options.UniqueValues is set and a command supplies the value that the key already has, the
// command is treated as a retry by the holder.
//
// R7. Polling produces almost no log entries. The leader first checks each op against its state, and
// proposes the op only if it might change something. Before rejecting an op, the leader confirms its
// leadership with a quorum, so rejections are linearizable too. Reads go through the log, because only
// a log entry establishes the cluster time.
//
// A follower can often predict that an op will succeed, based on its replica or on a change that it
// has just made. In that case, it bypasses the leader's check. Only one op per lock can take this
// shortcut at a time. The shortcut becomes available again when that op succeeds or the next entry is
// applied.
//
// R9. Options.Queue lets polling clients wait in line. If a client is rejected twice within a second
// for the same key and value, it joins the lock's queue. It loses its place if it stops polling for
// one second. After a leader change, this timeout restarts for every queued client.
//
// R12. The Redis password is a coordd token. Reads require the read permission, and all other commands
// require the acquire permission. Checking whether a key is held with a given value also requires the
// acquire permission. Changing another principal's key requires the admin permission.
//
// R15. The cluster acts as a single Redis server, so a Redlock client must be configured with only one
// address. Otherwise, the client requests the same lock through several nodes and conflicts with
// itself. A node detects this when the requests carry the same long value, and logs a warning.
package keys
