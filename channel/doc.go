// Package channel implements channels for coordd's state machine. Applications should import
// coordd.dev/client instead.
//
// A channel behaves like a Go channel, but works across processes. Senders block while it is full, and
// receivers block while it is empty. If its capacity is 0, each side waits for the other. A receiver
// can also opt in to acknowledgements. It then holds the element until it either acknowledges the
// element or returns it for redelivery.
//
// A [Table] stores all channels and their elements. A single send or receive request is called an arm,
// as in a select statement. The state machine calls Admit to validate an arm, Ready to check whether
// it can proceed, and Commit to perform it.
//
// Any change to a channel might unblock its first sender or its first receiver, so the state machine
// checks both. Calls can also wait on a channel that does not exist yet. When the channel is created,
// the state machine uses Misfit to reject any of those calls that conflict with its settings.
//
// The package has no access to wait queues or sessions. The state machine supplies the time through
// SetClock, and calls EndDelay at the time returned by DueAt.
//
// # Invariants
//
//   - Each element is in exactly one state: buffered, delayed, held by one call, or set aside as a
//     dead letter. It counts against the capacity and MaxBytes until it leaves the channel
//     permanently.
//   - Buffered elements are delivered highest priority first. Elements with equal priority are ordered
//     by their send number, a sequence number that the channel assigns.
//   - A channel with capacity 0 stores no elements. A sender and a receiver proceed together, and the
//     element passes directly between them.
//   - A closed channel stays closed.
//
// # Rules
//
// E7. Channels.
//
//   - A channel is created by the first request that specifies a capacity (0 to 65,536). That request
//     sets the channel's capacity and codec, and later requests must specify the same values or omit
//     them. If a request omits the capacity, it waits until the channel exists, and is then validated
//     against the channel's settings.
//   - A channel stores up to 64 MiB of elements. A sender blocks until its element fits.
//   - A completed send has taken effect exactly once: the element is either in the buffer or with a
//     receiver.
//   - A receive without acknowledgement removes the element immediately. The session stores the
//     element as the call's result, so a retry returns the same element.
//   - A receive with acknowledgement creates a hold with a fencing token, and requires a capacity of
//     at least 1. The element still counts against the capacity, and returns to the channel if the
//     hold ends without an acknowledgement.
//   - The first time an element is returned, it regains its original position. If it is returned
//     again, it goes to the back of the buffer regardless of priority. This keeps a failing element
//     from blocking the others. Each delivery includes the attempt number.
//   - Resize changes a nonzero capacity to another nonzero capacity. Requests may then specify any
//     nonzero capacity, so that old and new versions of a program can share the channel. Elements
//     beyond the new capacity are kept, and senders block until there is space.
//   - A closed channel rejects all sends. Receivers can continue until the channel is completely
//     drained, including its delayed and unacknowledged elements. After that, receives are rejected
//     too. Rejections are not stored for retries, because a rejected call has no effect.
//   - A channel is removed automatically when it is open and empty and has no waiters. The exceptions
//     are resized channels, channels with a retry policy, and dead-letter channels. Like closed
//     channels, they are kept until they are explicitly deleted.
//
// E11. Delays, retries and dead letters.
//
//   - A send can specify a delay, which starts when the element enters the channel. When the delay
//     ends, the element is placed behind the buffered elements of the same priority. Delays require a
//     capacity of at least 1.
//   - If a receiver releases an element without acknowledging it, or loses its session, the delivery
//     counts as a failed attempt. However, a client can report that its program never used the
//     element. In that case, no attempt is counted and the element regains its original position.
//     Before state machine version 9, this exception applies only to channels with a retry policy.
//   - If the channel's retry policy has a backoff, an element is delayed after each failed attempt.
//     The delay doubles every time, up to the policy's maximum.
//   - If an element fails permanently or runs out of attempts, it moves to the dead-letter channel in
//     the same log entry. It keeps its priority, and is annotated with its original channel, its
//     attempt count and the failure reason. In the dead-letter channel, the attempt counter starts
//     over.
//   - If a dead-letter channel is full, is closed or uses a different codec, it cannot accept an
//     element. The element is then set aside in its original channel and moved as soon as possible.
//     When the dead-letter channel has space again, its blocked senders go first. A dead-letter
//     channel with fewer than MaxElement bytes free might be treated as full.
//   - If the dead-letter channel does not exist, it is created with the maximum capacity. As with a
//     resized channel, the capacity that a request specifies does not have to match.
//   - Redrive moves dead letters back to their original channel as new elements. If a dead letter was
//     set aside, it still occupies space in its original channel. Redrive can therefore requeue it
//     even if the channel is full.
package channel
