// Package keys executes Redis commands against the cluster. The Redis front end (internal/frontend/redis)
// passes each command in as a keyop.Op and formats the result. The locking logic is in the state
// machine. The code uses the name "take" for a command that acquires a key, such as SET NX.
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
//	takes.go     acquisitions whose response has not been written yet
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
// An op fails with ErrUnavailable if the node cannot send it within 2 s or if the op does not reach
// the log. Such an op has no effect. If an op's outcome is still unknown after 5 s, the op fails with
// ErrUnknown and the node closes the Redis connection.
//
// R6. Suppose that a Redis client acquires a key, but the response is lost. The client retries and
// finds the key locked by its own first attempt. The node cannot recognize the retry by the key's
// value, because competing clients might all use the same value.
//
// To prevent a client from blocking itself, the node rolls back an acquisition if the connection
// closes before the response is written. Every acquired key has its own session, so the session ids
// identify exactly which keys to release. If the same node receives another request to acquire that
// key with the same value, the request waits for the rollback to finish.
//
// If an acquisition is not rolled back, the key stays locked until it is released or its TTL expires,
// just as in Redis. This happens in the following cases:
//   - The response to a later command, on any node, has already confirmed that a client holds the key.
//   - The node crashes.
//   - The response is lost after being written.
//
// If Options.UniqueValues is set, the node assumes that a key's value identifies its holder. If a
// client tries to acquire the key with the same value, the node therefore treats the request as a
// retry.
//
// R7. Polling for a lock produces almost no log entries, because the leader checks each op against its
// local state and proposes only ops that might change the state. To keep rejections linearizable, the
// leader confirms its leadership with a quorum before it rejects an op. Reads, however, always go
// through the log, because only a log entry establishes the current cluster time.
//
// If a follower expects an op to succeed, it submits the op without first asking the leader to check
// it. The follower bases this prediction on its replica and on the changes that it has made recently.
// After one op skips the check, other ops on the same lock are checked as usual until the first op
// succeeds or the next entry is applied.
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
// address. If the client has several addresses, it requests the same lock through several nodes and
// conflicts with itself. A node logs a warning if a request is rejected because the key was just
// acquired with the same value through another node. Short values do not trigger the warning, because
// they can match by coincidence.
package keys
