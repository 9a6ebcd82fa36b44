// Package session stores the sessions of the cluster: their leases, the numbers of their calls,
// their holds, and the results that the cluster keeps for them. It also has one index of everything
// that falls due on the cluster clock. The state machine in package machine decides what happens to
// sessions; this package only keeps the records and does not know what a hold is for.
//
// A session numbers its calls with seqs: 1, 2, 3 and so on. A call moves through these states:
//
//	new ──► waits ──► holds ──────────────► over
//	 │        │                              ▲
//	 └────────┴────► result is stored ───────┘
//
// A session has two records: its [Lease] never changes, and its [State] changes with every call.
// A key session stands for one lock of a Redis client. Its lease has a [Key] and may be replaced, it has
// exactly one call, and it leaves nothing behind when it ends.
//
// The package keeps these invariants:
//
//   - Each seq up to State.LastSeq is in exactly one state: it waits, holds, has a stored result,
//     or is over.
//   - State.OpenCalls is the number of calls that are not over. It is at most MaxOpenCalls, but
//     calls that release something may go to twice as many, because they are never refused for
//     load.
//   - An ended session keeps its results for GracePeriod, and longer while one of its holds is in
//     its lock-delay. A session that its client closed leaves nothing behind, unless it has a
//     minimum hold that is not over.
//   - There is one timer for each session, and at most one for each call. The timer of a lease may
//     be early, because most renewals do not move it. All other timers are exact.
//   - A recall belongs to a hold of a live session with a stream, and ends with that hold or when
//     its lock-delay or minimum time begins.
//   - Only live sessions without a stream have requests. Each call that waits or holds has one, and
//     so has each of the last calls that ended (rule B6).
//
// # Rules
//
// B1. A session has at most one stream. The first frame of a stream is an Attach, which is one
// command in the log. It opens a session, moves a session to the new stream, or opens a session in
// place of another one (rule A5). To move a session, the client proves that it owns the session by
// a secret, which it keeps in memory only, and names a higher epoch than before. The Attach lists
// all seqs that the client still wants: its outstanding calls and its holds. The machine releases
// all other calls, answers the listed ones, and names the last seq that it knows, so that the
// client sends the later ones again. It refuses frames with an older epoch. An Attach does not
// renew the lease. Opening a session is never deduplicated: if the client does not get the answer,
// the session expires.
//
// A client instance belongs to one session and not to one process. Before a stream has a session,
// it is known by its instance and epoch only, so two sessions that open at the same time must
// differ in it.
//
// B2. The calls of a session have consecutive seqs and enter the log in this order. If a frame
// skips a seq, the machine cuts the stream. A seq that it knows is a retry, which gets the same
// answer as the first try: if the call waits, the retry joins it; if the call holds, it is granted
// once more; if it has a stored result, the retry gets this result; otherwise the answer is Over. A
// client that no longer wants a call sends a no-op with the call's seq.
//
// B3. The machine stores the result of a call that changed something and left no hold, until the
// client acknowledges it. Snapshots contain stored results. A grant is answered from its hold.
// Refusals and reads are not stored, so Over means for an unacknowledged call that it had no effect
// and may be made again. A session can have MaxOpenCalls open calls and MaxDataBytes of results and
// unacknowledged elements, because an Attach has all of them sent again. After that, calls are
// answered with Full. This also happens to a receive that waits already; it takes nothing from the
// channel. The results of an ended session stay for GracePeriod, for the session that replaces it.
// The result of a once stays in the once, where a repeated call finds it. If it expires, it is also stored for the
// calls that have waited to run the function, while their sessions have room: a repeated call would run it again.
//
// B4. Cancelling a wait and releasing a hold are the same op, which names the seq of the call to
// end. If the call waits, it leaves its queues; if it holds, the hold is released; a stored result
// stays until it is acknowledged, so that a received element is never lost. If the ended call got
// anything, the client is told so before the op is answered. Another op releases some of a
// semaphore's permits.
//
// B5. Events reach a session in the order of the log, so a recall never overtakes its grant. What
// happens to an object is a change: a hold begins, ends in whole or in part, or begins its
// lock-delay; a leader proclaims a value; a limit is set; an entry of a map is stored or deleted; a
// channel is closed; a wait group is cut short; a stored object is deleted. Waits are not changes,
// nor are elements and counts. Changes have consecutive numbers, the revisions, which are the same
// on all nodes. So a watch can resume at any node. If the node no longer has the next change, the
// watch is told that it skipped some, and gets the present state. Whatever describes or lists
// objects names the revision of the last change before it.
//
// B6. A session without a stream serves clients that make single calls. Each call carries the
// session's secret and a request id that is unique in the session. The first call with an id is
// executed. Later calls with the same id are retries: they wait for the same result, or get it if
// it exists, even if it is a refusal. An End names the id of the call that it ends: a wait is
// answered with Over, and a hold is released. An End with an unknown id may have overtaken its
// call, so it uses up the id, and the call is answered with Over. So nothing happens twice,
// whatever the order of arrival. The session remembers all calls that wait or hold and the last
// MaxEndedRequests that ended, or fewer if their data exceeds MaxDataBytes. An id that it has
// forgotten counts as new, so a client must stop retrying before that. When the session ends, all
// its request ids end with it.
package session
