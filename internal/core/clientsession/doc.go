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
// A session is lost when its deadline passes or the server reports that it has ended. A revoked
// session is also lost as soon as its last hold is released. The user then loses all holds, and the
// next Attach opens a replacement session. The response to that Attach resolves the in-doubt calls:
// changes that were sent but got no response, and holds that were being released.
//
// # Invariants
//
//  1. Seqs increase by one in send order, and a seq identifies the same op for the life of the
//     session. If an abandoned call's seq must be resent, a no-op is sent in its place.
//  2. currentSession.bySeq contains exactly the seqs that are outstanding or held. An Attach lists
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
//     piggybacked on frames that carry ops, or sent in their own frame once 1,024 have accumulated. An
//     Attach implicitly acknowledges every result that it does not list.
//  8. Some calls end a hold as a side effect. After a reconnect, the server may report the end of the
//     hold before the call's result. The hold is therefore kept until no such call is outstanding.
//  9. Output depends only on input, and never on map iteration order.
//
// Calling Close or a Start method after Close panics. No message from a server can cause a panic.
//
// # Rules
//
// A4. The client abandons a session before the cluster can expire it. The deadline is one TTL after
// the start of the last successful Renew call (or of the Attach that opened the session), minus a
// safety margin. The margin is TTL/10, and at least 50 ms. It tolerates clock rates that differ by up
// to 5%; beyond that, only fencing tokens protect the data.
//
// Elapsed time is measured with both the wall clock and the monotonic clock, and the larger value is
// used, so time spent in system suspend counts. Setting the wall clock forward may cause holds to be
// lost early, which is safe. At the deadline, the client treats all holds as lost without contacting a
// server. Methods such as Hold.Err read the clock directly, because after a process pause a goroutine
// may run before the runtime's timers fire.
//
// A5. A lost session is never resumed. Otherwise it could stay alive in the cluster with holds that
// would never be released. After losing holds, the client gives the work that they protected time to
// stop: it waits for the margin (capped at 1 s) plus Config.EndEarly. It then opens a replacement
// session, which immediately ends the lost session in the cluster.
//
// If Config.EndEarly is set and there are no calls at all, the client instead waits for the lost
// session's lease to expire. Work that no hold protects, such as a wait group's tasks, may also need
// time to stop. Starting a new call ends this wait. A session's TTL never changes.
//
// B7. Unlock methods that take no context return without waiting for the cluster, but the release
// takes effect before any later call in the same session. A process that is waiting for the lock
// acquires it in queue order. A process that only tries the lock may briefly still find it held, or
// for about 20 ms if the lock is delegated (F10).
//
// Hold.Unlock blocks until the cluster has applied the release. If the session is lost in the
// meantime, it blocks until the session is replaced, because other clients still see the hold until
// then. Close sends all pending releases before it ends the session.
//
// B8. Calls survive the loss of their session. If the lost session stored the result of a change, the
// user receives that result. Waits, reads, and changes that definitely did not take effect are resent
// in the new session, in their original order. A resent wait starts at the back of its queue, because
// queue positions end with the session. A wait on a condition variable becomes a wait for its lock. If
// the outcome of a change cannot be determined, the user receives Unknown.
//
// F4. A program can unlock and relock a delegated hold without contacting the cluster. The hold's
// state is a [Usage], stored in a single atomic word. With two words, Unlock could leave the hold idle
// just after another client had requested it.
//
// F5. To relock, the client updates the Usage, checks whether the hold has ended, and then reads the
// clocks. If the deadline has passed, it reverts the Usage and sends a request to the cluster. In any
// other order, a process that paused between the steps could enter the critical section alongside the
// next holder. Unlock also reads the clocks, because it must report a lost hold.
//
// F6. An idle hold does not count as locked, so a second Unlock panics. No work depends on an idle
// hold. Its loss is therefore not reported, and the client opens the next session without the delay in
// rule A5.
//
// F7. An idle hold is released after 10 to 20 ms, because if the process died, other clients would
// have to wait for the lease to expire. A handle requests delegation only if it is locked within 10 ms
// of its last Unlock.
//
// If another client requests an idle hold, the handle skips delegation for its next 2 calls, so that a
// Try succeeds on its second attempt (F10). That number doubles, up to 64, whenever another client
// requests the hold before the program has relocked it.
//
// F8. After another client requests a hold, goroutines that share the handle may keep passing the hold
// among themselves for 1 ms. A handover to another client costs a commit, so this greatly increases
// the throughput of a contended lock.
//
// F9. LockContext and TryLockContext release the handle's idle hold in the same frame as their
// request. Signal and Broadcast cause the hold to be released after the next Unlock. Otherwise the
// cluster would have to withdraw the delegation first.
//
// F10. While a hold is idle, a Try from another client fails. If the response indicates that the lock
// is delegated, that client retries once after 5 ms.
//
// F11. Shutdown, Close and revocation withdraw all of a session's delegations.
//
// F12. Delegation requires state machine version 5. With earlier versions, the server grants locks
// without delegating them.
package clientsession
