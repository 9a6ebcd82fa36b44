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
// A key session represents a single lock that belongs to a Redis client. Its lease contains a [Key]
// and can be replaced. It has exactly one call, and leaves no state behind when it ends.
//
// # Invariants
//
//   - Each seq up to State.LastSeq is in exactly one state: waiting, holding, result stored, or over.
//   - State.OpenCalls counts the calls that are not over, and is limited to MaxOpenCalls. Calls that
//     release something are exempt from load shedding, so they may raise it to twice that limit.
//   - An ended session keeps its results for GracePeriod, or longer if one of its holds is still in
//     its lock-delay. A session closed by its client leaves no state behind, unless a hold has yet to
//     reach its minimum hold time.
//   - Each session has one timer, and each call has at most one. A lease timer may fire early, because
//     most renewals do not move it. All other timers are exact.
//   - A recall refers to a hold in a live session with a stream. The recall ends when the hold ends,
//     or when the cluster starts retaining the hold for a lock-delay or minimum hold time.
//   - Only live sessions without a stream have request records. There is one record for each waiting
//     or holding call, and one for each recently ended call (rule B6).
//
// # Rules
//
// B1. A session has at most one stream. Every stream starts with an Attach, which is a single command
// in the log. An Attach opens a session, moves a session to the new stream, or replaces a session with
// a new one (rule A5). To move a session, the client must present a higher epoch than before, and
// prove ownership with a secret that it keeps only in memory.
//
// The Attach lists the seqs that the client still wants: its outstanding calls and its holds. The
// state machine responds to those calls and ends all others. It also reports the last seq that it has
// seen, so that the client can resend later ones. From then on, it rejects frames with an older epoch.
//
// An Attach does not renew the lease. Requests to open a session are not deduplicated: if the response
// is lost, the session simply expires.
//
// A client instance ID belongs to a session, not to a process. Until a stream has a session, only its
// instance and epoch identify it, so sessions that open concurrently must use different instance IDs.
//
// B2. A session's calls have consecutive seqs and enter the log in that order. If a frame skips a seq,
// the state machine closes the stream. A client that no longer wants a call therefore sends a no-op
// with that call's seq.
//
// A repeated seq is a retry, and gets the same response as the original call. If the call is still
// waiting, the retry joins it. If the call has a hold or a stored result, the grant or result is sent
// again. Otherwise the response is Over.
//
// B3. If a call changes something without creating a hold, the state machine stores its result until
// the client acknowledges it. Stored results are included in snapshots. Grants are reconstructed from
// their holds. Rejections and reads are not stored, so if an unacknowledged call returns Over, it had
// no effect and is safe to retry.
//
// A session is limited to MaxOpenCalls open calls and to MaxDataBytes of results and unacknowledged
// elements, because an Attach causes all of them to be resent. Beyond these limits, calls fail with
// Full. This applies even to a receive that is already waiting, which then takes nothing from the
// channel. An ended session's results are kept for GracePeriod, so that its replacement can collect
// them.
//
// A once's result is stored in the once itself, where a retry can find it. If the result can expire, a
// copy is also stored for each call that waited to run the function, provided that its session has
// space. Otherwise a late retry would run the function again.
//
// B4. A single op both cancels waits and releases holds. It identifies the target call by seq. A
// waiting call leaves its queues, and a hold is released. A stored result is kept until it is
// acknowledged, so that a received element is never lost. If the target call obtained anything, the
// client is notified before it gets the response to the op. A separate op releases only some of a
// hold's semaphore permits.
//
// B5. A session receives events in log order, so a recall never arrives before its grant. Each of the
// following is recorded as a change to an object:
//
//   - a hold starts, ends fully or partly, or enters its lock-delay
//   - a leader proclaims a value
//   - a limit is set
//   - a map entry is stored or deleted
//   - a channel is closed
//   - a wait group is cut short
//   - a stored object is deleted
//
// Waits, channel elements and counter updates are not recorded as changes. Changes have consecutive
// revision numbers that are identical on all nodes, so a watch can resume on any node. If that node no
// longer has the next change, the watch is notified of the gap and receives the current state. Every
// description or listing of objects includes the revision of the most recent change.
//
// B6. A session without a stream serves clients that make unary calls. Each call carries the session's
// secret and a request ID that is unique within the session. The first call with a given ID is
// executed. Later calls with that ID are retries: they get the same result, even if it is a rejection,
// and wait for it if necessary.
//
// An End identifies its target call by request ID. A waiting call returns Over, and a hold is
// released. An End with an unknown ID may have overtaken its call, so it marks the ID as used, and the
// call returns Over when it arrives. Nothing is executed twice, regardless of arrival order.
//
// The session remembers all waiting and holding calls. It also remembers the last MaxEndedRequests
// calls that ended, or fewer if their data exceeds MaxDataBytes. A forgotten ID is treated as new, so
// a client must stop retrying before its ID is forgotten. All request IDs are discarded when the
// session ends.
package session
