// Package election implements leader election for coordd's state machine. Applications should import
// coordd.dev/client instead.
//
// A [Table] tracks the leader of each election and decides whether a candidate can become the leader.
// The state machine describes each candidate with a request called an arm, and passes it to these
// methods:
//
//	Admit    Validates the candidate. Invalid calls are rejected.
//	Ready    Checks that there is no leader. Otherwise the candidate waits in a queue.
//	Commit   Makes the candidate the leader.
//	Release  Ends the leadership, so that the next candidate can take over.
//
// The package has no access to wait queues, sessions or the clock.
//
// # Invariants
//
//   - An election has at most one leader. The leader is a single call within a session.
//   - A Table stores an election only while it has a leader.
//   - A Table does not store the value that a leader publishes. The value is part of the leader's
//     hold, which package session stores.
//
// # Rules
//
// E3. Elections.
//
//   - Leadership works like an exclusive lock with a value attached, and the fencing token serves as
//     the term number. Candidates wait in a queue like any other caller. A campaign can therefore have
//     a timeout and a priority, and can be part of a select or a LockAll. Lock-delay works the same
//     way as for locks (rule E1).
//   - Candidates are elected in priority order, and then in arrival order. A candidate whose session
//     has ended never becomes the leader.
//   - Watchers are notified when a term ends and are given the reason, even if the next term starts
//     immediately.
//   - Proclaim changes the leader's value without starting a new term.
//   - TransferTo atomically ends the current term and elects a waiting candidate from the given
//     session, regardless of that candidate's queue position. If the session has several candidates,
//     the first in the queue wins. If the session has no candidates, the call is rejected and the
//     leader does not change. A candidate is not eligible if it is also waiting for other objects as
//     part of a LockAll.
//   - If a candidate becomes the leader through a call that also acquires other objects, such as
//     LockAll, it cannot call Proclaim or TransferTo.
//   - While TransferTo is in progress, the client does not consider itself the leader, because the
//     successor might already have taken over. If the client reconnects during the transfer, the
//     server might report that the leadership has ended before it sends the result of the transfer.
//     The client waits for that result, so that it does not mistake a successful transfer for lost
//     leadership.
package election
