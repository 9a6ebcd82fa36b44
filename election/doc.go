// Package election is a part of coordd's state machine. Applications import coordd.dev/client.
//
// The package knows who leads which election, and decides whether a candidate can lead now. A
// [Table] is the state of all elections. Package machine calls it as it calls the Table of package
// lock:
//
//	Admit    Is the candidate valid? If not, the machine refuses the call.
//	Ready    Is there no leader? If there is one, the candidate waits in a queue.
//	Commit   Make the candidate the leader.
//	Release  End the leadership. The first candidate in the queue may lead now.
//
// The package does not see the queues, the sessions or the time.
//
// # Invariants
//
//   - An election has at most one leader, which is one call of a session.
//   - A Table knows an election only while somebody leads it.
//   - The value of a leader is in the arm of its hold, in package session, and nowhere else.
//
// # Rules
//
// E3. Elections.
//
//   - A leadership is an exclusive hold with a value. Its fencing token is the term. Candidates are
//     waiters, so a campaign can be part of a select or a LockAll, and can have a time limit and a
//     priority. A lock-delay works as for a lock (rule E1).
//   - Candidates lead in the order of their priority, and within a priority in the order in which
//     they came. A candidate whose session has ended never becomes the leader.
//   - Watchers see the end of each term and its reason, even if the next term begins at once.
//   - Proclaim changes the value of the leader within its term.
//   - TransferTo ends the leadership and gives a new term to a waiting candidate of the named
//     session, ahead of all others, in one step. If the session has several candidates, the first
//     in the queue gets it. If it has none, the call is refused and the leader stays. A LockAll
//     that also waits for other objects does not count as a candidate here.
//   - A leadership that was acquired together with other objects can neither proclaim nor transfer.
//   - While a transfer is not answered, the client does not count itself as the leader. If it has
//     lost its stream, it learns first that the hold is over, and only then that this was the
//     transfer.
package election
