package clientsession

import "time"

// A stream carries the current session's ops. Only the stream from the most recent Connect is valid.
type stream struct {
	epoch     uint64
	state     streamState
	startedAt time.Duration // when Connect was called
	secret    Secret        // used if this stream opens a new session
	nextSeq   uint64        // next seq to send on this stream
	acks      acks

	unloggedReads bool // from Attached
}

type streamState uint8

const (
	streamDown     streamState = iota
	streamOpening              // awaiting the response to an Attach that opens a session
	streamResuming             // awaiting the response to an Attach that resumes a session
	streamUp
)

// Acknowledgements are normally piggybacked on the next op. They are sent in their own frame once
// minOwnAcks of them are pending, or once their results contain minOwnAckBytes of data.
const (
	minOwnAcks     = 1024
	minOwnAckBytes = 128 << 10
)

// firstUnloggedSeq is part of the protocol, and equals core.FirstUnloggedSeq.
const firstUnloggedSeq uint64 = 1 << 63

// Connect starts a stream and returns the Attach to send as its first frame. The caller must pass a
// fresh random secret, which is used if the stream opens a new session.
//
// After a session is lost, the client might have to wait before replacing it (rule A5). During that
// time, Connect returns false, and the caller should retry at the time returned by NextDue. Once Close
// has completed, Connect always returns false.
func (s *Session) Connect(now time.Duration, secret Secret) (a Attach, ok bool) {
	now = s.Advance(now)
	if s.closed || !s.isOpen() && now < s.opensAt() {
		return Attach{}, false
	}
	s.stream = stream{epoch: s.stream.epoch + 1, startedAt: now, secret: secret}
	a = Attach{Epoch: s.stream.epoch}
	var wanted ranges
	if s.isOpen() {
		s.stream.state = streamResuming
		a.Session, a.Secret = s.current.id, s.current.secret
		// order-free: wanted.merge sorts the ranges, and nextCall sorts the retries
		for seq, c := range s.current.bySeq {
			if seq >= firstUnloggedSeq {
				s.retry(c) // the cluster has no record of it
			} else {
				wanted = append(wanted, Range{seq, seq})
			}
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

// Attached handles the response to the Attach with the given epoch, and reports whether the stream is
// usable. The stream is unusable if a newer one exists, or if the new session's lease has already
// expired.
func (s *Session) Attached(now time.Duration, epoch uint64, a Attached) (up bool) {
	now = s.Advance(now)
	if epoch != s.stream.epoch {
		return false
	}
	s.stream.unloggedReads = a.UnloggedReads
	switch {
	case s.stream.state == streamOpening && a.Session != 0:
		s.open(now, a)
	case s.stream.state == streamResuming && a.Session == s.current.id:
		s.resume(now, a.Last)
	}
	return s.stream.state == streamUp
}

// ReplacementRejected handles the server's refusal to replace the lost session, which happens if the client's principal
// has changed. The next Attach opens an unrelated session, and the lost one is left to expire. The outcomes of its
// in-flight changes are unknown.
func (s *Session) ReplacementRejected() {
	s.replaced = sessionKey{}
	s.settleInDoubt(Attached{ReplacedGone: true})
}

// open starts a new session from the response to an Attach. If the new session replaces a lost one,
// open also resolves the lost session's in-flight calls. It does so even if the response arrives so
// late that the new session has already expired.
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

// settleInDoubt resolves the lost session's in-flight calls, using the outcomes that the server
// reported (rule B8). A pending request to release a hold always succeeds, because all of the lost
// session's holds have ended.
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
			s.finish(c, Event{Status: answer.Status, Body: answer.Body})
		case answered && (answer.Status == NoResult || answer.Status == Ended), !answered && c.seq > a.ReplacedLast:
			s.settleWithoutEffect(c)
		default:
			s.finish(c, Event{Status: Unknown})
		}
	}
}

// settleWithoutEffect resolves a state-changing call that did not take effect before its session was
// lost.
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

