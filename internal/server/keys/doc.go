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
// R5. A node sends ops over ordinary session streams. Each op therefore takes effect only once, and a
// leader change merely delays the response. The node opens one session per principal and closes it
// after 10 s of inactivity.
//
// If an op cannot be sent within 2 s or does not reach the log, it fails with ErrUnavailable and has
// no effect. If its outcome is still unknown after 5 s, it fails with ErrUnknown and the node closes
// the Redis connection.
//
// R6. Suppose that a Redis client acquires a key, but the response is lost. The client retries and
// finds the key locked by its own first attempt. A matching value does not prove that the request is a
// retry, because competing clients might all use the same value.
//
// To prevent a client from blocking itself, the node rolls back a command if the connection closes
// before the response is written. Each acquired key has its own session, and the node uses the session
// ids to release exactly those keys. If the retry reaches the same node in the meantime, it waits for
// the rollback to finish.
//
// In the following cases, there is no rollback. As in Redis, the key stays locked until its TTL
// expires.
//   - A later command on any node has told a client that it holds the key.
//   - The node crashes.
//   - The response is lost after being written.
//
// With Options.UniqueValues, a key's value identifies its holder. A command with the same value is
// then treated as a retry.
//
// R7. Polling for a lock produces almost no log entries. The leader first checks each op against its
// local state. It proposes only ops that might change the state. Before rejecting an op, the leader
// confirms its leadership with a quorum. Rejections are therefore linearizable too. Reads do go
// through the log, because only a log entry establishes the current cluster time.
//
// If an op is likely to succeed, a follower skips the leader's check. The follower bases this
// prediction on its replica and its own recent changes. Only one op per lock may take this shortcut at
// a time. The shortcut becomes available again once the op succeeds or the next entry is applied.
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
// itself. If requests for a lock arrive through two nodes with the same value, the second node logs a
// warning. Short values do not trigger the warning, because they can match by coincidence.
package keys
