// Package channel is a part of coordd's state machine. Applications import coordd.dev/client.
//
// A channel works as in Go, but between processes: senders wait while it is full, receivers wait
// while it is empty, and with capacity 0 each waits for the other. A receiver may also ask to
// acknowledge its element. Then it holds the element until it acknowledges it, or gives it back for
// somebody else to receive.
//
// The package stores the elements and decides whether an arm can proceed now. A [Table] is the state
// of all channels. Package machine calls it as it calls the Table of package lock: Admit checks a
// request, Ready tells whether it can proceed if no waiter is ahead of it on its side, and Commit
// sends or receives. Whatever happens to a channel may let the first sender or the first receiver
// proceed; the machine tries both. It also refuses the waiters that do not fit a channel that was
// created after they came (Misfit).
//
// The package does not see the queues or the sessions. The machine tells it the time with SetClock, and
// calls EndDelay at the time that DueAt returns.
//
// # Invariants
//
//   - Each element is in one place: buffered, delayed, held by one call, or aside. It counts towards
//     the capacity and towards MaxBytes until it is received for good.
//   - Buffered elements are received in the order of their priority, the highest first, and within
//     a priority in the order of their send numbers.
//   - A channel of capacity 0 has no elements. A sender and a receiver proceed together, and the
//     element goes from one to the other.
//   - A closed channel stays closed.
//
// # Rules
//
// E7. Channels.
//
//   - The first request that names a capacity, 0 to 65,536, creates the channel with this capacity
//     and its codec. Later requests must name the same values or none. A request that names no
//     capacity waits until there is a channel. It is refused then if it does not fit.
//   - The elements of a channel have at most 64 MiB together. A sender
//     waits while its element would exceed this.
//   - A send that has returned took effect once: the element is in the buffer or with a receiver.
//   - A receive without acknowledgement removes the element at once. The session stores the element
//     as the result of the call, so that a retry gets the same one.
//   - A receive with acknowledgement is a hold with a fencing token. It needs a capacity of 1 or
//     more. The element keeps its place in the capacity, and returns if the hold ends without an
//     acknowledgement.
//   - The first time that an element returns, it gets its old place in the order. Later it goes
//     behind all that is buffered, whatever its priority, so that an element that nobody can
//     process does not block the others. Each delivery tells the number of the attempt.
//   - Resize changes a capacity of 1 or more to another one. From then on requests may name any
//     capacity but 0, so that the old and the new version of a program can use the channel side by
//     side. If there are more elements than the new capacity, they stay, and senders wait until
//     there is space.
//   - After a channel was closed, each send is refused. A receive is refused only when no element
//     is left, neither buffered, delayed nor unacknowledged. These refusals change nothing, so no
//     result is stored for them.
//   - An open channel without elements vanishes when nobody waits for it, unless it was resized, has
//     a retry policy, or was named by one. All others stay until they are deleted.
//
// E11. Delays, retries and dead letters.
//
//   - A send may have a delay, which begins when the element enters the channel. When the delay is over,
//     the element goes behind the buffered elements of its priority. It needs a capacity of 1 or more.
//   - Each hold that ends without an acknowledgement is a failed attempt, also if its session ends.
//     A hold that the client declares unused does not count, and its element gets its old place. Before
//     version 9 of the machine, that takes a retry policy.
//   - If the retry policy of the channel has a backoff, the element is delayed after a failed attempt.
//     The delay doubles with each attempt, up to the policy's maximum.
//   - After its last attempt, or a permanent failure, the element moves to the dead-letter channel in the
//     same entry, with its priority, the name of its channel, its attempts and the reason. There its
//     attempts begin anew.
//   - If the dead-letter channel is full or closed, or has another codec, the element waits aside in its
//     own channel, and moves in the entry that makes this possible. Waiting senders go first. A
//     dead-letter channel may count as full once fewer than MaxElement of its MaxBytes are free.
//   - A dead-letter channel that does not exist is created with the highest capacity. Requests may name
//     any capacity for it, as after Resize.
//   - Redrive returns the dead letters of a channel to it as new elements. Those that wait aside need no
//     room, so Redrive also helps if both channels are full.
package channel
