// Package lock implements locks, semaphores and condition variables for coordd's state machine.
// Applications should import coordd.dev/client instead.
//
// A [Table] tracks the current holders and each semaphore's limit. A request for one object is called
// an arm, and a granted request is called a hold. The state machine passes each arm to these methods:
//
//	Admit    Validates the request. Invalid requests are rejected.
//	Ready    Checks whether it can be granted now. Otherwise it waits in a queue.
//	Commit   Grants it, which makes the call a holder.
//	Release  Ends the hold or releases some of its permits, which may unblock the next waiter.
//
// The state machine grants a request only if no waiter is ahead of it. As a result, a waiting writer
// blocks later readers, and a small request for permits never overtakes a large one.
//
// The package has no access to wait queues, sessions or the clock.
//
// # Invariants
//
//   - A lock has either one exclusive holder or any number of shared holders. A holder is a single
//     call rather than a session, so two calls in the same session also exclude each other.
//   - The number of held permits never exceeds a semaphore's limit, unless the limit was lowered. In
//     that case, no permits are granted until enough have been released.
//   - A Table stores a lock only while it is held, and stores a semaphore until it is deleted. It
//     never stores condition variables, whose only state is their wait queue.
//
// # Rules
//
// E1. Locks.
//
//   - Mutexes and read-write mutexes are the same kind of object. A Mutex acquires only exclusive
//     holds.
//   - A waiting writer blocks the readers behind it. Readers at the head of the queue acquire the lock
//     together. A read lock cannot be upgraded.
//   - Only one goroutine at a time can lock a client handle, such as a Mutex value. A handle releases
//     only what its own Lock or TryLock acquired. If a goroutine loses the lock in the cluster, the
//     handle stays locked locally until that goroutine calls Unlock. This keeps a late Unlock from
//     releasing another goroutine's hold. Two handles with the same name share no local state.
//   - A hold can have a lock-delay. If the holder's session expires or is replaced, nobody can acquire
//     the lock until the delay has elapsed, not even the replacement session. If the hold or its session
//     is revoked, the delay starts when the client releases the hold. The delay does not apply if the
//     program unlocks a valid hold, cancels the call or closes the client. It is also skipped if the hold
//     is revoked with immediate effect.
//   - A caller can specify a minimum hold time. If the lock is released or lost sooner, it remains
//     unavailable until that time has elapsed. The minimum does not apply if the hold is revoked with
//     immediate effect, or if the client releases a hold that its program never saw. This option
//     cannot be combined with delegation or condition variables.
//
// E2. Semaphores.
//
//   - A request can ask for several permits. Requests are granted in strict queue order.
//   - The first valid request sets the semaphore's limit, and later requests must specify the same
//     limit or omit it. If the first request is part of a call that acquires several objects, the
//     limit is set even if another object causes the call to be rejected.
//   - Resize changes the limit. From then on, the limit specified in a request is ignored. Waiting
//     calls that need more permits than the new limit are rejected.
//   - A request for more permits than the limit is rejected immediately.
//   - Each held permit has a unique number, called its slot. A new hold gets the lowest free slots,
//     which are always below the current limit. If the limit is lowered, existing holds keep their
//     slots.
//   - A partial release frees the specified slots, or the highest ones if none are specified.
//   - A hold can have up to 4,096 slots. An arm that would exceed this total is still granted, but its
//     permits are left unnumbered to avoid fragmenting the slot ranges. Such requests typically use
//     permits only as a weight, such as a byte count.
//
// E6. Condition variables.
//
//   - Wait atomically releases the lock and joins the condition variable's queue, so it cannot miss a
//     signal. It returns with a new hold on the lock, which has the same lock-delay.
//   - A signal moves the first waiter to the back of the lock's queue. A broadcast moves all waiters,
//     preserving their order.
//   - A signalled waiter still has to reacquire the lock. If the waiter is cancelled, times out,
//     deadlocks or loses its session before it gets the lock, the signal passes to the next waiter.
//   - A Wait call on a condition variable cannot wait for anything else, so it cannot be part of a
//     select.
//   - If a session is lost, its waiters wake up without a signal. Each call to Wait returns only after
//     the client has reacquired the lock in its new session.
package lock