// resume arranges to resend every op whose sequence number is greater than last. If the user has cancelled one of
// those calls since it was first sent, the call finishes immediately instead of being resent.
//
// If the cluster has no record of a call that it granted earlier, resume treats the session as lost, because the
// cluster must have lost committed data. This can happen if the disks of a majority of nodes were rolled back.
func (s *Session) resume(now time.Duration, last uint64) {
	// order-free: any match gives the same result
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

// IsIdle reports whether the session is open, has nothing to send, and awaits no response. It then needs a
// stream only to learn that a hold was revoked.
func (s *Session) IsIdle() bool {
	// order-free: any match gives the same result
	for _, c := range s.calls {
		if c.phase != held || c.ending || c.delegated {
			return false
		}
	}
	return s.isOpen()
}

// Disconnect records that the stream with the given epoch has closed.
func (s *Session) Disconnect(epoch uint64) {
	if epoch == s.stream.epoch {
		s.stream.state = streamDown
	}
}

// NextFrame returns the next frame, containing up to maxOps ops, and marks those ops as sent. It
// returns false if there is nothing to send.
func (s *Session) NextFrame(maxOps int) (f Frame, ok bool) {
	if s.stream.state != streamUp {
		return Frame{}, false
	}
	f.Epoch = s.stream.epoch
	n := min(maxOps, s.queue.n+s.retries.n+int(s.current.lastSeq+1-s.stream.nextSeq))
	if n > 0 {
		f.Ops = make([]Op, 0, n)
	}
	for len(f.Ops) < maxOps && s.stream.nextSeq <= s.current.lastSeq { // resend after an Attach
		if c := s.current.bySeq[s.stream.nextSeq]; c != nil && c.seq == s.stream.nextSeq {
			s.checkHoldOf(c)
		}
		f.Ops = append(f.Ops, s.op(s.stream.nextSeq))
		s.stream.nextSeq++
	}
	logged := len(f.Ops) > 0
	for len(f.Ops) < maxOps {
		c := s.nextCall()
		if c == nil {
			break
		}
		seq := s.assignSeq(c)
		logged = logged || seq < firstUnloggedSeq
		f.Ops = append(f.Ops, s.op(seq))
	}
	if !logged && s.stream.acks.n < minOwnAcks && s.stream.acks.dataBytes < minOwnAckBytes {
		if len(f.Ops) == 0 {
			return Frame{}, false
		}
		return f, true // acknowledgements would need a log entry
	}
	f.Acks, s.stream.acks = s.stream.acks.seqs.merge(), acks{}
	return f, true
}

// nextCall dequeues the next call to send, or returns nil if there is none.
func (s *Session) nextCall() *call {
	if s.closeCall != nil && s.closeCall.phase == sent {
		return nil // nothing may be sent after Close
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

// sortRetries sorts the retry list. Sorting is deferred until a call is dequeued, because an Attach
// can add many calls at once.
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

// checkHoldOf reports whether c can still be sent. If c depends on a hold that has ended, c finishes
// with Lost. The exception is a Wait call on a condition variable, which is converted into an ordinary
// lock request. Use checkHoldOf only on calls that have not taken effect.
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

// assignSeq assigns a sequence number to c, and returns it. If the user has called End on c, the number belongs
// to the End op and is stored in c.endSeq.
func (s *Session) assignSeq(c *call) uint64 {
	seq := firstUnloggedSeq + uint64(c.id)
	if !c.unlogged || !s.stream.unloggedReads {
		s.current.lastSeq++
		seq = s.current.lastSeq
		s.stream.nextSeq = seq + 1
	}
	s.current.bySeq[seq] = c
	if c.ending {
		c.endSeq = seq
	} else {
		c.phase, c.seq = sent, seq
	}
	return seq
}

// op builds the Op for the given seq.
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

// Receive processes, in order, the responses received on the stream with the given epoch.
func (s *Session) Receive(now time.Duration, epoch uint64, answers []Answer) {
	now = s.Advance(now)
	for _, a := range answers {
		if epoch != s.stream.epoch || s.stream.state != streamUp {
			return // the previous response may have ended the session
		}
		c := s.current.bySeq[a.Seq]
		switch {
		case c == nil: // the call has already finished
		case c == s.closeCall:
			if isFinal(a.Status) {
				s.loseSession(now, ReasonClosed)
			}
		case c.endSeq == a.Seq:
			if isFinal(a.Status) {
				s.finish(c, Event{Status: Ended, Unused: c.granted && !c.used})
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

// receiveForHold handles a response to a call that was already granted. The server can send Granted
// more than once, for example after an Attach. The repeated response is ignored unless it withdraws a
// delegation (rule F3). Its slots could be stale, because the user might already have started to release
// some of them.
func (s *Session) receiveForHold(c *call, a Answer) {
	switch {
	case a.Status == Granted && c.delegated && !a.Delegated:
		c.delegated = false
		s.events = append(s.events, Event{Call: c.id, Status: Withdrawn})
	case a.Status == Recalled:
		s.recall(c, a.Body)
	case a.Status == Lost:
		s.stream.acks.add(a.Seq)
		s.loseOneHold(c, ReasonRevoked)
	case isFinal(a.Status) && !c.ending: // after an End, a final status would only confirm the release
		c.overOnServer = true
		s.loseIfOverOnServer(c)
	}
}

// receiveForCall handles the response to a call that has no hold yet.
func (s *Session) receiveForCall(c *call, a Answer) {
	ignored := c.ending && c.class != ClassChange // such a call finishes with the response to its End instead
	switch a.Status {
	case Granted:
		c.granted = true
		if !c.ending {
			s.grant(c, a)
		}
	case Done:
		if c.class != ClassRead {
			s.stream.acks.add(a.Seq)
			s.stream.acks.dataBytes += a.DataBytes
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
	case Lost: // the hold was granted and then revoked before the user learned of it
		s.stream.acks.add(a.Seq)
		if !c.ending {
			s.retry(c)
		}
	default: // servers send no other status for a call without a hold
	}
}

// grant turns a call into a hold. It drops the request bodies, because the call will never be resent.
func (s *Session) grant(c *call, a Answer) {
	s.endHoldOf(c)
	c.phase, c.delegated = held, a.Delegated
	c.used = true
	c.body, c.relockBody, c.hold, c.endsHold = nil, nil, nil, false
	s.current.numHeld++
	s.events = append(s.events, Event{Call: c.id, Status: Granted, Delegated: a.Delegated, Body: a.Body})
	if s.current.revoked {
		s.recall(c, nil)
	}
}
