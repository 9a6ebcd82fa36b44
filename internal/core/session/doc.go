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
//   - Each call numbered up to State.LastSeq is in exactly one state: waiting, holding, result stored,
//     or over.
//   - State.OpenCalls counts the calls that are waiting, hold an object, or have a stored result. The
//     count is normally limited to MaxOpenCalls. The limit is twice as high for calls that release
//     something, because releases must still work under load.
//   - When a session ends, its results are kept for GracePeriod and until all its lock-delays have
//     elapsed. If a client closes its own session, it no longer needs the results. The session is then
//     removed immediately, unless one of its locks is still within its minimum hold time.
//   - Each session has one timer, and each call has at most one. A lease timer can fire early, because
//     most renewals do not reschedule it. All other timers are exact.
//   - A recall is a request for a client to release a hold. Only live sessions with a stream have
//     recalls. The recall is removed as soon as the client releases or loses the hold. A lock-delay or
//     minimum hold time does not postpone the removal.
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
// An Attach does not renew the lease. Requests to open a session are not deduplicated: if the response
// is lost, the session simply expires.
//
// Client instance IDs are per session, not per process. Until a stream is attached to a session, it is
// identified only by its instance ID and epoch. A process that opens several sessions concurrently
// must therefore use a different instance ID for each.
//
// B2. A session's calls have consecutive sequence numbers and enter the log in that order. If a frame
// skips a number, the state machine closes the stream. To drop a call that is already numbered, a
// client must therefore send a no-op in its place.
//
// A call that repeats a sequence number is a retry, and gets the same response as the original call.
// If the original call is still waiting, the retry waits too. If the original call has a hold or a
// stored result, the grant or result is sent again. Otherwise the response is Over.
//
// B3. If a call changes something without creating a hold, the state machine stores its result until
// the client acknowledges it. Stored results are included in snapshots. Grants need not be stored,
// because they can be reconstructed from their holds.
//
// Rejections and read results are not stored either. If the client resends such a call, the response
// is Over (no result is available). In contrast, the result of a change is kept until the client
// acknowledges it. So if an unacknowledged call returns Over, it had no effect and is safe to retry.
//
// An Attach resends all of a session's outstanding results, so their number and size are limited. A
// session can have up to MaxOpenCalls open calls, and up to MaxDataBytes of results and unacknowledged
// elements. Beyond these limits, calls fail with Full. Even a waiting receive call can fail this way.
// The element then stays in the channel.
//
// After a session ends, its results are kept for GracePeriod so that the replacement session can
// collect them.
//
// A Once stores its own result, so a client can simply retry after a missed response. If the result
// can expire, it is also copied to the session of each caller that was waiting to run the function.
// The copy keeps a late retry from running the function a second time. If a session has reached its
// data limit, it does not get a copy.
//
// B4. A single op, End, both cancels waiting calls and releases holds. It identifies the target call
// by sequence number. A different op is used to release only some of a hold's semaphore permits.
//
// A call can complete just before the End that was meant to cancel it. Its stored result is then kept
// until the client acknowledges it, so that a received element is never lost. If the call acquired a
// hold, the client receives the grant before the response to End.
//
// B5. A session receives events in log order, so a recall never arrives before its grant. Each of the
// following is recorded as a change to an object:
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
// any node. If that node has already discarded the next change, the watch is notified of the gap and
// receives the current state. Every description or listing of objects includes the revision of the
// most recent change.
//
// B6. Clients that make unary calls use a session without a stream. Each call carries the session's
// secret and a request ID that is unique within the session. Only the first call with a given ID is
// executed. Later calls with that ID are retries and get the same result, even if it is a rejection.
// If the original call is still waiting, the retry waits too.
//
// An End op identifies its target call by request ID. If the target is waiting, it is cancelled and
// returns Over. If the target has a hold, the hold is released. An End can also arrive before its
// target. In that case the session marks the ID as used, and the target returns Over when it arrives.
// Nothing is executed twice, regardless of arrival order.
//
// The session remembers the request ID of every call that is waiting or has a hold. It also remembers
// the last MaxEndedRequests finished calls. If their data exceeds MaxDataBytes, the oldest calls are
// dropped early. Clients must stop retrying a call before its ID is forgotten. After that, a retry is
// treated as a new call. All request IDs are discarded when the session ends.
package session
