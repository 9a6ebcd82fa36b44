// Package latch implements WaitGroup and Once for coordd's state machine. Applications should import
// coordd.dev/client instead.
//
// A latch blocks callers until some event occurs, and then lets all of them through. There are two
// kinds:
//
//   - A wait group opens when its counter reaches zero. [Groups] stores all wait groups.
//   - A Once, the distributed form of sync.Once, opens when its function has run. [Onces] stores all
//     Once objects.
//
// A request to wait on a latch is called an arm. The state machine calls Admit to validate an arm,
// Ready to check whether it can proceed once it is first in its queue, and Commit to complete it. The
// state machine is also responsible for waking waiters when a counter reaches zero or a result is
// stored.
//
// The package has no access to wait queues or the clock.
//
// # Wait group invariants
//
//   - A session's balance is the number of unfinished tasks that it has added to a group. A session
//     has at most one balance per group. Balances are always positive, and the group's counter is
//     their sum.
//   - A group's balances are ordered by when they became positive. There are no ties, so all nodes
//     agree on which balance is the oldest.
//   - A group is stored only while its counter is positive or it is marked as "cut short". That mark
//     means that a session ended with unfinished tasks (rule E4).
//   - A wait group has no holders, because Wait does not acquire anything.
//
// # Once invariants
//
//   - The call that is running the function passed to a Once is called the runner, and holds the Once
//     exclusively. A Once never has both a result and a runner. If it has neither, nothing is stored.
//   - A result is immutable. It is kept until it expires or the Once is deleted.
//
// # Rules
//
// E4. Wait groups.
//
//   - Add and Done return after the cluster has applied them. As in package sync, the counter cannot
//     exceed 2,147,483,647.
//   - Done decrements the calling session's balance (its count of unfinished tasks). If that session
//     has no balance, Done decrements the oldest balance in the group instead.
//   - When a session ends for any reason, the cluster subtracts its unfinished tasks from each group's
//     counter and marks those groups as "cut short". When such a group's counter reaches zero, current
//     and future calls to Wait return an error. Further calls to Done have no effect.
//   - If the counter is zero, Add starts a new round of tasks and clears the "cut short" mark.
//     Deleting the group has the same effect. Applications should use a different group name for each
//     round. If a name is reused, a late Done from the previous round decrements the new round's
//     counter.
//   - The counter cannot become negative, so an extra call to Done is rejected and has no effect. If
//     the group is marked as "cut short", the extra call is ignored instead.
//   - A session can have unfinished tasks in up to 10,000 groups. This limit bounds the cost of ending
//     a session.
//   - The Go client does not send Done for a task that was lost with its session, because the cluster
//     has already subtracted the task from the counter. The change that reports the loss has the number
//     of tasks.
//
// E5. Onces.
//
//   - The function is started at least once, and exactly one result is stored. Only the call that
//     holds the Once can store the result.
//   - If a caller loses its hold while running the function, it retries like any other caller. It then
//     either receives another caller's result or runs the function again.
//   - A single atomic step stores the result, ends the hold and delivers the result to all waiters.
//     [Onces] keeps one copy of the result, rather than one per caller.
//   - Failure handling depends on whether the client method takes a context. If it does not, a panic
//     in the function is stored as the result. If it does, neither a panic nor an error is stored, so
//     the next caller runs the function again.
//   - The caller that runs the function can specify how long to keep the result after the function
//     completes. Once the result expires, the next caller runs the function again.
//   - A client caches the result, and does not contact the cluster again until the result expires.
package latch
