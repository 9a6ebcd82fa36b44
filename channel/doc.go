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
// it can proceed once it is first in its queue, and Commit to perform it.
//
// After any change to a channel, the state machine checks whether the first waiting sender and the
// first waiting receiver can now proceed.
//
// Calls can also wait on a channel that does not exist yet. When the channel is created, the state
// machine uses Misfit to find and reject the waiting calls that conflict with the channel's settings.
//
// The package has no access to wait queues or sessions. The state machine supplies the time through
// SetClock, and calls EndDelay at the time returned by DueAt.
//
// # Invariants
//
//   - Each element is in exactly one state: buffered, delayed, held by one call, or set aside as a
//     dead letter. It counts against the capacity and the size limit until it leaves the channel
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
//   - A channel is created by the first request that specifies a capacity: 0 to 1,048,576, or to
//     65,536 before state machine version 12. That request sets the channel's capacity and codec, and
//     later requests must specify the same values or omit them. If a request omits the capacity, it
//     waits until the channel exists, and is then validated against the channel's settings.
//   - A channel also has a size limit of 64 MiB. From version 12, the leader raises it to a [Share] of
//     what the nodes can store; see [Table.SizeLimit]. A sender blocks until its element fits. If the
//     limit falls, the channel keeps its elements.
//   - From version 12, work on many elements is split into steps; see steps.go. This applies to moving
//     set-aside dead letters, and to returning them to the buffer. Deleting a channel with more than
//     65,536 elements or 64 MiB frees its name immediately, and its space and quota in steps.
//   - When a send completes, it has taken effect exactly once: the element has been either added to
//     the buffer or delivered to a receiver.
//   - If a receiver does not use acknowledgements, the element is removed from the channel
//     immediately. The session stores the element as the call's result, so a retry returns the same
//     element.
//   - If a receiver uses acknowledgements, it gets a hold on the element, along with a fencing token.
//     A held element still counts against the channel's capacity, which must be at least 1. If the
//     hold ends before the receiver acknowledges the element, the element returns to the channel.
//   - The first time an element is returned, it regains its original position. If it is returned
//     again, it goes to the back of the buffer regardless of priority. This keeps a failing element
//     from blocking the others. Each delivery includes the attempt number.
//   - Resize changes a nonzero capacity to another nonzero capacity. Requests may then specify any
//     nonzero capacity, so that old and new versions of a program can share the channel. Elements
//     beyond the new capacity are kept, and senders block until there is space.
//   - A closed channel rejects all sends. Receivers can continue until the channel is completely
//     drained, including its delayed and unacknowledged elements. After that, the channel rejects
//     receive calls too. Because a rejected call has no effect, its result is not stored for retries.
//   - An open channel is removed automatically once it has no elements and no waiters. This does not
//     apply to resized channels, channels with a retry policy, or dead-letter channels. Like closed
//     channels, they are kept until they are explicitly deleted.
//
// E11. Delays, retries and dead letters.
//
//   - A send can specify a delay, which starts when the element enters the channel. When the delay
//     ends, the element is placed behind the buffered elements of the same priority. Delays require a
//     capacity of at least 1.
//   - If a hold ends without an acknowledgement, the delivery counts as a failed attempt. This
//     includes holds that end with their session. However, a client can report that its program never
//     used the element. In that case, no attempt is counted and the element regains its original
//     position. Before state machine version 9, this exception applies only to channels with a retry
//     policy.
//   - An attempt is not counted either if the receiver reports that the job ran into a limit of the
//     cluster, unless the failure is permanent. The element is delayed by the backoff, or goes to the
//     back of the buffer. Version 11 has no such field, and searches the reason for the error of a
//     full cluster. Earlier versions count the attempt.
//   - If the channel's retry policy has a backoff, an element is delayed after each failed attempt.
//     The delay doubles every time, up to the policy's maximum.
//   - If an element fails permanently or runs out of attempts, it moves to the dead-letter channel in
//     the same log entry. It keeps its priority, and is annotated with its original channel, its
//     attempt count and the failure reason. In the dead-letter channel, the attempt counter starts
//     over.
//   - If the dead-letter channel is full, is closed or uses a different codec, the failed element is
//     set aside in its original channel and moves in the first log entry that allows it. When space
//     becomes available, senders that are blocked on the dead-letter channel take precedence over such
//     elements. A dead-letter channel might be treated as full once it has fewer than MaxElement bytes
//     free.
//   - If the dead-letter channel does not exist, it is created with the default capacity. Like a
//     resized channel, it accepts requests that specify any nonzero capacity.
//   - Redrive moves dead letters back to their original channel as new elements. A dead letter that
//     was only set aside can be requeued even if the original channel is full, because it already
//     occupies space there.
//
// E15. Failing jobs, from version 12.
//
//   - An element is fresh until an attempt fails, even one that does not count. A worker that is
//     backing off receives with [core.Arm.Fresh]. Such a receive gets the first fresh element, and is
//     queued behind all other receivers. It gets nothing if the policy allows only one attempt. An
//     element that failed before the upgrade passes as fresh until its next delivery.
//   - If an element fails after such a receive, it moves behind the others of its priority.
//   - A delivery is not counted as an attempt if its session had not been renewed for half of its
//     TTL, and is then lost without another renewal. Clients renew every third of the TTL. When the
//     first session of a dead host expires, its other sessions with that TTL are therefore past that
//     point, and the failure costs a job at most one attempt. A job that crashes its workers still runs
//     out of attempts, because they are healthy when they receive it.
//   - Each channel records its latest failure, and when a receiver last finished an element.
//   - If the leader finds no room for a failure's reason, the dead letter does not store it. The channel
//     still records at least its beginning.
//   - An element keeps its ID until it leaves its channel or becomes a dead letter, and an operator can
//     remove it by that ID. A running element is removed when its attempt ends.
//   - Dead letters that have failed in their dead-letter channel are listed and redriven first.
//
// E16. Prefetching, from version 12.
//
//   - A prefetch ([core.Arm.Prefetch]) is a nonblocking receive of a batch: the next elements of the buffer, under
//     one hold. Each element has its own fencing token and attempt number. The batch ends at the requested count,
//     or with the element that takes it to core.MaxPrefetchBytes.
//   - The receiver acknowledges, fails or requeues the elements by index, with the same effects as for a single
//     delivery. The hold ends with its last element.
//   - If the hold ends earlier, its elements regain their positions and no attempt is counted, because the cluster
//     cannot tell which of them have started. Unless the hold was unused, they count as lost.
//   - A batch ends before a dead letter, and before an element whose last delivery was lost. An element that
//     crashes its receivers therefore gets only one uncounted attempt. Nothing is prefetched if the policy allows
//     only one attempt.
//   - A delivery reports the backlog: the number of buffered elements, or 0 if a prefetch would probably fail.
//
// E17. Crashes, from version 12.
//
//   - A receiver crashes if it loses its session, and its last renewal was less than half a TTL after the delivery.
//     That fails every element that it was running, although only one may be at fault.
//   - After a crash, an element is a suspect if its previous delivery was lost too, or if it has only one attempt
//     left. It remains a suspect until its next attempt ends.
//   - While a suspect is running, receivers skip the other suspects, but for at most the TTL of its session. By then,
//     the session has either survived the element or is unresponsive (rule E15).
package channel
