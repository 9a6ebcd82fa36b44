// Package latch is a part of coordd's state machine. Applications import coordd.dev/client.
//
// A latch is closed until something has happened, and then open for everybody. There are two kinds:
//
//   - A wait group opens when its counter is at zero. [Groups] is the state of all wait groups.
//   - A once opens when its function has run. [Onces] is the state of all onces.
//
// Package machine calls them as it calls the Table of package lock: Admit checks a request, Ready
// tells whether a waiter can proceed if none is ahead of it, and Commit lets it proceed. The
// machine also wakes the waiters when a counter is at zero or a result is stored.
//
// The package does not see the queues or the time.
//
// # Invariants of wait groups
//
//   - The balance of a session in a group is what it has added and nobody has settled. A session
//     has at most one balance in a group. All balances are positive, and the counter is their sum.
//   - Balances are settled in the order in which they became positive. No two have the same order.
//   - Groups knows a group only while its counter is positive or it is cut short.
//   - Nobody holds a wait group: a Wait takes nothing.
//
// # Invariants of onces
//
//   - A once has a runner, which is an exclusive hold, or a result, and never both. Onces stores nothing
//     about a once that has neither.
//   - A result never changes. It stays until it expires or the once is deleted.
//
// # Rules
//
// E4. Wait groups.
//
//   - Add and Done return when the cluster has counted them. The counter is at most 2,147,483,647,
//     as in package sync.
//   - A Done settles an Add of its own session first, else the oldest balance of another session.
//   - When a session ends, for whatever reason, the cluster subtracts its balances, and their
//     groups are cut short. The waits of such a group end with an error once its counter is at
//     zero, also those that begin later, and a Done at zero has no effect.
//   - An Add at zero begins a new round, which is not cut short. Deleting the group has the same
//     effect. A late Done counts in the next round, so users give each round its own name.
//   - In a group that is not cut short, a Done that would make the counter negative is refused and
//     changes nothing.
//   - A session has balances in at most 10,000 groups, so that ending it is a bounded amount of
//     work.
//   - WaitGroup.Go of the client leaves out its Done if the session of its Add is lost, because the
//     cluster has subtracted that Add already.
//
// E5. Onces.
//
//   - The function begins at least once, and exactly one result is stored. Only the call that holds
//     the once can store it.
//   - A runner that loses its hold calls again like any other. It gets the result of its successor,
//     or runs the function again.
//   - Storing the result and ending the hold are one step, in which all waiters get the result. It
//     is stored once, in Onces, and not for each caller.
//   - A panic of the function is its result if the caller used a form without a context. With a
//     context, a panic or an error leaves the once undone, and the next caller runs the function.
//   - The runner may say how long to keep the result, counted from its completion. After that the next
//     caller runs the function again.
//   - A client that knows the result does not ask the cluster again until the result expires.
package latch
