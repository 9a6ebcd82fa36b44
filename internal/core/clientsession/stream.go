package clientsession

import "time"

// A stream carries the ops of the current session. Only the one of the latest Connect counts.
type stream struct {
	epoch     uint64
	state     streamState
	startedAt time.Duration // when Connect was called
	secret    Secret        // of the session that the stream may open
	nextSeq   uint64        // to be sent on this stream
	acks      acks
}

type streamState uint8

const (
	streamDown     streamState = iota
	streamOpening              // the Attach opens a session and has no answer yet
	streamResuming             // the Attach resumes a session and has no answer yet
	streamUp
)

// minOwnAcks is how many results are acknowledged in a frame without ops. Fewer wait for an op.
const minOwnAcks = 1024

// Connect begins a stream, with the returned Attach as its first frame. The caller passes a new
// random secret for the session that the stream may open.
//
// ok is false during the pause after a loss, in which the user's work stops (rule A5): the caller
// tries again at NextDue. After Close is complete, ok is always false.
func (s *Session) Connect(now time.Duration, secret Secret) (a Attach, ok bool) {
	now = s.Advance(now)
	if s.closed || !s.isOpen() && now < s.notBefore {
		return Attach{}, false
	}
	s.stream = stream{epoch: s.stream.epoch + 1, startedAt: now, secret: secret}
	a = Attach{Epoch: s.stream.epoch}
	var wanted ranges
	if s.isOpen() {
		s.stream.state = streamResuming
		a.Session, a.Secret = s.current.id, s.current.secret
		// order-free: merge sorts
		for seq := range s.current.bySeq {
			wanted = append(wanted, Range{seq, seq})
		}
	} else {
		s.stream.state = streamOpening
		a.Secret = secret
		a.Replaces, a.ReplacesSecret = s.replaced.id, s.replaced.secret
		for _, c := range s.inDoubt {
			if c.class == ClassChange {
				wanted = append(wanted, Range{c.seq, c.seq})
			}
		}
	}
	a.Wanted = wanted.merge()
	return a, true
}

// Attached handles the answer to the Attach of an epoch. up is false if the stream is of no use,
// because a later one exists or because the lease of a new session has run out already.
func (s *Session) Attached(now time.Duration, epoch uint64, a Attached) (up bool) {
	now = s.Advance(now)
	switch {
	case epoch != s.stream.epoch:
	case s.stream.state == streamOpening && a.Session != 0:
		s.open(now, a)
	case s.stream.state == streamResuming && a.Session == s.current.id:
		s.resume(now, a.Last)
	}
	return epoch == s.stream.epoch && s.stream.state == streamUp
}

// open begins a new session. The answer also settles the calls of the lost session, even if the new
// session is too old to be used.
func (s *Session) open(now time.Duration, a Attached) {
	s.stream.state = streamUp
	s.stream.nextSeq = 1
	s.current.sessionKey = sessionKey{a.Session, s.stream.secret}
	s.current.triedAt = s.stream.startedAt
	s.extendDeadline(s.stream.startedAt)
	s.replaced = sessionKey{}
	s.settleInDoubt(a)
	if now >= s.current.deadline {
		s.loseSession(now, ReasonExpired)
	}
}

// settleInDoubt gives each call of the replaced session the result that it had there (rule B8). All
// holds that were being released are free now.
func (s *Session) settleInDoubt(a Attached) {
	if len(s.inDoubt) == 0 {
		return
	}
	answers := make(map[uint64]Answer, len(a.Replaced))
	for _, answer := range a.Replaced {
		answers[answer.Seq] = answer
	}
	all := s.inDoubt
	s.inDoubt = nil
	for _, c := range all {
		answer, answered := answers[c.seq]
		switch {
		case c.class != ClassChange:
			s.finish(c, Event{Status: Ended})
		case a.ReplacedGone:
			s.finish(c, Event{Status: Unknown})
		case answered && (answer.Status == Done || answer.Status == Refused):
			s.finish(c, Event{Status: answer.Status, InLostSession: true, Body: answer.Body})
		case answered && (answer.Status == NoResult || answer.Status == Ended), !answered && c.seq > a.ReplacedLast:
			s.settleWithoutEffect(c)
		default:
			s.finish(c, Event{Status: Unknown})
		}
	}
}

