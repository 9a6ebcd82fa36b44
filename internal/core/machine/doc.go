// Package machine implements the cluster's replicated state machine. It consumes log entries and
// produces results and events. The same entries produce the same state on every node.
//
// # Applying an entry
//
// [Machine.Apply] executes one entry. Suppose that call 3 of session 7 holds lock "a", and call 1 of
// session 8 is waiting for it, when this entry arrives:
//
//	increment 40 ms
//	Renew  sessions 7 and 8
//	Frame  session 7, call 4: end call 3
//
// Apply performs these steps:
//
//	clock          advances the cluster clock by 40 ms, say from 61.24 s to 61.28 s
//	renew          renews sessions 7 and 8 at 61.28 s
//	expire         ends the leases, waits and lock-delays that have expired by 61.28 s,
//	               then fires object timers
//	execute        releases the hold of call 7/3, and marks the first waiter, 8/1, as runnable
//	serveRunnable  tries call 8/1, removes it from its queue, and grants it the lock
//
// The entry produces two events. One notifies session 7 that call 4 is done, and the other gives
// session 8 the lock and its fencing token. In other words, a single entry both releases the object
// and grants it to the next waiter.
//
// # Source layout
//
//	machine.go              Apply, renewals and expiry
//	ops.go                  op dispatch, and the objectTable interface that each primitive implements
//	wait.go, grant.go       queueing calls and granting holds
//	admit.go                validating calls that can wait; sessionlimits.go limits a session's calls and data
//	release.go              releasing holds
//	revoke.go               revoking a single hold
//	timers.go               objects that change over time
//	quotas.go, cleanup.go   per-client usage and operator cleanups; idle.go deletes unused objects
//	sessions.go, unary*.go  sessions with and without a stream
//	semaphores.go, maps.go  ops specific to one kind of object; see also channels.go, retries.go,
//	                        sendall.go, conds.go, elections.go, latches.go and limiters.go
//	keyplan.go, keys.go     planning and executing ops on Redis keys
//	delegate.go             uncontended locks that a client keeps between uses
//	deadlock*.go            deadlock detection and its graphs
//	weight.go, blocked.go   bounding the work per entry; avoiding rechecks of all of a waiter's arms
//	snapshot.go, load.go    snapshots; restore.go loads a backup into a new cluster
//	view*.go                read-only copies of the state, used by the server and package query
//
// Package session stores leases, holds, results and timers, and package waitqueue stores waiters.
// Packages lock, election, latch, table, channel and limiter implement the individual primitives, and
// store any state that is not part of a hold. All of them use copy-on-write tables.
//
// # Invariants
//
//   - Apply is deterministic. The package uses no clock, randomness, goroutines, locks or I/O, and map
//     iteration order never affects a result.
//   - Every command has a defined result in every state. If an internal invariant is violated, Apply
//     panics, because continuing would spread the corruption.
//   - After each entry, every waiter that remains in a queue is blocked.
//   - [Machine.Check] verifies rules J1 to J13. Tests call it after each entry.
//
// Authorization and networking are handled by internal/server.
//
// # Rules: time and leases
//
// A1. Time is part of the log. Each entry records a clock increment: the time since the leader
// proposed its previous entry, measured on the leader's monotonic clock. The first entry of a term has
// an increment of 0. The cluster clock is the sum of all increments.
//
// The cluster clock advances only while a leader can commit entries. Because terms do not overlap, it
// never runs faster than real time, apart from clock drift.
//
// A2. Apply first advances the clock by the entry's increment. Next it processes renewals, then
// expirations, and only then grants the objects that have become free. The remaining commands run in
// order, each followed by any grants that it enables.
//
// A session expires when the clock reaches its last renewal time plus its TTL. An entry stops
// processing expirations after MaxEndsPerEntry sessions or 8,192 released objects, and the rest follow
// in later entries, in order. This keeps a mass expiry from stalling other commands. A session always
// ends atomically. Deferral is safe: it only keeps holds longer, and an overdue session cannot be
// renewed.
//
// A leader change does not reset any timers, so it neither extends nor shortens a lease. To advance
// the clock, the leader proposes an empty entry when the next timer is due.
//
// The cluster clock falls behind real time during a failover, because the new leader cannot measure
// how long ago the old leader proposed its last entry. To keep this gap small, the leader proposes an
// empty entry every few seconds while any timer is pending.
//
// A3. Renewals are commands in the log, and the leader batches them. The batching delay is at most
// TTL/20 and never exceeds 100 ms. As a result, thousands of idle sessions cost about ten small
// entries per second. Clients renew every TTL/3, using a single call for all sessions on a connection.
// Renewals are exempt from load shedding.
//
// A6. An operator can revoke a session. The state machine then recalls the session's holds; that is,
// it asks the client to release them. It also rejects further renewals, so the session cannot outlive
// its current lease. If Revoke.Now is set, the session ends immediately instead. The client might then
// believe for some time that it still has its holds, and only fencing tokens protect the data.
//
// A client without a stream learns of a revocation only at its next renewal, so it must not be given
// new work. From version 12, the state machine cancels the session's calls that are waiting for a hold,
// and rejects new ones. Its other Wait ops, such as sends, are rejected once it has no holds or waiting
// calls left.
//
// A7. A TTL is between 500 ms and 24 h, and defaults to 10 s. A hold survives an outage of up to 57%
// of the TTL. This is less than the full TTL for two reasons. The last renewal might already be TTL/3
// old, and clients abandon their holds shortly before the lease expires. For coordctl the figure is
// 37%, because coordctl also needs time to stop its command.
//
// For holds to survive the failure of the leader's host, a TTL of 3 s is sufficient (4.5 s with
// coordctl). A TTL of 500 ms is too short for any leader change.
//
// A8. Some objects change over time: a limiter refills, a delayed element becomes due, or the result
// of a Once expires. Each such object has one timer. After a restore, each timer resumes with the time
// that it had left in the backup.
//
// Within a log entry, these timers fire after sessions and waiting calls have expired, but before
// anything is granted. They fire in time order, with ties broken by object. At most MaxTimersPerEntry
// timers fire per entry.
//
// A9. An operator can revoke a single hold. If the hold includes several objects, all of them are
// affected. The hold is identified by session and sequence number, so a delayed request cannot affect
// a later hold. The state machine asks the client to release only that hold, and repeats this recall
// after each Attach.
//
// When a client is asked to release a hold, it has one TTL to do so. If it misses this deadline, the
// whole session is revoked at the next lease renewal (rule A6) and expires within one more TTL. This
// ensures that the hold is released within two TTLs without shortening the client's lease. However, a
// lock-delay or minimum hold time can keep the object unavailable beyond that point.
//
// If RevokeHold.Now is set, the hold ends immediately, even during a lock-delay or minimum hold time.
// The call that acquired the hold gets the result Revoked. If the client has already sent ops that use
// the hold, they have no effect and return Over.
//
// If a session has no stream, the only way to notify its client is to reject the next lease renewal.
// Revoking one of its holds therefore revokes the whole session. Revoking a Redis key also revokes the
// session that represents it (rule R3).
//
// # Rules: fencing tokens
//
// C1. Tokens come from a single cluster-wide counter. The Bootstrap and RestoreFinish commands carry a
// floor, and all later tokens are greater than that floor. The floor is the current Unix time in
// milliseconds, shifted left by 20 bits. A rebuilt or restored cluster therefore never reuses a token.
// After a cold start, the first leader proposes Bootstrap again in case storage was rolled back
// (internal/node/tokenfloor.go).
//
// A backup can be restored only into an empty cluster, which keeps its own ID and clock. The restore
// is rejected if the current time is earlier than the backup's timestamp. Restoring ends all sessions
// in the backup. The cluster then rejects new sessions until enough time has passed for all the
// backup's leases and lock-delays to expire.
//
// A restore also advances the session ID counter and the revision counter by at least 2^32. Their new
// values must also exceed t<<12, where t is the current Unix time in milliseconds. As a result, two
// clusters restored from the same backup do not issue the same IDs and revisions.
//
// If a backup's tokens are ahead of its timestamp, the floor might not exceed them. The restore then
// skips 2^32 tokens, plus 2^12 for each millisecond since the backup was taken.
//
// C2. Only exclusive holds have fencing tokens. Mutexes, write locks, LockAll calls, elections,
// running Once calls and unacknowledged elements all use exclusive holds. In an election, the token is
// also the term. Read locks and semaphores can have several valid holders at the same time. Their
// token is 0, which never passes a token check.
//
// C3. Each exclusive hold on an object has a higher token than all earlier holds on that object.
//
// # Rules: waiting
//
// D1. Every call that can block is a waiter, with one arm for each thing that it waits for. Most
// waiters have a single arm. A waiter joins the queues for all its arms at once, and uses the same
// ticket number in each. Queues are sorted by descending priority, then by round (rule D6), then by
// ticket. As soon as an arm can proceed, it is granted, and the waiter leaves all its queues in the
// same entry.
//
// D2. A new call never jumps the queue. It proceeds immediately only if no waiter ranks ahead of it.
// On an unbuffered channel, the call can pair up with a waiting sender or receiver and transfer the
// element directly (a rendezvous).
//
// A select may list the same channel twice, for example to both send and receive. The arms of one
// select never block each other or pair up with each other.
//
// D3. If several arms of a select are ready, the state machine picks one by hashing its op counter
// with mix64. Hashing the entry index would not work, because all calls in an entry share it.
// SelectOrdered picks the first ready arm.
//
// D4. A LockAll holds nothing until all of its arms can be granted together. It keeps its position in
// every queue, so it cannot starve. Its arms must be distinct and sorted, and must refer to locks,
// semaphores or elections.
//
// D5. A waiter's request is granted in the same log entry that unblocks the waiter. The state machine
// keeps trying waiters until none can proceed. It tries the highest priority first, and breaks ties by
// lowest ticket. Arrival order is defined by the order of calls in the log.
//
// D6. A semaphore serves groups of waiters round-robin. A call can specify a group only if it has a
// single arm. Calls that specify no group share a default group.
//
// Waiters are served in numbered rounds, and each group gets one turn per round. A new waiter is
// assigned to round max(g, s)+1. Here g is the round of the last waiter in its group, and s is the
// highest round served since the queue was last empty. Each priority level has its own rounds.
//
// A group does not lose its turn when one of its calls is cancelled. Whenever a waiter leaves the
// queue, the group's first remaining waiter is promoted to the next round to be served. This keeps a
// group from starving if its calls keep timing out. If the deadlock search finds that the promotion
// causes a deadlock, the state machine moves the waiter back.
//
// # Rules: unused objects
//
// E9. Some objects are removed automatically when they have no holders or waiters. This applies to
// locks, elections, semaphore queues, channels that are open and empty, and wait groups whose counter
// is zero. The following objects are kept until they are explicitly deleted:
//
//   - a Once's result, unless it expires
//   - a channel that is closed, resized, nonempty or part of a retry policy
//   - a wait group that was cut short
//   - a map
//   - a semaphore's limit
//   - a limiter whose settings were changed (other limiters are removed when idle)
//
// An object cannot be deleted while it has holders or waiters. Deleting a map first deletes its
// entries, and records one change per entry.
//
// E12. The op that creates a semaphore or map can set an idle timeout. When the timeout expires, the
// object is deleted unless it is in use. The timer is reset whenever a command in the log uses the
// object, even if only to release or read it. Resizing the object disables the timeout. If the object
// was restored from a backup, its timer starts once the cluster accepts new sessions.
//
// E13. A shard set stores its shard count as the limit of a semaphore. Changing the count maps keys to
// different shards, which could give a key two owners at once. To prevent this, the semaphore cannot
// be deleted or resized while any shard is held or has an unexpired lock-delay.
//
// # Rules: bulk sends
//
// E14. OpSendAll sends the elements of a batch in order, and stops at the first one that would have to
// wait or is rejected. Each element obeys the rules of an ordinary send, and waiting receivers are
// served after each one. The number of elements sent is the call's stored result, so a retry sends
// nothing. Pipelining ordinary sends would not guarantee a prefix: one could be rejected while a later
// one succeeds.
//
// # Rules: delegation
//
// F2. A client can request a delegated lock. When the program unlocks it, the client may leave the
// hold idle instead of releasing it. The program can then relock without a round trip. To be eligible,
// the call must request a single exclusive lock with no lock-delay or minimum hold time, and its
// session must have a stream. If other calls are waiting, the lock is granted without delegation.
//
// F3. When another call starts waiting for a delegated lock or is rejected as busy, the state machine
// withdraws the delegation. It notifies the holder by resending the Granted result without the
// delegated flag. These results are also resent whenever a client reattaches, so the notification
// survives a broken stream or a leader change. Each notification identifies a specific hold, so a
// delayed notification cannot affect a later hold.
//
// F13. An arm with Notify gets the notification of rule F3 for an otherwise ordinary hold. The client
// never leaves such a hold idle, so it can have a lock-delay or minimum hold time, and can come from a
// select. The arm must request an exclusive lock outside a LockAll, and its session must have a stream.
// Read locks are excluded because one request would have to scan all readers (rule H4).
//
// Package clientsession documents the remaining F rules, which cover how a client manages an idle
// hold.
//
// # Rules: deadlocks
//
// G1. By passing a hold's context to a blocking call, a program promises to keep that hold until the
// call returns. Use client.ContextWithoutLineage to opt out. If a process does work for another
// process, it can make the same promise about that process's holds. Go programs do so with
// client.LineageFrom and client.ContextWithLineage, and coordctl uses COORD_LINEAGE.
//
// A caller can promise to keep up to 64 holds, which may belong to any session. If one of those holds
// ends anyway, the promise no longer applies to it. As long as all clients keep their promises,
// deadlock detection is exact for the current queue order (see rule D6). If clients make no promises,
// no deadlock is ever reported.
//
// G2. A call that would block forever is rejected. The client keeps its holds, and receives an error
// that describes the shortest dependency cycle. See deadlock.go for the exact conditions.
//
// The deadlock search runs when a call starts waiting, and when a signal moves a waiter to a lock's
// queue. Lowering a semaphore's limit can also create cycles. In that case, the search repeatedly
// rejects the newest waiting call in a cycle until no cycles remain.
//
// The search begins with a quick check of whether the requested objects could be part of a cycle. The
// cost of this check does not depend on queue length. If a cycle is possible, the search explores the
// call's dependencies and dependents, following up to 4,096 edges in each direction. If that is
// inconclusive, the search falls back to checking whether the caller is blocked by its own holds.
//
// All searches in a log entry also share a budget. Once they have followed 8,192 edges in total, each
// further search is limited to 16 edges. Once the total reaches 24,576 edges, a search checks only the
// holds that the caller itself promised to keep. If a search is inconclusive, the state machine
// assumes that there is no deadlock and increments Unsearched.
//
// # Rules: Redis keys
//
// Package keyop describes the ops. Packages internal/server/keys and internal/frontend/redis document the
// remaining R rules.
//
// R2. When a Redis client acquires a lock, the state machine creates a dedicated session, called a key
// session, to hold the lock. As a result, the lock is granted, expired and revoked like any other
// exclusive lock, and it has the usual fencing tokens and change events. The session exists only until
// the lock is released.
//
// Clients cannot attach to a key session, renew it or make calls in it. Key sessions produce no
// session events and do not appear in session listings.
//
// R3. OpKey atomically acquires, extends, reads or releases up to 100 keys. It runs as a call in an
// ordinary session, which stores the result so that retries are idempotent.
//
// Unlike other leases, a key's lease can be shortened. This is safe because only the key's holder can
// shorten the lease.
//
// A revoked key cannot be extended, so it expires when its TTL runs out. If a key has no TTL, the
// operator must use Revoke.Now to revoke it.
//
// R4. A key's TTL is measured on the cluster clock, starting from the log entry that sets it. That is
// always after the client sent the command. So if a client starts its own timer when it sends the
// command, the timer fires before the key expires. The cluster clock pauses while there is no leader,
// which extends the key's lifetime.
//
// R8. A Take op fails if any call is waiting for the lock, regardless of that call's priority.
//
// R9. If a Take op cannot acquire the lock and its Queue flag is set, the client gets a place in the
// lock's queue. The place is implemented as a key session that waits for the lock like any other
// waiter. Requests with the same lock, owner and value share one place.
//
// The cluster has no way to notify a queued Redis client that its turn has come, so it reserves the
// lock for a limited time (keyop.PlaceTTL). The client claims the lock by retrying its Take op with
// the same owner and value. Only then does the key become visible to other ops. If the client does not
// claim the lock in time, it loses its place in the queue.
//
// While a Redis client is queued, its session has no lease, so the client can poll without adding
// lease renewals to the log. When the client stops polling, the leader proposes EndPlaces to remove it
// from the queue. A client cannot join the queue if doing so would exceed a limit or cause a deadlock
// (rule G2).
//
// R10. Redis key operations never match a lock that is held by a native (non-Redis) client. If a Redis
// client tries to acquire a delegated lock, the attempt fails and the delegation is withdrawn (rule
// F3).
//
// R16. Key sessions count against a client's quotas for holds and Redis keys, but not against its
// session quota (rule Q1).
//
// R17. Restoring a backup recreates its Redis keys. Each key gets a new session, keeps its original
// token, and starts with its full TTL. The cluster does not wait for these keys to expire before it
// accepts new sessions (rule C1). Redis clients that were waiting for a lock lose their places in the
// queue.
//
// R18. A stamp is a key's version, which lets a client detect changes. An op with keyop.MatchStamp
// takes effect only if the stamp is unchanged.
//
// The stamp consists of the key's session ID and a counter. Once a client has read the stamp, every
// modification increments the counter. Releasing and reacquiring the key also changes the stamp,
// because the key gets a new session.
//
// # Rules: limits, versions and hashes
//
// H1. The limits that Apply enforces never come from flags. Each limit is either fixed for a given
// state machine version or stored as a quota in the replicated state. Releases, deletions and renewals
// are exempt from load shedding.
//
// H2. A cluster uses new commands only after an Upgrade appears in the log. The Upgrade is proposed
// once every member supports those commands, which makes rolling upgrades possible. Released versions
// never change: released_test.go replays command logs that were recorded with each release.
//
// H3. Records live in copy-on-write tables and refer to each other by ID rather than by pointer, so
// taking a snapshot is O(1).
//
// The state hash is a running sum of all record hashes. The leader proposes a Checkpoint every 10 s,
// provided that it has applied new entries. It then collects every member's hash and proposes the list
// as a HashReport. A node stops if its hash differs from the majority's.
//
// H4. The cost of applying an entry is bounded. It depends only on the weights of the entry's
// commands, and on what the entry frees or wakes. The leader limits each entry's total weight,
// splitting frames if necessary. The tests in cost_test.go and cost_search_test.go measure the cost.
//
// An op normally reads only the waiters, holds and elements that it affects. Any other reads must be
// included in its Weight. There are four exceptions:
//
//   - Work on a large channel's elements continues in later entries (channel/steps.go).
//   - Deadlock searches have their own budget (rule G2).
//   - An op may iterate over all arms of the first waiter in a queue. However, it performs table
//     lookups for only a few of those arms.
//   - An Attach scans all of a session's holds. This includes holds that the client has released but
//     whose minimum hold time has not yet elapsed. Each session is scanned at most once per entry.
//
// H5. A bulk cleanup is split into small commands, called steps, so that it does not stall other
// commands. Each step removes up to 16 objects or sessions, or about 16 KiB of channel elements. A log
// entry contains at most one step. Steps run outside any session, and the state machine keeps no state
// between them.
//
// A cleanup never removes anything that was not counted in its preview. Each session or object is
// removed atomically; see deletion.go.
//
// # Rules: what Check verifies
//
// J1. Every hold, waiter and unacknowledged element belongs to a live session. The only exception is a
// hold that outlives its session because of a lock-delay or minimum hold time.
//
// J2. All holds on an object are compatible. A semaphore's held permits do not exceed its limit,
// unless the limit was lowered. No slot is held twice.
//
// J3. A waiter remains in a queue only while it cannot proceed. There is one exception: if too many
// timers are due at once, some are deferred to the next entry. Their waiters remain queued until then.
//
// J4. Each waiter has a unique ticket. It appears in the queue for each of its arms, and in no other
// queue. Queues are sorted.
//
// J5. Tokens are unique, and none exceeds the last token issued.
//
// J6. A channel's elements are in send order. The element count does not exceed the capacity, unless
// the capacity was lowered. A closed channel has no waiting senders.
//
// A dead letter stays in its original channel only until the dead-letter channel can accept it. When
// checking for free space, the state machine assumes that the dead letter is as large as an element
// can be.
//
// J7. Each call in a session is in exactly one of four states: it is waiting, it holds an object, it
// has a stored result, or it is finished. The counts and sizes recorded for the session are consistent
// with its calls.
//
// J8. No session's renewal time is in the future. No session has outlived its lease, unless its
// expiry was deferred (rule A2). In that case, a timer is due, so the leader proposes another entry.
//
// J9. A lock whose hold is Delegated or Notify has no waiters, and that hold satisfies rule F2 or F13.
//
// J10. Derived timers, indexes, counters, usage and hashes match the values recomputed from the
// records. All state that is no longer needed has been discarded. The last entry's changes have
// consecutive revisions, ending at the current revision.
//
// J11. No limiter has more tokens than its burst, and each limiter's reservations are in time order.
//
// J12. Every key session is live and has exactly one call, which normally holds the lock. If the
// session represents a queued Redis client (rule R9), the call might still be waiting.
//
// J13. If a single hold has been recalled (rule A9), its session is live and has a stream. In
// addition, the session was last renewed before the deadline for releasing that hold.
package machine
