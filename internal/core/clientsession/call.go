package clientsession

import (
	"cmp"
	"slices"
)

// A call is what a Start method or Close began, until its final event.
type call struct {
	id    CallID
	class Class // 0 for the call of Close
	phase phase
	body  any

	hold       *call // the hold that the call is about, or nil
	endsHold   bool  // if the call succeeds, hold has ended too
	relockBody any   // of StartCondWait: the body once hold is gone
	oneSession bool  // of StartInSession

	seq    uint64 // in phases sent, held and inDoubt
	endSeq uint64 // of the End; 0 if it was not sent in the current session

	ending       bool   // the user called End
	used         bool   // the user was told Granted, and has not called EndUnused
	hasSlots     bool   // the user was told the slots of the hold
	delegated    bool   // the user may keep the hold idle
	recalled     bool   // the user was told Recalled
	overOnServer bool   // the server said that the hold is over; an outstanding call may have ended it
	reason       Reason // of the loss

	list       *list // that the call stands in, or nil
	prev, next *call
}

type phase uint8

const (
	queued   phase = iota // to be sent, or to be sent again
	sent                  // has a seq and no result
	held                  // the user was told Granted
	inDoubt               // sent in the lost session: a change, or a hold that was being released
	lost                  // the user was told Lost and has to call End
	finished              // the user was told the final event
)

// needsCurrent reports whether the call has no meaning in another session.
func (c *call) needsCurrent() bool { return c.oneSession || c.hold != nil && c.relockBody == nil }

func (c *call) isHeld() bool { return c != nil && c.phase == held }

// lostEvent returns the event for a call about c, if c is nil or not held any more.
func (c *call) lostEvent() Event {
	e := Event{Status: Lost, Reason: ReasonEnded}
	if c != nil && c.reason != 0 {
		e.Reason = c.reason
	}
	return e
}

// A list links calls, so that each of them can be removed in constant time.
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

// unlist removes c from its list, if it stands in one.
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

// Start begins a call. The cluster gets the calls and Ends of a session in the order in which the
// user made them.
func (s *Session) Start(class Class, body any) CallID {
	return s.start(&call{class: class, body: body})
}

// StartInSession begins a change that means something in the current session only. If there is no
// session, or it is lost before the change took effect, the event is Lost.
func (s *Session) StartInSession(body any) CallID {
	c := &call{class: ClassChange, body: body, oneSession: true}
	if s.isOpen() {
		return s.start(c)
	}
	s.register(c)
	s.finish(c, Event{Status: Lost, Reason: s.lossReason})
	return c.id
}

// StartOnHold begins a change about a hold: its Op has the seq of the hold as Target. If the hold
// is not held any more, or is lost before the change took effect, the event is Lost.
func (s *Session) StartOnHold(hold CallID, body any) CallID {
	return s.startOnHold(&call{class: ClassChange, body: body, hold: s.calls[hold]})
}

// StartEndingHold begins a change that also ends the hold if it is Done, for example because it
// hands the hold over to another client. The hold is then told Ended just before. If the change is
// Refused, the hold stays.
func (s *Session) StartEndingHold(hold CallID, body any) CallID {
	return s.startOnHold(&call{class: ClassChange, body: body, hold: s.calls[hold], endsHold: true})
}

// StartCondWait begins a wait on a condition, which gives up the hold of a lock when it begins to
// wait, and gets a new hold of the lock in the end. The old hold is then told Ended just before.
//
// If the old hold may be gone before the cluster knows of the wait, the call becomes a plain wait
// for the lock, with relockBody. If the wait is Refused, the old hold may still be held, and the
// user has to call End for it.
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

// register gives c its id.
func (s *Session) register(c *call) {
	if s.closeCall != nil {
		panic("clientsession: a call started after Close")
	}
	s.lastCall++
	c.id = s.lastCall
	s.calls[c.id] = c
}

// Close ends the session after all calls that were started so far. The returned call is told Ended
// when this is complete. Before that, each hold and wait is told Lost or Ended, and each change
// that may have happened Unknown. No call may be started after Close.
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

