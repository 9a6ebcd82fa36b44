// Package clientsession implements the client side of the session protocol. It tracks outstanding
// calls, and decides what to send, when to renew the lease, and when holds are lost. Applications use
// package client, whose goroutines move messages between a [Session] and the network. In this package,
// "the user" means the code that calls a Session.
//
// The package is pure: it uses no clock, goroutines, locks, I/O or randomness. Package client calls it
// under a single mutex, and tests can drive it through any sequence of messages and failures.
//
//	user        Start, End, Close   ──►┌─────────┐──►  TakeEvents           call outcomes
//	timer       Advance, Renew      ──►│ Session │──►  NextDue              when to call again
//	responses   Attached, Receive   ──►└─────────┘──►  Connect, NextFrame   what to send
//
// Call bodies are opaque to this package, which passes them through unchanged.
//
// # The life of a lock
//
//  1. Start queues the call. NextFrame assigns it a sequence number (seq) and returns it as an [Op].
//  2. Receive processes the response, and TakeEvents returns Granted. The call is now a hold.
//  3. End queues the release. When the server responds, the call finishes with the Ended event.
//
// A call that does not acquire a hold finishes with Done or Refused instead. Every call gets exactly
// one final event.
//
// # Lost streams and lost sessions
//
// When a stream breaks, Connect resumes the session on a new one. The server reports the last seq that
// it applied, and the client resends all later ops.
//
// A session is lost when its deadline passes or the server reports that it has ended. If the session
// was revoked, it is also considered lost as soon as its last hold is released.
//
// When a session is lost, so are all its holds, and the next Attach opens a replacement session. Any
// in-flight call that changes state or releases a hold is now "in doubt": the client does not know
// whether it took effect. The server reports the outcomes of these calls in its response to the
// Attach.
//
// # Invariants
//
//  1. Ops are numbered consecutively in send order, and a number identifies the same op for the life
//     of the session. If a call is abandoned before it is resent, a no-op is sent in its place.
//     Unlogged reads are outside this sequence (rule B11).
//  2. currentSession.bySeq contains exactly the outstanding calls and the holds. An Attach lists
//     them, and the server ends all other calls. A hold remains listed while its End is outstanding,
//     so that the user is still notified of a revocation.
//  3. A call is in at most one of three lists: queue, retries or deferred. A finished call is in none
//     of them.
//  4. The deadline never moves backwards. Once it has passed, no late message can revive the session.
//  5. Calls are in doubt only while no session is open, and they all belong to the session that the
//     next Attach will replace. If the response to that Attach is lost, the following Attach replaces
//     the same session. Any session opened by the first attempt simply expires.
//  6. Messages from older streams are ignored.
//  7. The server keeps the result of a change until the client acknowledges it. Acknowledgements are
//     piggybacked on frames that need a log entry, or sent once 1,024 results or 128 KiB of
//     data have accumulated. An Attach implicitly acknowledges every result that it does not list.
//  8. Some calls end a hold as a side effect. After a reconnect, the server may report the end of the
//     hold before the call's result. The hold is therefore kept until no such call is outstanding.
//  9. Output depends only on input, and never on map iteration order.
//
// Calling Close or a Start method after Close panics. No message from a server can cause a panic.
//
// # Rules
//
// A4. The client abandons a session before the cluster can expire it. To compute its deadline, the
// client takes the start time of the last successful Renew call, adds the TTL, and subtracts a safety
// margin. Until the first renewal, it uses the start time of the Attach that opened the session.
//
// The margin is TTL/10, with a minimum of 50 ms. This is enough for clock rates that differ by up to
// 5%. If the clocks drift faster, only fencing tokens protect the data.
//
// The client measures elapsed time with both the wall clock and the monotonic clock, and uses the
// larger value. This accounts for time during which the system was suspended. If the wall clock jumps
// forward, holds might be lost early, which is safe.
//
// At the deadline, the client treats all holds as lost without contacting a server. Methods such as
// Hold.Err read the clock instead of relying on a timer, because when a paused process resumes, its
// goroutines can run before overdue timers fire.
//
// A5. Once the client has declared a session lost, it never resumes that session, because the program
// has already abandoned the session's holds and will never release them. The client opens a
// replacement session instead, and the cluster ends the old one immediately. If the old session belongs
// to another principal, the cluster refuses, and the client lets that session expire.
//
// As soon as the old session ends, other clients can acquire its locks. If any holds were lost, the
// client therefore gives the program time to stop its work before replacing the session. The delay is
// Config.EndEarly + min(margin, 1 s).
//
// Some work, such as a wait group's tasks, needs time to stop even though no hold protects it. If
// Config.EndEarly is set and no calls are active, the client therefore lets the old lease expire
// before opening a new session. The client stops waiting as soon as the program makes a new call.
//
// A session's TTL never changes.
//
// A10. Some work cannot be told that its hold is lost, so the client ends the process if that work still
// runs at its deadline. The deadline is the start of the last successful renewal, plus the TTL and 98% of
// the lock delay, minus an exit margin. That margin is TTL/50, raised to 100 ms but never above TTL/20.
// The process therefore ends before the next grant if clock rates differ by less than 2%.
//
// After a late notice, such as a suspension, the work still gets TTL/10 minus the exit margin. The same
// applies, without the lock delay, if the cluster reports that the hold is gone while the lease is valid.
//
// A Recalled hold has no deadline until it receives Lost. The cluster keeps such a hold until it is
// released or the lease expires, and continues to renew the lease for up to one TTL (rule A9).
//
// While such work runs, the client does not replace the lost session before its lease expires, because
// that would free the hold early (rule A5).
//
// B7. Unlock methods without a context parameter do not wait for the cluster to respond. The cluster
// still releases the lock before it applies any later call from the same session, and waiting
// processes acquire the lock in queue order. However, a TryLock in another process might fail for a
// short time after Unlock returns. If the lock is delegated, this window is about 20 ms (F10).
//
// Hold.Unlock blocks until the cluster has released the hold. If the session is lost in the meantime,
// Hold.Unlock reports an unknown outcome, because other clients might still see the hold.
// Close sends all pending release requests before it ends the session.
//
// B8. Calls survive the loss of their session. If a state-changing call completed in the lost session
// and its result was stored, the user receives that result. If the outcome cannot be determined, the
// user receives Unknown.
//
// In the new session, the client resends waiting calls, reads, and changes that definitely did not
// take effect, all in their original order. A waiting call starts again at the back of its queue,
// because its position was lost with the session. If a call was waiting on a condition variable, it
// now waits for the associated lock instead.
//
// B11. From state machine version 12, the client sends map reads as unlogged reads. Such a read has a seq of at least
// core.FirstUnloggedSeq, which only pairs it with its response. The state machine never sees that seq, so an Attach does
// not list it, and the client resends the read on the next stream.
//
// The leader executes the read once it has confirmed its leadership and applied the stream's earlier ops. The read
// therefore also shows whether an abandoned change took effect. If the map has an idle timeout, the leader proposes the
// read instead, so that every node restarts the timer.
//
// F4. A program can unlock and relock a delegated hold without contacting the cluster. The hold's
// state is a [Usage], stored in a single atomic word. If the state were split across two words, Unlock
// could race with another client's request and leave the hold idle instead of releasing it.
//
// F5. To relock an idle hold, the client first marks it as in use. It then checks that the hold has
// not ended, and finally that the session's deadline has not passed. If the deadline has passed, the
// client undoes the first step and requests the lock from the cluster.
//
// The client must mark the hold as in use before it performs these checks. If the checks came first, a
// process could pass them, pause until its lease expired, and then enter the critical section while
// another client holds the lock. Unlock also checks the deadline, so that it can report a lost hold.
//
// F6. Once the program unlocks a delegated hold, the hold is idle, and calling Unlock again panics. No
// work depends on an idle hold. If such a hold is lost, the client therefore neither notifies the
// program nor waits before replacing the session (rule A5).
//
// F7. The client releases a hold after it has been idle for 10 to 20 ms. Keeping the hold longer is
// risky: if the process dies, other clients have to wait for the lease to expire. A handle requests
// delegation only if the program relocks it within 10 ms of an Unlock.
//
// If another client requests an idle lock, the handle disables delegation for its next 2 calls. This
// gives the other client a chance to retry a failed Try (F10). If another client requests the lock
// before the program has reused the hold, the number of calls without delegation doubles, up to 64.
// The number resets once the program reuses a delegated hold.
//
// F8. When another client requests the lock, the handle's goroutines may keep passing the lock among
// themselves for 1 ms. This greatly increases the throughput of a contended lock, because every
// handover to another client requires a Raft commit.
//
// F9. In two cases, the client releases a delegated hold voluntarily, so that the cluster does not
// have to withdraw the delegation:
//
//   - LockContext and TryLockContext release the handle's idle hold in the same frame that carries
//     their new request.
//   - After a Signal or Broadcast, the next Unlock releases the hold.
//
// F10. An idle hold still occupies the lock, so a Try call from another client fails. If the response
// indicates that the lock is delegated, that client retries once after 5 ms.
//
// F11. All of a session's delegations are withdrawn when the program calls Shutdown or Close, or when
// the session is revoked.
//
// F12. Delegation requires state machine version 5. With earlier versions, the server grants locks
// without delegating them.
package clientsession
