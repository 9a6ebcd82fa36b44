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
//   - The leader's value is stored only in its hold, which package session manages.
//
// # Rules
//
// E3. Elections.
//
//   - Leadership is an exclusive hold with a value, and its fencing token serves as the term number.
//     Candidates are ordinary waiters, so a campaign can have a timeout and a priority, and can be
//     part of a select or a LockAll. Lock-delay works the same way as for locks (rule E1).
//   - Candidates are elected in priority order, and then in arrival order. A candidate whose session
//     has ended never becomes the leader.
//   - Watchers see that a term ended and why, even if the next term starts immediately.
//   - Proclaim changes the leader's value without starting a new term.
//   - TransferTo atomically ends the current term and elects a waiting candidate from the given
//     session, regardless of that candidate's queue position. If the session has several candidates,
//     the first in the queue wins. If the session has no candidates, the call is rejected and the
//     leader does not change. A candidate is not eligible if it is also waiting for other objects as
//     part of a LockAll.
//   - A leader that acquired the election together with other objects cannot call Proclaim or
//     TransferTo.
//   - While a transfer is pending, the client does not consider itself the leader. If its stream
//     breaks during the transfer, the client first learns that its hold has ended, and only then
//     receives the result of the transfer.
package election