// End cancels a wait or releases a hold. After it, the call gets exactly one more event: Ended, or
// its own result if it is a ClassChange that was sent already. This event comes when the cluster
// has the End. If the session is lost before that, it comes when the session has been replaced,
// since until then others may see the hold. A second End does nothing.
//
// If an operator has revoked the hold before the cluster got the End, Lost comes before Ended, so
// that the user learns of it.
func (s *Session) End(id CallID) {
	c := s.calls[id]
	switch {
	case c == nil, c.ending, c == s.closeCall:
	case c.phase == queued, c.phase == lost, c.phase == sent && (c.class == ClassRead || s.neverArrived(c)):
		s.finish(c, Event{Status: Ended})
	case c.phase == inDoubt, s.closeCall != nil:
		c.ending = true // the next Attach, or the end of the session, will settle the call
	default:
		c.ending = true
		s.queue.push(c)
	}
}

// EndUnused is End for a call whose grant the program has not seen, even if the user was told Granted.
// The cluster then does not count the hold, for example as an attempt at an element. End does the same
// for a call that was not told Granted.
func (s *Session) EndUnused(id CallID) {
	if c := s.calls[id]; c != nil && !c.ending {
		c.used = false
	}
	s.End(id)
}

// neverArrived reports whether c was sent on an earlier stream and did not reach the cluster. It
// cannot arrive later, because the cluster refuses frames of earlier streams.
func (s *Session) neverArrived(c *call) bool {
	return s.stream.state == streamUp && c.seq >= s.stream.nextSeq
}

// finish gives c its final event and forgets it.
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

// endHoldOf ends the hold that c is about, if the success of c means that.
func (s *Session) endHoldOf(c *call) {
	if c.endsHold && c.hold.isHeld() && !c.hold.ending {
		s.finish(c.hold, Event{Status: Ended})
	}
}

// forgetSeqs removes c from the ops of the current session.
func (s *Session) forgetSeqs(c *call) {
	if c.phase == held {
		s.current.numHeld--
	}
	if c.phase == held || c.phase == sent {
		delete(s.current.bySeq, c.seq)
		delete(s.current.bySeq, c.endSeq) // no op has seq 0
	}
	c.seq, c.endSeq = 0, 0
}

// retry sends a call again that had no effect. If the hold that the call is about is gone, the call
// ends instead.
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

// becomeLockWait turns a cond wait into a plain wait for the lock. If the old hold still exists, it
// is released: the End comes after the wait, which is then granted.
func (s *Session) becomeLockWait(c *call) {
	hold := c.hold
	c.body, c.relockBody, c.hold, c.endsHold = c.relockBody, nil, nil, false
	if hold.isHeld() {
		s.End(hold.id)
	}
}

// loseHold tells the user that a hold is lost. After that, the user has to call End.
func (s *Session) loseHold(c *call, reason Reason) {
	if c.recalled {
		reason = ReasonRevoked
	}
	unlist(c)
	s.forgetSeqs(c)
	c.phase, c.reason = lost, reason
	s.events = append(s.events, Event{Call: c.id, Status: Lost, Reason: reason})
}

// loseOneHold reports one hold as lost while its session goes on. If the user has called End, the call
// also gets Ended.
func (s *Session) loseOneHold(c *call, reason Reason) {
	ending := c.ending
	s.loseHold(c, reason)
	if ending {
		s.finish(c, Event{Status: Ended})
	}
}

// loseIfOverOnServer loses a hold that has ended on the server, unless an outstanding call may be
// the reason: the answer to that call comes next and says so.
func (s *Session) loseIfOverOnServer(hold *call) {
	if !hold.isHeld() || !hold.overOnServer || hold.ending {
		return
	}
	// order-free: one is enough
	for _, c := range s.current.bySeq {
		if c.endsHold && c.hold == hold && c.phase == sent {
			return
		}
	}
	s.loseOneHold(hold, ReasonEnded)
}

// recall tells the user, once a hold, that an operator wants the hold back.
func (s *Session) recall(c *call, body any) {
	if c.phase != held || c.ending || c.recalled {
		return
	}
	c.recalled = true
	s.events = append(s.events, Event{Call: c.id, Status: Recalled, Body: body})
}
