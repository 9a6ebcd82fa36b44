package clientsession

import (
	"cmp"
	"slices"
)

// A call tracks one operation. It is created by a Start method or by Close, and exists until its final
// event is emitted.
type call struct {
	id    CallID
	class Class // 0 for the Close call
	phase phase
	body  any

	hold       *call // the hold that the call operates on, or nil
	endsHold   bool  // if the call succeeds, it also ends that hold
	relockBody any   // set by StartCondWait: the body to send instead if that hold has ended
	oneSession bool  // the call must not move to a new session; set by StartInSession
	unlogged   bool  // the call is sent as an unlogged read if the stream allows that; set by StartRead

	seq    uint64 // seq of the call's op; valid in the sent, held and inDoubt phases
	endSeq uint64 // seq of the End op; 0 if no End was sent in the current session

	ending       bool   // the user called End
	granted      bool   // the cluster granted the call, possibly after the user had called End
	used         bool   // the user received Granted and has not called EndUnused
	delegated    bool   // the cluster delegated the lock, so the user may keep the hold idle
	recalled     bool   // the user has received Recalled
	overOnServer bool   // the server reported that the hold has ended; an in-flight call may be the cause
	reason       Reason // why the hold was lost

	list       *list // the list that contains the call, or nil
	prev, next *call
}

type phase uint8

const (
	queued   phase = iota // waiting to be sent or resent
	sent                  // sent with a seq, and waiting for its result
	held                  // the user has received Granted
	inDoubt               // a ClassChange call or a release that was in flight when the session was lost
	lost                  // the user has received Lost and must call End
	finished              // the user has received the final event
)

// needsCurrent reports whether the call is tied to the current session and cannot be resent in a new
// session.
func (c *call) needsCurrent() bool { return c.oneSession || c.hold != nil && c.relockBody == nil }

func (c *call) isHeld() bool { return c != nil && c.phase == held }

// lostEvent returns the Lost event for a call that tried to use a hold that has ended. The receiver is that hold,
// and may be nil.
func (c *call) lostEvent() Event {
	e := Event{Status: Lost, Reason: ReasonEnded}
	if c != nil && c.reason != 0 {
		e.Reason = c.reason
	}
	return e
}

// A list is a doubly linked list of calls, with constant-time removal.
type list struct {
	first, last *call
	n           int
}

func (q *list) push(c *call) {
	c.list, c.prev = q, q.last
	if q.last != nil {
		q.last.next = c
	} else {
		q.first = c
	}
	q.last = c
	q.n++
}

// unlist removes c from its list, if any.
func unlist(c *call) {
	q := c.list
	if q == nil {
		return
	}
	if c.prev != nil {
		c.prev.next = c.next
	} else {
		q.first = c.next
	}
	if c.next != nil {
		c.next.prev = c.prev
	} else {
		q.last = c.prev
	}
	c.list, c.prev, c.next = nil, nil, nil
	q.n--
}

func sortCalls(all []*call) {
	slices.SortFunc(all, func(a, b *call) int { return cmp.Compare(a.id, b.id) })
}

// Start begins a new call. The cluster receives a session's calls, including calls to End, in the
// order in which they were made.
func (s *Session) Start(class Class, body any) CallID {
	return s.start(&call{class: class, body: body})
}

// StartRead is like Start with ClassRead, for a call that the server can answer without a log entry (rule B11). The
// read takes effect after all earlier calls, but later calls can overtake it.
func (s *Session) StartRead(body any) CallID {
	return s.start(&call{class: ClassRead, body: body, unlogged: true})
}

// StartInSession starts a state-changing call that is valid only in the current session. The call
// finishes with Lost if no session is open, or if the session is lost before the change takes effect.
func (s *Session) StartInSession(body any) CallID {
	c := &call{class: ClassChange, body: body, oneSession: true}
	if s.isOpen() {
		return s.start(c)
	}
	s.register(c)
	s.finish(c, Event{Status: Lost, Reason: s.lossReason})
	return c.id
}

