// Package clientsession decides everything about the client's side of a session: which calls are
// outstanding, what is sent to the server, when the lease has to be renewed, and when holds are
// lost. Applications use package client, whose goroutines move messages between a [Session] and the
// network.
//
// The package is pure: it has no clock, goroutine, lock, I/O or randomness. Package client calls it
// under one mutex, and tests run it through any order of messages and failures.
//
//	user               Start, End, Close        ──►┌─────────┐──►  TakeEvents   what happened to the calls
//	timer              Advance, Renew           ──►│ Session │──►  NextDue      when to come again
//	stream of answers  Attached, Receive        ──►└─────────┘──►  Connect, NextFrame   what to send
//
// The package does not know what a call means: its body passes through unread.
//
// # A lock, from call to release
//
//  1. Start puts the call into a queue. NextFrame gives it a seq and returns it as an [Op].
//  2. Receive gets the answer, and TakeEvents returns Granted. The call is a hold now.
//  3. End puts the release into the queue. Its answer ends the call with the event Ended.
//
// A call without a hold ends with Done or Refused instead. Each call gets exactly one final event.
//
// # Lost streams and lost sessions
//
// When a stream is lost, Connect resumes the session on another one. The server says which seq it
// has applied last, and all later ops are sent again.
//
// A session is lost at its deadline, when the server says that it has ended, and, after an operator
// has revoked it, when its last hold is released. The user loses all its holds, and the next Attach
// opens a new session that replaces the lost one. Its answer says what the lost session did with
// the calls that are in doubt: changes that were sent and not answered, and holds that were being
// released.
//
// # Invariants
//
//  1. Seqs rise by one in the order in which ops are sent, and a seq names the same op until the session
//     ends. When the place of an unwanted call has to be sent again, a no-op takes it.
//  2. currentSession.bySeq has exactly the seqs that are outstanding or held. An Attach lists them, and
//     the server ends everything else. A hold stays listed while its End is outstanding, so that the
//     user still learns of a revocation.
//  3. A call stands in at most one of the lists queue, retries and deferred. A finished call stands in none.
//  4. The deadline never falls, and a session whose deadline has passed stays lost, whatever arrives later.
//  5. Calls are in doubt only while no session is open, and all of them were sent in the session that the
//     next Attach replaces. If the answer to that Attach is lost, the next one replaces the same session.
//     The session that the first one may have opened expires in the cluster.
//  6. Messages of any stream but the latest are ignored.
//  7. The server keeps the result of a change until the client acknowledges it. Frames with ops carry the
//     acknowledgements, and 1,024 of them make a frame of their own. An Attach acknowledges all results
//     that it does not list.
//  8. When a call that also ends its hold was applied, the server may report the end of the hold first,
//     after a lost stream. The hold is therefore kept until no such call is outstanding.
//  9. The output depends on the input only: no map order reaches it.
//
// Start methods and Close panic after Close. Nothing that a server sends makes the package panic.
//
// # Rules
//
// A4. The client gives up a session before the cluster can end it. The deadline is the start of the
// last answered Renew call (or of the Attach that opened the session), plus the TTL, minus a margin
// of TTL/10, at least 50 ms. This margin covers clocks whose rates differ by up to 5%; beyond that
// only fencing tokens protect the data. Time that passed is the larger of what the wall clock and
// the monotonic clock say, so that it includes a suspension of the machine. If somebody sets the
// wall clock forward, holds may be lost early, which is safe. At the deadline all holds are lost
// without asking a server. Methods such as Hold.Err read the clock, because after a pause a
// goroutine may run before the timers of the runtime fire.
//
// A5. A lost session never comes back. Otherwise it could live on in the cluster, with holds that
// nobody releases. After a loss of holds the client waits for the margin, at most 1 s, plus
// Config.EndEarly, so that the work under them can stop. Then it opens a session that replaces the
// lost one, which ends there at once. With Config.EndEarly and no calls at all, the client leaves
// the lost session to the end of its lease, because work that no hold protects, such as the work
// that a wait group counts, may have to stop too; a new call ends that pause. The TTL of a session
// never changes.
//
// B7. The Unlock methods without a context do not wait for the cluster, but take effect before all
// later calls of the session. Another process that waits for the lock gets it in order. One that only
// tries may see it held for a moment longer, or for some 20 ms if the lock is delegated (F10).
// Hold.Unlock waits until the cluster has the release. If the session is lost meanwhile, it waits
// until the session is replaced, because until then others find the hold there. Close sends all
// releases before it ends the session.
//
// F4. A hold that a program has locked, unlocked and may lock again without a call has a [Usage] in
// one atomic word. With two words, Unlock could leave a hold idle that another client has begun to
// want a moment before.
//
// F5. To lock again, the client first changes the Usage, then looks whether the hold has ended, and
// then reads the clocks. If it is late, it changes the Usage back and asks the cluster. In another
// order, a process that stands still in between would enter beside the next holder. Unlock reads the
// clocks too, because it has to report a loss.
//
// F6. An idle hold does not count as locked: a second Unlock panics. If it is lost, nobody is told,
// and the client opens the next session without the pause of rule A5, because no work depends on it.
//
// F7. An idle hold is released after 10 to 20 ms, because others wait for the lease if its process
// dies. A handle asks for a delegated hold only if it locks within 10 ms after its last Unlock. If
// others want an idle hold, the handle does not ask for a delegation in its next 2 calls, so that a Try
// gets the lock when it asks again (F10). If others want the hold before the program has locked it a
// second time, that number doubles: 4 the next time, and so on up to 64.
//
// F8. A hold that others want may pass between the goroutines of its handle for 1 ms. Handing it to
// another client takes a commit, so this lets a contended lock be taken far more often in a second.
//
// F9. LockContext and TryLockContext of a handle release its idle hold in the same frame, and Signal
// and Broadcast have it released after the next Unlock. Otherwise the cluster would first have to
// withdraw the delegation.
//
// F10. A Try of another client is refused while a hold is idle. If the answer says that the holder's
// lock is delegated, the client asks once more after 5 ms.
//
// F11. Shutdown, Close and a revocation withdraw all delegations of a session.
//
// F12. Delegation needs version 5 of the machine. Before, the server grants all locks without it.
//
// B8. Calls survive the loss of their session. If the lost session has the result of a change, the
// user gets that result. Waits, reads, and changes that surely did not happen are sent again in the
// new session, in the order in which the user made them. A wait begins at the end of its queue,
// because places in queues end with the session. A wait on a condition becomes a wait for its lock.
// If nobody knows whether a change happened, the user gets Unknown.
package clientsession
