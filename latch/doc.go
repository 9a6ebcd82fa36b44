// Package latch implements wait groups and onces for coordd's state machine. Applications should
// import coordd.dev/client instead.
//
// A latch blocks callers until some event occurs, and then lets all of them through. There are two
// kinds:
//
//   - A wait group opens when its counter reaches zero. [Groups] stores all wait groups.
//   - A once, the distributed form of sync.Once, opens when its function has run. [Onces] stores all
//     onces.
//
// A request to wait on a latch is called an arm. The state machine calls Admit to validate an arm,
// Ready to check whether it can proceed, and Commit to complete it. The state machine is also
// responsible for waking waiters when a counter reaches zero or a result is stored.
//
// The package has no access to wait queues or the clock.
//
// # Wait group invariants
//
//   - A session's balance in a group is the amount that it has added and that has not yet been settled
//     by a Done. A session has at most one balance per group. Balances are always positive, and the
//     counter is their sum.
//   - Balances are settled in the order in which they became positive. There are no ties.
//   - A group is stored only while its counter is positive or it is marked as cut short (rule E4).
//   - A wait group has no holders, because Wait does not acquire anything.
//
// # Once invariants
//
//   - A once has either a result or a runner, but never both. The runner is the call that holds the
//     once exclusively in order to run the function. A once with neither is not stored.
//   - A result is immutable. It is kept until it expires or the once is deleted.
//
// # Rules
//
// E4. Wait groups.
//
//   - Add and Done return after the cluster has applied them. As in package sync, the counter cannot
//     exceed 2,147,483,647.
//   - Done decrements its own session's balance if there is one, and otherwise the oldest balance of
//     another session.
//   - When a session ends for any reason, the cluster subtracts its balances and marks the affected
//     groups as cut short. Once such a group's counter reaches zero, current and future waits return
//     an error, and further calls to Done have no effect.
//   - Calling Add when the counter is zero starts a new round and clears the cut-short mark. Deleting
//     the group has the same effect. A late Done would count toward the next round, so applications
//     should use a different name for each round.
//   - Unless the group was cut short, a Done that would make the counter negative is rejected and has
//     no effect.
//   - A session can have balances in up to 10,000 groups, which bounds the work needed to end it.
//   - The client's WaitGroup.Go skips its Done if the session that made the Add was lost, because the
//     cluster has already subtracted that Add.
//
// E5. Onces.
//
//   - The function is started at least once, and exactly one result is stored. Only the call that
//     holds the once can store the result.
//   - A runner that loses its hold retries like any other caller. It either receives its successor's
//     result or runs the function again.
//   - Storing the result, ending the hold and delivering the result to all waiters happen atomically.
//     Onces stores a single copy of the result, rather than one per caller.
//   - If the caller used a method without a context, a panic in the function is stored as the result.
//     If it used a method with a context, a panic or an error leaves the once incomplete, and the next
//     caller runs the function.
//   - The runner can specify how long to keep the result after completion. When the result expires,
//     the next caller runs the function again.
//   - A client caches the result, and does not contact the cluster again until the result expires.
package latch
