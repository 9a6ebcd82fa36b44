// Package limiter implements rate limiters for coordd's state machine. Applications should import
// coordd.dev/client instead.
//
// A limiter is a token bucket driven by the cluster clock. The bucket starts full and refills at the
// limiter's rate, up to its burst size. A [Table] stores all limiters. The state machine uses it the
// same way as the Table in package lock, and also supplies the time through SetClock.
//
// A request for tokens is called an arm. Unlike requests for other primitives, it becomes ready simply
// because time passes. The state machine therefore calls ReadyAt for the first waiter and DueAt for
// the limiter, and sets a timer for the earlier of the two times.
//
// The package has no access to wait queues or sessions.
//
// # Invariants
//
//   - A bucket never contains more tokens than its burst. A negative token count means that the bucket
//     is in debt.
//   - A limiter's reservations become due in ticket order, which is the order in which they were made.
//   - All nodes compute the same token counts regardless of CPU architecture, because each
//     floating-point operation is rounded separately.
//
// # Rules
//
// E10. Limiters.
//
//   - The first request that specifies a rate and a burst stores those settings. Later requests must
//     omit them or specify the same values, with a tolerance of one part per million for the rate.
//     After Set, requests may specify any values, and the stored settings apply.
//   - A waiter takes its tokens when it is first in the queue and the bucket has enough. In any
//     interval t on the cluster clock, waiters therefore get at most burst + rate × t tokens. The time
//     at which tokens become available is rounded to the nearest nanosecond.
//   - A request for more tokens than the burst is rejected. This includes requests that are already
//     waiting when the burst is lowered. An infinite rate allows every request and keeps the bucket
//     full.
//   - A reservation gets a ticket like a waiter does, but it also has a fixed due time, chosen so that
//     all earlier waiters and reservations can be served first. It takes its tokens at that time, even
//     if this puts the bucket in debt. Until then it can be cancelled, and it blocks waiters with
//     later tickets. A reservation outlives its session.
//   - Because its due time is fixed, a reservation overtakes any earlier waiter that has not been
//     served by then. This can happen after a late log entry, after Adjust, or when a cancelled call
//     has left tokens unused.
//   - When the rate changes, all reservations take their tokens immediately, so that due times based
//     on the old rate do not hold up the queue.
//   - Adjust takes or refunds tokens immediately, even if calls are waiting.
//   - A limiter is removed after it has been full and unused for a minute, unless it was configured
//     with Set. This makes it practical to have one limiter per user.
package limiter
