// Package session stores the cluster's sessions, including their leases, sequence numbers, holds and
// stored results. It also maintains a single index of their deadlines on the cluster clock. The
// package only keeps records and does not interpret holds. Package machine makes all the decisions.
//
// Each call in a session has a sequence number, or seq, starting at 1. A call moves through these
// states:
//
//	new ──► waits ──► holds ──────────────► over
//	 │        │                              ▲
//	 └────────┴────► result is stored ───────┘
//
// A session consists of two records: an immutable [Lease], and a [State] that changes with every call.
//
// A key session represents a single lock that belongs to a Redis client. Its Lease contains a [Key],
// and is replaced when the client modifies or extends the key. A key session has exactly one call, and
// leaves no state behind when it ends.
//
// # Invariants
//
//   - Every call with a sequence number up to State.LastSeq is in exactly one state: it is waiting, it
//     holds an object, it has a stored result, or it is finished.
//   - State.OpenCalls counts the calls that are waiting, hold an object, or have a stored result. The
//     count never exceeds twice MaxOpenCalls (rule B3).
//   - After a session ends, its results are kept until both GracePeriod and all its lock-delays have
//     elapsed. However, if a client closes its own session, the session is removed immediately.
//     Removal is postponed if one of the session's locks is still within its minimum hold time.
//   - Each session has one timer, and each call has at most one. A session's timer can fire before the
//     lease expires, because renewing the lease does not usually reschedule the timer. All other
//     timers fire exactly when they are due.
//   - A recall is a request for a client to release a hold. Recalls are stored only for live sessions
//     that have a stream. A recall is removed as soon as the client releases or loses the hold, even
//     if a lock-delay or minimum hold time still applies.
//   - Request records are kept only for live sessions that have no stream. There is one record for
//     each call that is waiting, holds an object, or ended recently (rule B6).
//
// # Rules
//
// B1. A session has at most one stream. Every stream starts with an Attach, which is a single command
// in the log. An Attach opens a session, moves a session to the new stream, or replaces a session with
// a new one (rule A5). To move a session, the client must present a higher epoch than before, and
// prove ownership with a secret that it keeps only in memory.
//
// The Attach lists the sequence numbers of the client's outstanding calls and holds. The state machine
// responds to those calls and ends all others. It also reports the last sequence number that it has
// seen, so that the client can resend any later calls. From then on, the state machine rejects frames
// with an older epoch.
//
// An Attach does not renew the lease. Requests to open a session are not deduplicated. If the response
// to such a request is lost, the new session goes unused and eventually expires.
//
// A client instance ID belongs to one session, not to a process. Sessions that open concurrently must
// use different IDs. This is because a stream is identified only by its instance ID and epoch until it
// is attached to a session.
//
// B2. A session's calls have consecutive sequence numbers and enter the log in that order. If a frame
// skips a number, the state machine closes the stream. To drop a call that is already numbered, a
// client must therefore send a no-op in its place.
//
// A call that repeats a sequence number is a retry, and gets the same response as the original call.
// If the original call is still waiting, the retry waits too. If the original call has a hold or a
// stored result, the state machine resends its response. In all other cases, the response is Over (no
// result is available).
//
// B3. If a call changes state without creating a hold, the state machine stores the call's result
// until the client acknowledges it. Stored results are included in snapshots. If a call does create a
// hold, no result is stored, because the response can be reconstructed from the hold.
//
// The results of reads and rejected calls are not stored either, so resending such a call returns
// Over. A call that changed state does not return Over until the client has acknowledged its result.
// An unacknowledged call that returns Over therefore had no effect and is safe to retry.
//
// The number and size of a session's outstanding results are limited, because they are all resent
// after an Attach. Beyond these limits, calls fail with Full. This can also happen to a receiver that
// is already waiting, in which case the element stays in the channel.
//
// The limits leave room for a client to finish its work. Held elements and stored results have
// separate size limits, and no channel can use all the space for held elements. The limit on open
// calls is lowest for a call that waits. It is higher for one that acquires a hold immediately, higher
// still for one that only stores a result, and highest for a release.
//
// After a session ends, its results are kept for GracePeriod so that the replacement session can
// collect them.
//
// A Once stores its own result, so a client that misses the response can simply retry. If the result
// has expired by then, however, the retry could run the function a second time. To prevent this, any
// result that can expire is copied for each caller that was waiting to run the function. The copy is
// stored in the caller's session if there is room.
//
// B4. A single op, End, both cancels waiting calls and releases holds. It identifies the target call
// by sequence number. A different op is used to release only some of a hold's semaphore permits.
//
// A call can complete just before an End op arrives to cancel it. The call's result is then kept until
// the client acknowledges it, so that an element received from a channel is never lost. If the call
// obtained a hold or a result, the client is notified before it receives the response to End.
//
// B5. A session receives events in log order, so a client is never asked to release a hold before it
// learns that the hold was granted. Each of the following is recorded as a change to an object:
//
//   - a hold is granted, is fully or partly released, or enters its lock-delay
//   - a leader proclaims a value
//   - a limit is set
//   - a map entry is stored or deleted
//   - a channel is closed
//   - a wait group is cut short
//   - a stored object is deleted
//
// Changes are not recorded for waiting calls, channel elements or counter updates.
//
// Changes have consecutive revision numbers that are identical on all nodes, so a watch can resume on
// any node. If that node has already discarded changes that the watcher has not seen, it reports the
// gap and sends the current state. Every response that describes or lists objects includes the
// revision of the most recent change.
//
// B6. Clients that make unary calls use a session without a stream. Each call carries the session's
// secret and a request ID that is unique within the session. Only the first call with a given ID is
// executed. Later calls with that ID are retries and get the same result, even if it is a rejection.
// If the original call is still waiting, the retry waits too.
//
// The session stores a digest of each call's type, objects, modes, counts and data. A call with the same
// ID but another digest is rejected, and the original call is unaffected. Version 11 stores no digest,
// and compares a retry only with the objects that the original call is waiting for or holds.
//
// An End op identifies its target call by request ID. If the target is waiting, it is cancelled and
// returns Over. If the target has a hold, the hold is released. An End can also arrive before its
// target. In that case the session marks the ID as used, and the target returns Over when it arrives.
// Nothing is executed twice, regardless of arrival order.
//
// The session stores the request ID of every call that is waiting or has a hold. It also retains the
// results of the most recently finished calls, up to a limit (MaxEndedRequests). After discarding a
// result, it remembers the ID for at least one TTL, and rejects a retry (usedids.go). A later retry is
// treated as a new call, and before version 12 so is any retry of a discarded result. If a session has
// to remember too many IDs, its new calls are rejected. All request IDs are discarded when the session
// ends.
//
// B10. The data in stored results is bounded without rejecting any call. Results with equal data, such
// as those of all callers of one flight, share a single copy in memory and in snapshots. That copy is
// charged to the oldest session that has such a result.
//
// A client without a stream never acknowledges a result, so the cluster cannot know which ones it still
// needs. A session always keeps the data of its most recent call, which is all that a client needs if it
// makes one call at a time. The data of its other calls is called old. It is kept for clients that make
// concurrent calls, within two limits:
//
//   - A session's results contain at most MaxDataBytes.
//   - The total old data in all sessions has a budget, which the leader derives from the nodes'
//     capacity and replicates like a quota. When the budget is exceeded, data is dropped from the
//     session with the most old data.
//
// Data is dropped from the oldest result first. The request ID is kept, so a retry is not executed
// again. Instead, it returns Over with the value core.DataDropped.
//
// Before version 11, snapshots contain every copy and there is no budget. A session that exceeds
// MaxDataBytes then drops its oldest request IDs together with their data.
package session