// StartOnHold starts a state-changing call that operates on an existing hold. Op.Target is set to the
// hold's sequence number. The call finishes with Lost if the hold has already ended, or is lost before
// the change takes effect.
func (s *Session) StartOnHold(hold CallID, body any) CallID {
	return s.startOnHold(&call{class: ClassChange, body: body, hold: s.calls[hold]})
}

// StartEndingHold starts a call that ends the given hold as a side effect, for example by transferring
// it to another client. If the call succeeds, the Session emits Ended for the hold, followed by Done
// for the call. If the call is rejected, the hold is unaffected.
func (s *Session) StartEndingHold(hold CallID, body any) CallID {
	return s.startOnHold(&call{class: ClassChange, body: body, hold: s.calls[hold], endsHold: true})
}

// StartCondWait starts a call that waits on a condition variable. The call releases the given hold on
// the lock, and later reacquires the lock as a new hold. The Session emits Ended for the old hold just
// before it emits Granted for the new one.
//
// If the old hold might already have ended, the call can no longer rely on releasing it. In that case,
// the Session sends relockBody, an ordinary request for the lock, instead of body.
//
// If the cluster rejects the call, the old hold might still exist. The user must then release the hold
// with End.
func (s *Session) StartCondWait(hold CallID, body, relockBody any) CallID {
	return s.startOnHold(&call{class: ClassWait, body: body, hold: s.calls[hold], endsHold: true, relockBody: relockBody})
}

func (s *Session) startOnHold(c *call) CallID {
	if c.hold.isHeld() && !c.hold.ending {
		return s.start(c)
	}
	s.register(c)
	s.finish(c, c.hold.lostEvent())
	return c.id
}

func (s *Session) start(c *call) CallID {
	s.register(c)
	if s.restsForLease && !s.isOpen() {
		s.notBefore, s.restsForLease = s.now, false
	}
	if s.current.revoked && c.hold == nil && !c.oneSession {
		s.deferred.push(c)
	} else {
		s.queue.push(c)
	}
	return c.id
}

// register assigns an ID to c and starts tracking it.
func (s *Session) register(c *call) {
	if s.closeCall != nil {
		panic("clientsession: a call started after Close")
	}
	s.lastCall++
	c.id = s.lastCall
	s.calls[c.id] = c
}

// Close ends the session once all earlier calls have been processed. Every hold and every waiting call
// then receives a Lost or Ended event. A state-changing call receives Unknown if its outcome is
// uncertain. Finally, the call returned by Close receives Ended. Starting a call after Close panics.
func (s *Session) Close() CallID {
	c := &call{}
	s.register(c)
	s.closeCall = c
	if !s.isOpen() {
		s.carryCallsOver(ReasonClosed)
		return c.id
	}
	s.queue.push(c)
	return c.id
}

// End cancels a waiting call or releases a hold. End is idempotent: the call receives exactly one
// final event, which is normally Ended. A ClassChange call that was already sent cannot be cancelled,
// and receives its result instead.
//
// The final event is normally delivered once the cluster has applied the End request. If the session
// is lost first, the hold might remain in the cluster until a new session replaces the lost one. In
// that case, the event is delivered when the new session opens.
//
// If an operator revokes the hold before the End request reaches the cluster, the Session delivers a
// Lost event followed by Ended.
func (s *Session) End(id CallID) {
	c := s.calls[id]
	switch {
	case c == nil, c.ending, c == s.closeCall:
	case c.phase == queued, c.phase == lost, c.phase == sent && (c.class == ClassRead || s.neverArrived(c)):
		s.finish(c, Event{Status: Ended})
	case c.phase == inDoubt, s.closeCall != nil:
		c.ending = true // the call finishes at the next Attach, or when the session ends
	default:
		c.ending = true
		s.queue.push(c)
	}
}

// EndUnused is like End, but also informs the cluster that the program never used the hold. For
// example, if the hold is on a channel element, the cluster does not count the delivery as an attempt.
// Until the user receives Granted, End and EndUnused are equivalent.
func (s *Session) EndUnused(id CallID) {
	if c := s.calls[id]; c != nil && !c.ending {
		c.used = false
	}
	s.End(id)
}

