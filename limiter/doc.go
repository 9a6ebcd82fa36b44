// Package limiter implements rate limiters for coordd's state machine. Applications should import
// coordd.dev/client instead.
//
// A limiter is a token bucket driven by the cluster clock. The bucket starts full and refills at the
// limiter's rate, up to its burst size. A [Table] stores all limiters. The state machine uses it the
// same way as the Table in package lock, and also supplies the time through SetClock.
//
// A request for tokens is called an arm. Unlike requests for other primitives, it can become ready
// simply because time passes, so the state machine needs a timer. The state machine calls ReadyAt for
// the first waiter and DueAt for the limiter, and sets the timer to the earlier of the two times.
//
// The package has no access to wait queues or sessions.
//
// # Invariants
//
//   - A bucket never contains more tokens than its burst. A negative token count means that the bucket
//     is in debt.
//   - A limiter's reservations become due in ticket order, which is the order in which they were made.
//   - All nodes compute the same token counts regardless of CPU architecture. The code explicitly
//     rounds after each floating-point operation, which prevents the compiler from fusing operations
//     on some CPUs.
//
// # Rules
//
// E10. Limiters.
//
//   - A limiter's rate and burst are set by the first request that specifies them. Later requests must
//     omit them or specify the same values. Rates are compared with a tolerance of one part per
//     million. Once Set has been called, the values in requests are ignored and the stored settings
//     apply.
//   - A waiter takes its tokens when it is first in the queue and the bucket has enough. Waiters
//     therefore get at most burst + rate × t tokens in any interval of length t, as measured by the
//     cluster clock. The time at which tokens become available is rounded to the nearest nanosecond.
//   - A request for more tokens than the burst is rejected. This includes requests that are already
//     waiting when the burst is lowered. An infinite rate allows every request and keeps the bucket
//     full.
//   - A reservation joins the queue like a waiter, but has a fixed due time. That time is computed on
//     the assumption that all earlier waiters and reservations are served first. When the reservation
//     is due, it takes its tokens even if the token count goes negative. Until then, it blocks later
//     waiters and can be cancelled. A reservation outlives its session.
//   - Because a reservation's due time is fixed, the reservation overtakes any earlier waiter that is
//     still queued at that time. A waiter can be delayed this long if a log entry is late, if Adjust
//     takes tokens, or if a cancelled call leaves tokens unused.
//   - When the rate changes, all reservations take their tokens immediately. Their due times were
//     computed from the old rate, so waiting for those times would block the queue.
//   - Adjust takes or refunds tokens immediately, even if calls are waiting.
//   - A limiter is removed after it has been full and unused for a minute, unless it was configured
//     with Set. This makes it practical to have one limiter per user.
package limiter
