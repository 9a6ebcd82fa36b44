// Package machine is the replicated state machine of the cluster. Entries of the log go in, and
// results and events come out. The same entries produce the same state on every node.
//
// # One entry
//
// [Machine.Apply] executes an entry. Suppose that session 7 holds lock "a" with its call 3, session
// 8 waits for the lock with its call 1, and this entry comes:
//
//	increment 40 ms
//	Renew  sessions 7 and 8
//	Frame  session 7, call 4: end call 3
//
// Apply takes these steps:
//
//	clock          adds 40 ms to the cluster clock, say 61.24 s before and 61.28 s now
//	renew          renews sessions 7 and 8 at 61.28 s
//	expire         ends what has run out by 61.28 s: leases, time limits of waits, lock-delays;
//	               then it fires the timers of objects
//	execute        releases the hold of call 7/3, and marks the first waiter of lock "a": call 8/1
//	serveRunnable  tries call 8/1, takes it out of its queue, and grants it the lock
//
// The events tell session 7 that call 4 is done, and session 8 that call 1 holds the lock, with its
// fencing token. So the entry that releases an object also grants it to the next waiter.
//
// # Where things are
//
//	machine.go              Apply, renewals and everything that runs out
//	ops.go                  the calls of sessions: dispatch has one case for each op, and objectTable
//	                        is what each package of primitives implements
//	wait.go, grant.go       a call that waits, and how it gets what it waits for
//	release.go              how a hold ends
//	revoke.go               how an operator takes one hold away
//	timers.go               objects that change because time passes
//	quotas.go, cleanup.go   what each client uses, and how operators free it; idle.go deletes what nobody uses
//	sessions.go, unary.go   sessions with and without a stream
//	semaphores.go, maps.go  ops that exist for one kind of object only; so are those in channels.go,
//	                        retries.go, conds.go, elections.go, latches.go and limiters.go
//	keyplan.go, keys.go     locks of Redis clients: what an op would do, and how it is done
//	delegate.go             locks that a client keeps while nobody else wants them
//	deadlock.go             the search for deadlocks, in the graphs of deadlock_graph.go and deadlock_objects.go
//	weight.go, blocked.go   how many commands go into one entry; how an op avoids checking all arms of a waiter
//	snapshot.go, load.go    snapshots; restore.go puts one from a backup into a new cluster
//
// Package session stores leases, holds, results and timers. Package waitqueue stores the waiters.
// Packages lock, election, latch, table, channel and limiter know the rules of their objects, and
// store what is not in the holds. All of them use tables that are copied on write.
//
// # Invariants
//
//   - Apply is deterministic. The package has no clock, randomness, goroutines, locks or I/O, and
//     the order of a map never affects a result.
//   - Apply is total: every command has a result in every state. If an internal invariant is
//     broken, it panics, because a node that continued would spread the damage.
//   - After each entry, no waiter could proceed.
//   - [Machine.Check] verifies what rule J lists. Tests call it after each entry.
//
// The package does not know who may do what, and it does not send anything: internal/server does.
//
// # Rules: time and leases
//
// A1. Time is part of the log. Each entry carries how much time has passed on the leader's
// monotonic clock since it proposed its previous entry, or 0 for the first entry of a term. The sum
// is the cluster clock. It only counts time in which a leader could commit entries, and terms do
// not overlap, so it never runs faster than real time, apart from errors in the rate of clocks.
//
// A2. Apply first adds the entry's increment to the clock. Then it executes renewals, then it ends
// everything that has run out, and only then it grants what has become free. The other commands
// follow in their order, each with the grants that it causes. A session ends when the clock reaches
// its last renewal plus its TTL. At most MaxEndsPerEntry sessions end in one entry, and the rest in the
// next ones, so that other commands do not have to wait for a mass expiry. Nothing is reset when
// the leader changes, so no lease lasts longer or shorter for it. The leader proposes an empty
// entry when the next timer fires, and every few seconds until then, because the next leader does not
// know how much time has passed since the last entry.
//
// A3. Renewals are commands in the log. The leader gathers them for up to TTL/20, and at most 100
// ms, so that thousands of idle sessions cost about ten small entries a second. Clients renew every
// TTL/3, all sessions of a connection in one call. Renewals are never refused for load.
//
// A6. An operator can revoke a session. The machine recalls its holds, which means that it asks the
// client to give them back, and refuses further renewals, so that the session ends with its lease
// at the latest. Revoke.Now ends the session at once. Its client may still believe for a while that
// it holds something; only fencing tokens protect data then. A client without a stream may release before
// it learns of the revocation, and use the session again. So once such a session neither holds nor waits,
// its new waits are refused.
//
// A7. A TTL is between 500 ms and 24 h, by default 10 s. Clients give up a hold some time before
// the lease ends, and their last renewal may be TTL/3 old. So a hold survives an outage of 0.57
// TTL, or 0.37 TTL with coordctl, which also needs time to stop its command. A TTL of 3 s survives
// the loss of the leader's machine (4.5 s with coordctl); 500 ms does not survive a change of the
// leader.
//
// A8. Some objects change because time passes: a limiter refills, a delayed element falls due, the
// result of a once expires. Each of them has one timer. Timers fire after sessions and waits have run
// out and before anything is granted, by time and then by object. At most MaxTimersPerEntry fire in one
// entry. A restore keeps the time that each had left when the backup was taken.
//
// A9. An operator can revoke one hold, with all its objects. It is named by session and seq, so a late
// request never concerns a later hold. The machine recalls only this hold, again after each Attach. If
// the client still has it one TTL later, its next renewal revokes the session (rule A6). So the hold
// ends within two TTLs and its lock-delay, or with its minimum time, and never while its client relies
// on it. RevokeHold.Now ends the hold at once, also in its lock-delay or minimum time, and stores the
// result Revoked for the call. Ops that were under way and need the hold are answered with Over. A
// client without a stream learns only from renewals, so in both cases its session is revoked as well.
// A key is revoked with its session (rule R3).
//
// # Rules: fencing tokens
//
// C1. Tokens come from one counter for the whole cluster. Bootstrap and RestoreFinish carry a
// floor, the wall clock in unix milliseconds << 20, and the counter continues above it. So a
// rebuilt or restored cluster never repeats a token. The first leader after a cold start proposes
// Bootstrap again, in case storage was rolled back (internal/node/tokenfloor.go). A restore is refused if the wall clock is
// before the time of the backup. It needs an empty cluster, which keeps its id and clock. It ends
// all sessions of the backup, and no session opens until every lease and lock-delay of the backup
// would have run out. Session ids and revisions continue above the wall clock too, in unix
// milliseconds << 12, and at least 2^32 above those of the backup. So two clusters that were
// restored from one backup have none in common.
//
// C2. Only exclusive holds have tokens: a locked mutex, a write lock, a LockAll, a leadership
// (whose token is the term), the call that runs a once, and an unacknowledged element. Read locks
// and permits have token 0, which every check refuses, because several holders are valid at the
// same time.
//
// C3. A later exclusive hold of an object has a greater token than all earlier ones.
//
// # Rules: waiting
//
// D1. A waiter has one ticket, and is in the queues of all its arms or in none. Queues are sorted
// by priority, the highest first, then by round (rule D6), and then by ticket. When the first arm can
// proceed, the waiter gets it and leaves all queues in the same entry. Every call that can block is
// such a waiter, and most have one arm.
//
// D2. A new call first tries to proceed, as if it stood at its place in its queues. It never
// overtakes a waiter, except for the one that it meets at a rendezvous. Its own arms do not block
// or meet each other, so a select may contain the same channel twice, also to send and to receive.
//
// D3. If several arms of a select are ready, mix64 of the machine's op counter chooses one. The
// index of the entry would not do, because all calls of an entry share it. SelectOrdered takes the
// first ready arm.
//
// D4. A LockAll holds nothing until all its arms can be granted together, and keeps its place in
// every queue, so it cannot starve. Its arms must be distinct, sorted, and locks, semaphores or
// elections.
//
// D5. Grants happen in the entry that makes them possible. Of the waiters that may be able to
// proceed, the one with the highest priority and lowest ticket is tried first, until none can
// proceed. First in, first out refers to the order of the log.
//
// D6. A semaphore serves groups in turn. Only a wait with one arm can name a group; all waits that name
// none are one more group. Each priority counts its own rounds. A new waiter gets the round after the
// later of two: the last round of its group, and the highest round that was served since the queue was
// last empty. Waits that are cancelled leave gaps in the rounds of their group, and a group whose waits
// keep timing out would never be served. So when a waiter has left, the first one of its group moves up
// to the round after the highest served one, unless the search finds a deadlock there.
//
// # Rules: objects without users
//
// E9. Locks, elections, the queues of semaphores, empty open channels and wait groups at zero
// vanish when nothing holds them or waits for them. These stay until they are deleted: the result
// of a once, a channel that is closed, resized, not empty or part of a retry policy, a wait group that
// was cut short, a map, the limit of a semaphore, and a limiter whose settings were changed. Results
// may also expire, and other limiters vanish when idle.
// An object cannot be deleted while it is held or waited for.
// The entries of a map are deleted before it, with one change each.
//
// E12. The op that creates a semaphore or a map may give it an idle timeout. Each later arm, release, op
// and Read in the log starts the timeout again. When it has passed, the object is deleted unless it is in
// use. A resize removes the timeout. After a restore it counts from when sessions open.
//
// E13. The semaphore of a set of shards stores their number. It can be neither deleted nor resized while a shard
// is held or in its lock-delay, because workers with another number would give a key a second owner.
//
// # Rules: delegation
//
// F2. A client may ask for a lock as delegated. Then it may keep the hold idle: unlocked by its
// program, but still held in the cluster, so that the program can lock again without a call. Only an
// exclusive arm that is the only one of its call can be delegated, without a lock-delay, and only in
// a session with a stream. A hold that is granted while others wait for the lock is not delegated.
//
// F3. When a call begins to wait for a delegated lock, or is refused as busy, the machine withdraws
// the delegation, and sends the grant to the holder again, now as not delegated. Since the withdrawal is
// part of the state, and an Attach repeats all grants, the message is not lost with a stream or a
// leader. It names the call of the hold, so a late one never concerns a later hold.
//
// Package clientsession has the other rules of F, about what a client does with an idle hold.
//
// # Rules: deadlocks
//
// G1. A call that waits with the context of a hold promises to keep this hold until the wait ends.
// client.ContextWithoutLineage takes the promise back. A process that works for another one can
// promise in its name, with client.LineageFrom and client.ContextWithLineage, or COORD_LINEAGE for
// coordctl. A wait can name at most 64 holds of any session. If a hold ends all the same, its
// promise ends with it. If all clients keep their promises, the search is exact for the present
// order of the queues (see rule D6); without promises, nothing is called a deadlock.
//
// G2. A wait that could never end is refused. Its client is told the shortest cycle of waits, and
// keeps its holds. The search runs when a call begins to wait, and when a signal moves a waiter to
// the queue of a lock. After a semaphore's limit was lowered, it refuses the youngest wait in a
// cycle until there is none. The comment in deadlock.go says when a wait counts as stuck. The
// search follows at most 4,096 edges of what the wait depends on, then as many of what depends on
// the wait, and then looks only at the wait and its own holds. Before that, it looks whether the objects of
// the wait lead back to themselves at all, which does not depend on the length of their queues. The searches of
// one entry also share a budget: after 8,192 edges each follows only 16, and after 24,576 it looks only at the wait's
// own holds. If the search has no answer, the machine allows the wait or its move, and counts it in Unsearched.
//
// # Rules: keys of Redis clients
//
// Package keyop describes the ops. Packages internal/server/keys and internal/node/redis have the other rules
// of R.
//
// R2. What a Redis client takes is an exclusive hold of a key session, which begins and ends with that
// hold. So expiry, grants, tokens, changes and revocation work as for every hold. Nobody can attach to a
// key session, renew it or make a call in it, it has no events, and lists of sessions leave it out.
//
// R3. OpKey takes, extends, reads or frees up to 100 keys in one step. It is a call of an ordinary
// session, whose stored result makes it take effect once. Unlike other leases, that of a key may be
// shortened. This is safe because only the client that relies on the lease can shorten it. A revoked key
// cannot be extended, and ends with its TTL. If it has none, the operator needs Revoke.Now.
//
// R4. A TTL counts on the cluster clock from the entry, which is after the client has sent its command.
// So a client that counts the TTL from when it sent the command stops before its key ends. The cluster
// clock stands still while there is no leader, so a key lasts longer then.
//
// R8. A Take succeeds only if nobody waits for the lock, whatever the priority of the waiter.
//
// R9. A refused Take with Queue gets a place: a key session that waits for the lock like any other
// waiter. There is one for each lock, owner and value. Once it is granted the lock, the next Take with
// this owner and value turns it into a key. Until then no op matches it, and it ends after
// keyop.PlaceTTL. A place that waits has no lease, because renewals would make the log grow with every
// try. The leader proposes EndPlaces when its client has stopped trying. A Take gets no place if a limit
// is reached, or if the place would be in a deadlock (rule G2).
//
// R10. No op matches the hold of a native client. A refused Take withdraws its delegation (rule F3).
//
// R16. Key sessions count as holds and as Redis keys of their client, and not as its sessions (rule Q1).
//
// R17. A restore brings the keys of the backup back, with new sessions, their old tokens and their whole
// TTL. They do not prolong the wait of rule C1. Places are lost.
//
// R18. The stamp of a key names its session and counts its changes since a client first asked for the stamp. So
// an op with keyop.MatchStamp applies only if nobody has changed the key since then, or freed it and taken it again.
//
// # Rules: limits, versions and hashes
//
// H1. Limits that Apply checks are constants of the machine's version, or quotas in its state, and not
// flags. Nothing that releases or deletes something is refused for load, and neither are renewals.
//
// H2. A cluster uses new commands only after an Upgrade in the log, which is proposed when every
// member knows them. So nodes can be upgraded one by one.
//
// H3. Records refer to each other by id and never by pointer, in tables that are copied on write,
// so that a snapshot takes O(1). The state hash is a running sum of the hashes of all records.
// Every 10 s, a leader that has applied anything proposes a Checkpoint, gathers the hashes of all
// members, and proposes the list as a HashReport. A node that differs from the majority stops.
//
// H4. The work of an entry is bounded by the weights of its commands and by what it frees or wakes. An op does not
// read the waiters, holds or elements that it leaves alone, unless its Weight says so. The leader splits heavy
// frames, and fills an entry by weight. Three costs remain outside this rule. The searches for deadlocks have their own
// budget (rule G2). An op may pass over the arms of the first waiter of a queue, but looks up only a few of them. The first
// Attach of a session in an entry reads its holds that stay for their minimum time. The tests in cost_test.go and
// cost_search_test.go count the work.
//
// H5. A cleanup is a chain of commands without a session. Each removes at most 16 objects or sessions, or about
// 16 KiB of elements, and the machine keeps nothing between them. A step ends a session, or deletes an object, as a whole.
// An entry has at most one step. No step removes anything that the preview did not count; see deletion.go.
//
// # Rules: what Check verifies
//
// J1. Each hold, waiter and unacknowledged element belongs to a live session, or to an ended one in
// its lock-delay or minimum time.
//
// J2. The holds of an object are compatible. The permits of a semaphore are within its limit,
// unless the limit was lowered. No slot is held twice.
//
// J3. No waiter could proceed, unless the timer of its object had to wait for the next entry.
//
// J4. A waiter is in exactly the queues of its arms, and has a ticket of its own. Queues are
// sorted.
//
// J5. Tokens are unique and at most the last token of the machine.
//
// J6. The elements of a channel are within its capacity, unless it was lowered, and in the order in
// which they were sent. No call waits to send to a closed channel. No element waits aside that its
// dead-letter channel could take even if it had the largest size.
//
// J7. Each seq of a session is in one state: it waits, holds, has a stored result, or is over.
// Counts and sizes are correct.
//
// J8. No session was renewed after the present clock, and none has outlived its lease, unless more
// than MaxEndsPerEntry sessions ended at once.
//
// J9. Nobody waits for a lock whose hold is delegated. A delegated arm is as rule F2 says.
//
// J10. Timers, indexes, counters, usage and hashes that are derived from records equal a new computation.
// Nothing remains that could be forgotten. The changes of the last entry have consecutive revisions
// up to the machine's revision.
//
// J11. No limiter has more tokens than its burst. Its reservations are in the order of their times.
//
// J12. A key session is live and has one call, which holds its lock or, for a place, waits for it.
//
// J13. A recalled hold belongs to a live session with a stream, which was not renewed since the
// deadline of the recall.
package machine