// neverArrived reports whether c was sent on an earlier stream but did not reach the cluster. It
// cannot arrive later, because the cluster rejects frames from old streams.
func (s *Session) neverArrived(c *call) bool {
	return s.stream.state == streamUp && c.seq >= s.stream.nextSeq
}

// finish emits c's final event and stops tracking it.
func (s *Session) finish(c *call, e Event) {
	if e.Status == Done {
		s.endHoldOf(c)
	}
	unlist(c)
	s.forgetSeqs(c)
	delete(s.calls, c.id)
	c.body = nil
	c.phase = finished
	e.Call = c.id
	s.events = append(s.events, e)
	s.loseIfOverOnServer(c.hold)
}

// endHoldOf emits the final event for the hold that c ended as a side effect, if there is such a hold.
// It is called after c succeeds.
func (s *Session) endHoldOf(c *call) {
	if c.endsHold && c.hold.isHeld() && !c.hold.ending {
		s.finish(c.hold, Event{Status: Ended})
	}
}

// forgetSeqs removes c's sequence numbers from the current session.
func (s *Session) forgetSeqs(c *call) {
	if c.phase == held {
		s.current.numHeld--
	}
	if c.phase == held || c.phase == sent {
		delete(s.current.bySeq, c.seq)
		delete(s.current.bySeq, c.endSeq) // does nothing if endSeq is 0, because no op has that seq
	}
	c.seq, c.endSeq = 0, 0
}

// retry queues a call to be resent after an attempt that had no effect. If the call operates on a hold
// that has since ended, retry finishes the call with a Lost event instead.
func (s *Session) retry(c *call) {
	unlist(c)
	s.forgetSeqs(c)
	c.phase = queued
	if c.relockBody != nil {
		s.becomeLockWait(c)
	}
	s.loseIfOverOnServer(c.hold)
	if c.hold != nil && (!c.hold.isHeld() || c.hold.ending) {
		s.finish(c, c.hold.lostEvent())
		return
	}
	s.retriesUnsorted = s.retriesUnsorted || s.retries.last != nil && s.retries.last.id > c.id
	s.retries.push(c)
}

// becomeLockWait converts a Wait call on a condition variable into an ordinary lock request. If the
// caller still holds the lock, becomeLockWait also releases that hold. This keeps the new request from
// blocking on the caller's own hold.
func (s *Session) becomeLockWait(c *call) {
	hold := c.hold
	c.body, c.relockBody, c.hold, c.endsHold = c.relockBody, nil, nil, false
	if hold.isHeld() {
		s.End(hold.id)
	}
}

// loseHold notifies the user that a hold is lost. The user must still call End.
func (s *Session) loseHold(c *call, reason Reason) {
	if c.recalled {
		reason = ReasonRevoked
	}
	unlist(c)
	s.forgetSeqs(c)
	c.phase, c.reason = lost, reason
	s.events = append(s.events, Event{Call: c.id, Status: Lost, Reason: reason})
}

// loseOneHold notifies the user that a single hold was lost even though its session is still alive. If
// the user has already called End on the hold, loseOneHold also emits Ended.
func (s *Session) loseOneHold(c *call, reason Reason) {
	ending := c.ending
	s.loseHold(c, reason)
	if ending {
		s.finish(c, Event{Status: Ended})
	}
}

// loseIfOverOnServer reports a hold as lost if it has ended on the server. If one of the client's own
// in-flight calls (such as a leadership transfer) might have ended the hold, the decision is postponed
// until the server responds to that call.
func (s *Session) loseIfOverOnServer(hold *call) {
	if !hold.isHeld() || !hold.overOnServer || hold.ending {
		return
	}
	// order-free: any match gives the same result
	for _, c := range s.current.bySeq {
		if c.endsHold && c.hold == hold && c.phase == sent {
			return
		}
	}
	s.loseOneHold(hold, ReasonEnded)
}

// recall notifies the user that an operator has asked it to release a hold. The user is notified at
// most once per hold.
func (s *Session) recall(c *call, body any) {
	if c.phase != held || c.ending || c.recalled {
		return
	}
	c.recalled = true
	s.events = append(s.events, Event{Call: c.id, Status: Recalled, Body: body})
}
