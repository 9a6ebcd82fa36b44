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
//     means that some of its tasks were never finished (rule E4).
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
//     counter and marks those groups as "cut short". A session can also subtract a task as unfinished,
//     which has the same effect.
//   - A group stays cut short until it is deleted. Add and Done still succeed, but Wait returns an
//     error whenever the counter is zero. A late Done for a lost task therefore cannot make Wait
//     succeed. Before version 12, an Add to a zero counter clears the mark.
//   - The counter cannot become negative, so an extra call to Done is rejected and has no effect. If
//     the group is marked as "cut short", the extra call is ignored instead.
//   - A session can have unfinished tasks in up to 10,000 groups. This limit bounds the cost of ending
//     a session.
//
// E5. Onces.
//
//   - The function is started at least once, and exactly one result is stored. Only the call that
//     holds the Once can store the result.
//   - If a caller loses its hold while running the function, it retries like any other caller. It then
//     either receives another caller's result or runs the function again.
//   - A single atomic step stores the result, ends the hold and delivers the result to all waiters.
//     [Onces] keeps one copy of the result, rather than one per caller.
//   - Clients store only success, so after a panic or an error the next caller runs the function again.
//     A result can nevertheless record a panic, because Go clients up to release 0.5.0 store one.
//   - The caller that runs the function can specify how long to keep the result after the function
//     completes. Once the result expires, the next caller runs the function again.
//   - A client caches the result, and does not contact the cluster again until the result expires.
package latch
