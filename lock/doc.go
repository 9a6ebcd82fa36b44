// Package lock is a part of coordd's state machine. Applications import coordd.dev/client.
//
// The package has the rules of locks, semaphores and conditions, and a [Table] has the state of all
// of them: who holds what, and the limits of the semaphores. Package machine calls a Table for each
// request:
//
//	Admit    Is the request valid? If not, the machine refuses it.
//	Ready    Can it be granted now? If not, it waits in a queue.
//	Commit   Grant it: the call is now a holder.
//	Release  End the hold, or return some of its permits. The next waiter may be ready now.
//
// The machine calls Ready only for a request that has no waiter ahead of it. This is why a waiting
// writer blocks later readers, and why a small request for permits does not overtake a large one.
//
// The package does not see the queues, the sessions or the time.
//
// # Invariants
//
//   - A lock has one exclusive holder or any number of shared ones. A holder is one call of a
//     session, so two calls of the same session exclude each other too.
//   - The permits held of a semaphore are within its limit. Only after the limit was lowered may
//     there be more, and then no permit is granted until enough have returned.
//   - A Table knows a lock only while somebody holds it, and a semaphore until it is deleted. A
//     condition has no state except its queue, so a Table never knows one.
//
// # Rules
//
// E1. Locks.
//
//   - Mutexes and read-write mutexes are the same kind of object. A Mutex only takes exclusive
//     holds.
//   - A waiting writer blocks the readers behind it. Readers at the head of the queue are granted
//     together. A read lock cannot be upgraded.
//   - A handle of the client releases only what its own Lock or TryLock acquired, and never lets
//     two goroutines in. After it has lost a hold, its next Lock waits until the goroutine that
//     lost the hold has called Unlock. So a late Unlock never releases a hold of another goroutine.
//     Two handles of one name do not know each other.
//   - A hold may have a lock-delay. If its session expires or its client replaces the session, the
//     hold stays for that time, and nobody else gets the lock, not even the new session. Unlock, a
//     cancelled call, closing the client and an immediate revocation release the lock without the
//     delay.
//   - A hold may have a minimum time. If it is released or its session ends before it is that old, it
//     stays until then, as in a lock-delay. An immediate revocation releases it at once, and so does a
//     client whose program never saw the grant. It cannot be delegated or used with a condition.
//
// E2. Semaphores.
//
//   - A request may ask for several permits. Requests are granted strictly in the order of the
//     queue.
//   - The first valid request stores the limit, even if its call is refused because of another
//     object. Later requests must name the same limit or none.
//   - Resize changes the limit. From then on requests may name any limit, and the changed one
//     counts. Waiting calls that ask for more permits than the new limit are refused.
//   - A request for more permits than the limit is refused at once.
//   - Each permit of a hold has a number, its slot, which no other hold has. A grant takes the lowest
//     free slots. These are below the limit, also after it was lowered; older holds keep theirs.
//   - A release of some permits names their slots, or frees the highest.
//   - A hold has at most 4,096 slots. An arm that would exceed this has none: such permits are weights,
//     such as bytes, and their numbers would break up into ever more ranges.
//
// E6. Conditions.
//
//   - A wait releases its lock and enters the queue of the condition in one step, so it misses no
//     signal. It ends with a new hold of the lock.
//   - A signal moves the first waiter of the condition to the end of the lock's queue. A broadcast
//     moves all of them, in their order.
//   - If a signalled waiter ends before it has the lock, the signal goes to the next waiter. This
//     happens if its call is cancelled, times out or would deadlock, or if its session ends.
//   - A call that waits for a condition waits for nothing else. It cannot be part of a select.
//   - If a session is lost, its waits return without a signal, but not before the client has locked
//     the lock again in its new session.
package lock