// settleWithoutEffect handles a change that did not happen in the lost session.
func (s *Session) settleWithoutEffect(c *call) {
	switch {
	case c.ending:
		s.finish(c, Event{Status: Ended})
	case c.oneSession:
		s.finish(c, Event{Status: Lost, Reason: s.lossReason})
	default:
		s.retry(c)
	}
}

// resume sends all ops after last again. Those that the user has ended meanwhile are over, because
// they will never reach the cluster.
//
// If last is before a call that was granted, the cluster has lost what it had acknowledged, for
// example because a majority of the disks went back to old copies. Then the session is over.
func (s *Session) resume(now time.Duration, last uint64) {
	// order-free: it only asks whether there is such a call
	for seq, c := range s.current.bySeq {
		if c.phase == held && c.seq == seq && seq > last {
			s.loseSession(now, ReasonEnded)
			return
		}
	}
	s.stream.state = streamUp
	s.stream.nextSeq = last + 1
	for seq := last + 1; seq != 0 && seq <= s.current.lastSeq; seq++ {
		if c := s.current.bySeq[seq]; c != nil && c.ending && c.seq == seq {
			s.finish(c, Event{Status: Ended})
		}
	}
	s.current.lastSeq = max(s.current.lastSeq, last)
}

// Disconnect says that the stream of an epoch has ended.
func (s *Session) Disconnect(epoch uint64) {
	if epoch == s.stream.epoch {
		s.stream.state = streamDown
	}
}

// NextFrame returns the next frame to send, with at most maxOps ops. ok is false if there is
// nothing to send. The returned ops count as sent.
func (s *Session) NextFrame(maxOps int) (f Frame, ok bool) {
	if s.stream.state != streamUp {
		return Frame{}, false
	}
	f.Epoch = s.stream.epoch
	n := min(maxOps, s.queue.n+s.retries.n+int(s.current.lastSeq+1-s.stream.nextSeq))
	if n > 0 {
		f.Ops = make([]Op, 0, n)
	}
	for len(f.Ops) < maxOps && s.stream.nextSeq <= s.current.lastSeq { // again, after an Attach
		if c := s.current.bySeq[s.stream.nextSeq]; c != nil && c.seq == s.stream.nextSeq {
			s.checkHoldOf(c)
		}
		f.Ops = append(f.Ops, s.op(s.stream.nextSeq))
		s.stream.nextSeq++
	}
	for len(f.Ops) < maxOps {
		c := s.nextCall()
		if c == nil {
			break
		}
		s.assignSeq(c)
		f.Ops = append(f.Ops, s.op(s.current.lastSeq))
	}
	if len(f.Ops) == 0 && s.stream.acks.n < minOwnAcks {
		return Frame{}, false
	}
	f.Acks, s.stream.acks = s.stream.acks.seqs.merge(), acks{}
	return f, true
}

// nextCall removes the next call to send from its list, or returns nil.
func (s *Session) nextCall() *call {
	if s.closeCall != nil && s.closeCall.phase == sent {
		return nil // nothing may follow it
	}
	for {
		if s.retriesUnsorted {
			s.sortRetries()
		}
		c := s.retries.first
		if c == nil || s.current.revoked {
			c = s.queue.first
		}
		if c == nil {
			return nil
		}
		unlist(c)
		if c.phase != queued || s.checkHoldOf(c) {
			return c
		}
	}
}

// sortRetries is called only when a call is taken, because after an Attach many calls join at once.
func (s *Session) sortRetries() {
	s.retriesUnsorted = false
	all := make([]*call, 0, s.retries.n)
	for s.retries.n > 0 {
		all = append(all, s.retries.first)
		unlist(s.retries.first)
	}
	sortCalls(all)
	for _, c := range all {
		s.retries.push(c)
	}
}

// checkHoldOf reports whether c, which has had no effect so far, can be sent. If the hold that c is
// about has ended meanwhile, a cond wait becomes a wait for the lock, and any other call ends.
func (s *Session) checkHoldOf(c *call) bool {
	switch {
	case c.hold == nil, c.hold.isHeld():
		return true
	case c.relockBody != nil:
		s.becomeLockWait(c)
		return true
	}
	s.finish(c, c.hold.lostEvent())
	return false
}

