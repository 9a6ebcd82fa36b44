// Package limiter is a part of coordd's state machine. Applications import coordd.dev/client.
//
// A limiter is a token bucket on the cluster clock. It holds up to its burst of tokens, is full at
// first, and refills at its rate. A [Table] is the state of all limiters. Package machine calls it as
// it calls the Table of package lock, and also tells it the time with SetClock.
//
// Unlike other arms, an arm of a limiter becomes ready because time passes. So the machine asks
// ReadyAt about the first waiter and DueAt about the limiter, and comes back at the earlier time.
//
// The package does not see the queues or the sessions.
//
// # Invariants
//
//   - A bucket never has more tokens than its burst. It has fewer than 0 if it is in debt.
//   - The reservations of a limiter fall due in the order of their tickets.
//   - All nodes compute the same tokens, whatever their processor: each floating-point operation is
//     rounded by itself.
//
// # Rules
//
// E10. Limiters.
//
//   - The first request that names a rate and a burst stores them. Later requests must name the same
//     values, the rate to within a millionth, or none. After Set they may name any, and the stored ones
//     count.
//   - A waiter takes its tokens when it is the first in its queue and the bucket has them. So in any
//     time t on the cluster clock, waiters get at most burst + rate × t tokens. The time at which the
//     bucket has them is rounded to a nanosecond.
//   - A request for more tokens than the burst is refused, also if it waits already when the burst is
//     lowered. The infinite rate allows every request, and keeps the bucket full.
//   - A reservation has a ticket like a waiter, but a fixed time: when the bucket will have served all
//     waiters and reservations before it. It takes its tokens then, even if that leaves a debt. Until
//     then it can be cancelled, and waiters with later tickets wait. It does not end with its session.
//   - Since its time is fixed, a reservation goes before an earlier waiter that is not served by then. That
//     happens if an entry comes late, after Adjust, or if a cancelled call has left tokens unused.
//   - When the rate changes, all reservations take their tokens at once, so that a time that was
//     computed from the old rate does not hold up the queue.
//   - Adjust takes or returns tokens at once, even if calls wait.
//   - A limiter vanishes when it has been full and unused for a minute, unless it was Set. So a
//     program can have one for each of its users.
package limiter
