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
// Two events result. One notifies session 7 that call 4 is done, and the other gives session 8 the
// lock and its fencing token. The entry that releases an object therefore also grants it to the next
// waiter.
//
// # Source layout
//
//	machine.go              Apply, renewals and expiry
//	ops.go                  op dispatch, and the objectTable interface that each primitive implements
//	wait.go, grant.go       queueing calls and granting holds
//	release.go              releasing holds
//	revoke.go               revoking a single hold
//	timers.go               objects that change over time
//	quotas.go, cleanup.go   per-client usage and operator cleanups; idle.go deletes unused objects
//	sessions.go, unary.go   sessions with and without a stream
//	semaphores.go, maps.go  ops specific to one kind of object; see also channels.go, retries.go,
//	                        conds.go, elections.go, latches.go and limiters.go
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
//   - After each entry, every remaining waiter is blocked.
//   - [Machine.Check] verifies rules J1 to J13. Tests call it after each entry.
//
// Authorization and networking are handled by internal/server.
//
// # Rules: time and leases
//
// A1. Time is part of the log. Each entry records the time elapsed on the leader's monotonic clock
// since the leader proposed its previous entry, or 0 for the first entry of a term. The cluster clock
// is the sum of these increments. It counts only time during which a leader could commit entries, and
// terms do not overlap. Apart from clock drift, it therefore never runs faster than real time.
//
// A2. Apply first advances the clock by the entry's increment. Next it processes renewals, then
// expirations, and only then grants the objects that have become free. The remaining commands run in
// order, each followed by any grants that it enables.
//
// A session expires when the clock reaches its last renewal time plus its TTL. Up to MaxEndsPerEntry
// sessions expire per entry, and the rest follow in later entries, so that a mass expiry does not
// stall other commands.
//
// A leader change resets nothing, so it neither extends nor shortens a lease. The leader proposes an
// empty entry when the next timer is due. It also proposes one every few seconds until then, because a
// new leader cannot know how much time has passed since the last entry.
//
// A3. Renewals are commands in the log. The leader batches them for up to TTL/20, capped at 100 ms, so
// thousands of idle sessions cost about ten small entries per second. Clients renew every TTL/3, using
// a single call for all sessions on a connection. Renewals are exempt from load shedding.
//
// A6. An operator can revoke a session. The state machine then recalls the session's holds, which asks
// the client to release them. It also rejects further renewals, so the session ends no later than its
// lease. Revoke.Now ends the session immediately. In that case the client may briefly believe that it
// still has its holds, and only fencing tokens protect the data.
//
// A client without a stream may release its holds and reuse the session before it learns of the
// revocation. To prevent this, a revoked session without a stream cannot start new waits once it has
// no holds or waits left.
//
// A7. A TTL is between 500 ms and 24 h, and defaults to 10 s. Clients abandon a hold shortly before
// the lease expires, and their last renewal may already be TTL/3 old. A hold therefore survives an
// outage of 0.57 TTL, or 0.37 TTL with coordctl, which also needs time to stop its command. A TTL of 3
// s (4.5 s with coordctl) survives the failure of the leader's host. A TTL of 500 ms does not survive
// a leader change.
//
// A8. Some objects change over time: a limiter refills, a delayed element becomes due, or a once's
// result expires. Each such object has one timer. Timers fire after sessions and waits have expired
// but before any grants, ordered by time and then by object. Up to MaxTimersPerEntry timers fire per
// entry. A restore preserves the time that each timer had left when the backup was taken.
//
// A9. An operator can revoke a single hold, including all the objects that it covers. The hold is
// identified by session and seq, so a delayed request cannot affect a later hold. The state machine
// recalls only that hold, and repeats the recall after each Attach. If the client still has the hold
// one TTL later, its next renewal revokes the session (rule A6). The hold therefore ends within two
// TTLs plus its lock-delay, or when its minimum hold time is over, and never while the client still
// relies on it.
//
// RevokeHold.Now ends the hold immediately, even during a lock-delay or minimum hold time, and stores
// Revoked as the call's result. In-flight ops that depend on the hold return Over. A client without a
// stream can be notified only through renewals, so both forms of RevokeHold also revoke its session. A
// Redis key is revoked together with its session (rule R3).
//
// # Rules: fencing tokens
//
// C1. Tokens come from a single cluster-wide counter. Bootstrap and RestoreFinish carry a floor,
// computed as the wall clock in Unix milliseconds << 20, and the counter continues above it. A rebuilt
// or restored cluster therefore never reuses a token. The first leader after a cold start proposes
// Bootstrap again, in case storage was rolled back (internal/node/tokenfloor.go).
//
// A restore requires an empty cluster, which keeps its own ID and clock. The restore is rejected if
// the wall clock is earlier than the backup's timestamp. It ends all sessions in the backup, and no
// new session can open until every lease and lock-delay in the backup would have expired.
//
// After a restore, session IDs and revisions continue above the wall clock in Unix milliseconds << 12,
// and at least 2^32 above the backup's values. Two clusters restored from the same backup therefore
// never issue the same ones.
//
// C2. Only exclusive holds have tokens: a mutex, a write lock, a LockAll, a leadership (whose token is
// the term), the call that runs a once, and an unacknowledged element. Read locks and semaphore
// permits can have several valid holders at the same time, so their token is 0, which fails every
// check.
//
// C3. Each exclusive hold on an object has a higher token than all earlier holds on that object.
//
// # Rules: waiting
//
// D1. Every call that can block is a waiter, with one arm for each thing that it waits for. Most
// waiters have a single arm. A waiter has one ticket, and is either in the queues of all its arms or
// in none. Queues are sorted by descending priority, then by round (rule D6), then by ticket. As soon
// as an arm can proceed, it is granted, and the waiter leaves all of its queues in the same entry.
//
// D2. A new call first tries to proceed as if it were already queued. It never overtakes a waiter,
// other than its partner in a rendezvous. A call's own arms neither block nor pair with each other, so
// a select can list the same channel twice, even to both send and receive.
//
// D3. If several arms of a select are ready, the state machine picks one by hashing its op counter
// with mix64. Hashing the entry index would not work, because all calls in an entry share it.
// SelectOrdered picks the first ready arm.
//
// D4. A LockAll holds nothing until all of its arms can be granted together. It keeps its position in
// every queue, so it cannot starve. Its arms must be distinct and sorted, and must refer to locks,
// semaphores or elections.
//
// D5. A grant happens in the entry that makes it possible. Potentially runnable waiters are tried by
// highest priority and then by lowest ticket, until none can proceed. FIFO order means log order.
//
// D6. A semaphore serves groups of waiters round-robin. Only a single-arm wait can specify a group,
// and all waits without a group form one additional group. Rounds are counted separately for each
// priority. A new waiter gets round max(g, s)+1, where g is its group's last round and s is the
// highest round served since the queue was last empty.
//
// Cancelled waits leave gaps in a group's rounds, so a group whose waits keep timing out could starve.
// To prevent this, whenever a waiter leaves, its group's first waiter moves up to the round after the
// highest one served. The move is skipped if the deadlock search finds that it would cause a deadlock.
//
// # Rules: unused objects
//
// E9. Locks, elections, semaphore queues, empty open channels and wait groups at zero are removed
// automatically when they have no holders or waiters. The following are kept until they are deleted:
//
//   - a once's result, unless it expires
//   - a channel that is closed, resized, nonempty or part of a retry policy
//   - a wait group that was cut short
//   - a map
//   - a semaphore's limit
//   - a limiter whose settings were changed (other limiters are removed when idle)
//
// An object cannot be deleted while it has holders or waiters. Deleting a map first deletes its
// entries, and records one change per entry.
//
// E12. The op that creates a semaphore or map can set an idle timeout. Every later arm, release, op or
// Read in the log restarts the timeout. When the timeout expires, the object is deleted unless it is
// in use. A resize removes the timeout. After a restore, the timeout starts when sessions are allowed
// to open.
//
// E13. A shard set stores its shard count in a semaphore. That semaphore cannot be deleted or resized
// while any shard is held or in its lock-delay. Otherwise, workers that use a different shard count
// could assign a key to a second owner.
//
// # Rules: delegation
//
// F2. A client can request a delegated lock. When the program unlocks it, the client may leave the
// hold idle instead of releasing it, so that the program can relock without a round trip. Delegation
// requires a call with a single exclusive arm, no lock-delay, and a session with a stream. A hold is
// not delegated if other calls are waiting for the lock when it is granted.
//
// F3. When a call starts waiting for a delegated lock, or fails because the lock is busy, the state
// machine withdraws the delegation. It notifies the holder by resending the grant without the
// delegated flag. The withdrawal is part of the state, and an Attach repeats all grants, so the
// notification survives a broken stream or a leader change. It identifies the hold's call, so a
// delayed notification cannot affect a later hold.
//
// Package clientsession documents the remaining F rules, which cover how a client manages an idle
// hold.
//
// # Rules: deadlocks
//
// G1. A call that waits with a hold's context promises to keep that hold until the wait ends. Use
// client.ContextWithoutLineage to opt out. A process that works on behalf of another can make the
// promise for it, through client.LineageFrom and client.ContextWithLineage, or through COORD_LINEAGE
// for coordctl.
//
// A wait can list up to 64 holds, from any session. If a listed hold ends anyway, the promise ends
// with it. As long as all clients keep their promises, deadlock detection is exact for the current
// queue order (see rule D6). Without promises, no deadlock is ever reported.
//
// G2. A wait that could never complete is rejected. The client receives the shortest cycle of waits,
// and keeps its holds. The deadlock search runs when a call starts waiting, and when a signal moves a
// waiter to a lock's queue. After a semaphore's limit is lowered, the search repeatedly rejects the
// youngest wait in a cycle until no cycles remain. See deadlock.go for when a wait counts as stuck.
//
// The search first checks whether the wait's objects are part of any cycle at all, at a cost that is
// independent of queue length. It then follows up to 4,096 edges through the wait's dependencies, and
// up to 4,096 through its dependents. As a last resort, it examines only the wait and its own holds.
//
// All searches in an entry also share a budget. After 8,192 edges in total, each search follows only
// 16. After 24,576, it examines only the wait's own holds. If a search is inconclusive, the state
// machine allows the wait or the move, and increments Unsearched.
//
// # Rules: Redis keys
//
// Package keyop describes the ops. Packages internal/server/keys and internal/node/redis document the
// remaining R rules.
//
// R2. A lock acquired by a Redis client is an exclusive hold in a dedicated key session, which starts
// and ends with the hold. Expiry, grants, tokens, changes and revocation therefore work the same as
// for any other hold. Clients cannot attach to a key session, renew it or make calls in it. It
// produces no events and does not appear in session listings.
//
// R3. OpKey atomically takes, extends, reads or frees up to 100 keys. It runs as a call in an ordinary
// session, and its stored result ensures that it takes effect only once. Unlike other leases, a key's
// lease can be shortened. This is safe because only the client that relies on the lease can shorten
// it. A revoked key cannot be extended, and expires at the end of its TTL. If the key has no TTL, the
// operator must use Revoke.Now.
//
// R4. A key's TTL runs on the cluster clock and starts at its log entry, which is always later than
// the moment the client sent the command. A client that measures the TTL from the time of sending
// therefore stops before the key expires. The cluster clock pauses while there is no leader, which
// extends the key's lifetime.
//
// R8. A Take succeeds only if the lock has no waiters, regardless of their priority.
//
// R9. If a Take with Queue set fails, it gets a place: a key session that waits for the lock like any
// other waiter. There is one place per combination of lock, owner and value. Once the place is granted
// the lock, the next Take with the same owner and value converts it into a key. Until that Take
// arrives, no op matches the place, and it expires after keyop.PlaceTTL.
//
// A place has no lease while it waits, because renewing it would grow the log on every attempt.
// Instead, the leader proposes EndPlaces when the client stops polling. A Take gets no place if a
// limit has been reached or if waiting would deadlock (rule G2).
//
// R10. Ops never match a native client's hold. A failed Take withdraws that hold's delegation (rule
// F3).
//
// R16. Key sessions count against a client's quotas for holds and Redis keys, but not against its
// session quota (rule Q1).
//
// R17. A restore recreates the keys in the backup with new sessions, their original tokens and their
// full TTLs. Keys do not extend the waiting period in rule C1. Places are discarded.
//
// R18. A key's stamp consists of its session and a count of the changes made since a client first
// requested the stamp. An op with keyop.MatchStamp therefore applies only if the key has not been
// modified, or freed and retaken, since the stamp was read.
//
// # Rules: limits, versions and hashes
//
// H1. Every limit that Apply enforces is either a constant for the state machine version or a quota in
// the replicated state, never a flag. Releases, deletions and renewals are exempt from load shedding.
//
// H2. A cluster uses new commands only after an Upgrade appears in the log. The Upgrade is proposed
// once every member supports those commands, which makes rolling upgrades possible.
//
// H3. Records live in copy-on-write tables and refer to each other by ID rather than by pointer, so
// taking a snapshot is O(1). The state hash is a running sum of all record hashes. Every 10 s, if it
// has applied anything, the leader proposes a Checkpoint, collects every member's hash, and proposes
// the list as a HashReport. A node stops if its hash differs from the majority's.
//
// H4. The work done by an entry is bounded by its commands' weights and by what it frees or wakes. An
// op does not read waiters, holds or elements that it does not affect, unless its Weight accounts for
// them. The leader splits heavy frames and fills entries by weight. The tests in cost_test.go and
// cost_search_test.go measure this work. There are three exceptions:
//
//   - Deadlock searches have their own budget (rule G2).
//   - An op may iterate over the arms of a queue's first waiter, but performs lookups for only a few
//     of them.
//   - A session's first Attach in an entry reads the holds that are being retained for their minimum
//     hold time.
//
// H5. A cleanup is a sequence of commands, called steps, that run outside any session. Each step
// removes up to 16 objects or sessions, or about 16 KiB of elements, and the state machine keeps no
// state between steps. A step never removes only part of a session or object. An entry contains at
// most one step. A step removes only what the preview counted; see deletion.go.
//
// # Rules: what Check verifies
//
// J1. Every hold, waiter and unacknowledged element belongs to a live session, or to an ended session
// during a lock-delay or minimum hold time.
//
// J2. All holds on an object are compatible. A semaphore's held permits do not exceed its limit,
// unless the limit was lowered. No slot is held twice.
//
// J3. Every waiter is blocked, unless its object's timer was deferred to the next entry.
//
// J4. Each waiter has a unique ticket, and appears in its arms' queues and no others. Queues are
// sorted.
//
// J5. Tokens are unique, and none exceeds the last token issued.
//
// J6. A channel's elements are in send order and do not exceed its capacity, unless the capacity was
// lowered. No call is waiting to send on a closed channel. No element is set aside while its
// dead-letter channel could accept a maximum-size element in its place.
//
// J7. Each seq in a session is in exactly one state: waiting, holding, result stored, or over. Counts
// and sizes are correct.
//
// J8. No session's renewal time is in the future. No session has outlived its lease, unless more than
// MaxEndsPerEntry sessions expired at the same time.
//
// J9. A delegated lock has no waiters. Every delegated arm satisfies rule F2.
//
// J10. Derived timers, indexes, counters, usage and hashes match the values recomputed from the
// records. No state remains that could have been discarded. The last entry's changes have consecutive
// revisions, ending at the current revision.
//
// J11. No limiter has more tokens than its burst, and each limiter's reservations are in time order.
//
// J12. Every key session is live and has exactly one call. That call holds the lock or, if the session
// is a place, may be waiting for it.
//
// J13. A recalled hold belongs to a live session that has a stream and has not been renewed since the
// recall deadline.
package machine