// assignSeq gives the next seq to c, or to its End.
func (s *Session) assignSeq(c *call) {
	s.current.lastSeq++
	seq := s.current.lastSeq
	s.stream.nextSeq = seq + 1
	s.current.bySeq[seq] = c
	if c.ending {
		c.endSeq = seq
		return
	}
	c.phase, c.seq = sent, seq
}

// op returns the message with the given seq.
func (s *Session) op(seq uint64) Op {
	c := s.current.bySeq[seq]
	switch {
	case c == nil:
		return Op{Seq: seq, Type: OpNoop}
	case c == s.closeCall:
		return Op{Seq: seq, Type: OpLeave}
	case c.endSeq == seq:
		return Op{Seq: seq, Type: OpEnd, Target: c.seq, Unused: !c.used}
	case c.hold != nil:
		return Op{Seq: seq, Type: OpCall, Target: c.hold.seq, Body: c.body}
	}
	return Op{Seq: seq, Type: OpCall, Body: c.body}
}

// Receive handles the answers that came on the stream of an epoch, in their order.
func (s *Session) Receive(now time.Duration, epoch uint64, answers []Answer) {
	now = s.Advance(now)
	for _, a := range answers {
		if epoch != s.stream.epoch || s.stream.state != streamUp {
			return // the answer before this one may have ended the session
		}
		c := s.current.bySeq[a.Seq]
		switch {
		case c == nil: // it was settled before
		case c == s.closeCall:
			if isFinal(a.Status) {
				s.loseSession(now, ReasonClosed)
			}
		case c.endSeq == a.Seq:
			if isFinal(a.Status) {
				s.finish(c, Event{Status: Ended})
			}
		case c.phase == held:
			s.receiveForHold(c, a)
		default:
			s.receiveForCall(c, a)
		}
	}
	s.leaveRevoked(now)
}

func isFinal(status Status) bool { return status == Done || status == NoResult || status == Refused }

// receiveForHold handles news of a hold. After an Attach the server repeats Granted, which is only
// news if the hold was delegated and is not any more (rule F3), or if it has slots for the first time.
// Later slots are ignored, because they may include some that the user is releasing.
func (s *Session) receiveForHold(c *call, a Answer) {
	switch {
	case a.Status == Granted && c.delegated && !a.Delegated:
		c.delegated = false
		s.events = append(s.events, Event{Call: c.id, Status: Withdrawn})
	case a.Status == Granted && a.HasSlots && !c.hasSlots && !c.ending:
		c.hasSlots = true
		s.events = append(s.events, Event{Call: c.id, Status: Numbered, Body: a.Body})
	case a.Status == Recalled:
		s.recall(c, a.Body)
	case a.Status == Lost:
		s.stream.acks.add(a.Seq)
		s.loseOneHold(c, ReasonRevoked)
	case isFinal(a.Status) && !c.ending: // after an End, this only repeats what the End did
		c.overOnServer = true
		s.loseIfOverOnServer(c)
	}
}

// receiveForCall handles the answer to a call that has no hold yet.
func (s *Session) receiveForCall(c *call, a Answer) {
	ignored := c.ending && c.class != ClassChange // the answer to the End comes next
	switch a.Status {
	case Granted:
		if !c.ending {
			s.grant(c, a)
		}
	case Done:
		if c.class != ClassRead {
			s.stream.acks.add(a.Seq)
		}
		if !ignored {
			s.finish(c, Event{Status: Done, Body: a.Body})
		}
	case Refused:
		if !ignored {
			s.finish(c, Event{Status: Refused, Body: a.Body})
		}
	case NoResult:
		if !c.ending {
			s.retry(c)
		}
	case Lost: // granted and revoked before the user knew of the hold
		s.stream.acks.add(a.Seq)
		if !c.ending {
			s.retry(c)
		}
	default: // no server sends another status for a call without a hold
	}
}

// grant turns a call into a hold. The call will not be sent again, so its bodies are not needed.
func (s *Session) grant(c *call, a Answer) {
	s.endHoldOf(c)
	c.phase, c.delegated = held, a.Delegated
	c.used, c.hasSlots = true, a.HasSlots
	c.body, c.relockBody, c.hold, c.endsHold = nil, nil, nil, false
	s.current.numHeld++
	s.events = append(s.events, Event{Call: c.id, Status: Granted, Delegated: a.Delegated, Body: a.Body})
	if s.current.revoked {
		s.recall(c, nil)
	}
}
