package clientsession

import (
	"time"

	"pgregory.net/rapid"
)

// A fakeServer is a simple server. It keeps everything in slices, which it searches from the beginning,
// and shares no code with package machine, so that it has other bugs than the real one.
type fakeServer struct {
	t        *rapid.T
	clock    time.Duration // the cluster clock
	ttl      time.Duration
	sessions []*fakeSession
	calls    []*fakeCall // of all sessions, in the order in which they came
	send     func(epoch uint64, d clientMessage)

	seen map[string]int // how often each situation was reached
}

type fakeSession struct {
	id         uint64
	secret     Secret
	epoch      uint64
	renewedAt  time.Duration
	lastSeq    uint64
	over       bool
	endedAt    time.Duration
	clientKnew bool // the client had lost or closed the session before the server ended it
	revoked    bool
}

type fakeCall struct {
	session     *fakeSession
	seq         uint64
	body        *callBody // nil for OpEnd, OpNoop and OpLeave
	state       fakeState
	result      Status
	endedByCall bool // another call has ended the hold
}

type fakeState uint8

const (
	callOver fakeState = iota // without a stored result
	callWaiting
	callHeld
	callStored // over, but the result is stored
)

// A callBody says what a call asks for. The event for the call must have the same body.
type callBody struct {
	kind    bodyKind
	lock    int
	open    bool         // bodyGated may take effect, bodyEndsHold is accepted, bodyCondWait has got its signal
	effects int          // how often the change took effect
	sentIn  *fakeSession // the last session in which the client has sent the call

	// The rest is for bodyCondWait.
	lockWait *callBody // the call may become this wait for the lock
	refused  bool      // the server refuses the call and keeps the hold
	released bool      // the server has released the hold
	noResult bool      // the server has answered NoResult
}

type bodyKind uint8

const (
	bodyLock     bodyKind = iota // a wait for a lock
	bodyTry                      // the same, refused if it is taken
	bodyRead                     // answered at once, without a stored result
	bodyChange                   // takes effect at once, with a stored result
	bodyRefused                  // a change that is refused
	bodyGated                    // a change that waits until it is opened
	bodyOnHold                   // a change about a hold
	bodyEndsHold                 // a change that ends its hold
	bodyCondWait                 // a cond wait
)

// A clientMessage is a message to the client. One of the fields is set.
type clientMessage struct {
	attached *Attached
	answers  []Answer
	over     *ending
	renewed  *renewedAnswer
}

// An ending says that a session has ended. The client learns this from its stream or from a refused
// Attach.
type ending struct {
	session uint64
	reason  Reason
}

type renewedAnswer struct {
	lease Lease
	r     Renewal
}

func (f *fakeServer) session(id uint64) *fakeSession {
	for _, s := range f.sessions {
		if s.id == id {
			return s
		}
	}
	return nil
}

func (f *fakeServer) call(s *fakeSession, seq uint64) *fakeCall {
	for _, c := range f.calls {
		if c.session == s && c.seq == seq {
			return c
		}
	}
	return nil
}

// advance lets the cluster clock run, and ends sessions whose lease is over.
func (f *fakeServer) advance(d time.Duration) {
	f.clock += d
	for _, s := range f.sessions {
		if !s.over && f.clock >= s.renewedAt+f.ttl {
			f.end(s, ReasonExpired)
		}
	}
	f.grant()
}

func (f *fakeServer) end(s *fakeSession, reason Reason) {
	s.over, s.endedAt, s.clientKnew = true, f.clock, reason != ReasonRevoked
	for _, c := range f.calls {
		if c.session == s && (c.state == callWaiting || c.state == callHeld) {
			c.state = callOver
		}
	}
	f.send(s.epoch, clientMessage{over: &ending{s.id, reason}})
}

// grant serves the waiting calls, the oldest first.
func (f *fakeServer) grant() {
	for _, c := range f.calls {
		if c.state != callWaiting {
			continue
		}
		switch {
		case c.body.kind == bodyLock && !f.taken(c.body.lock):
			f.hold(c)
		case c.body.kind == bodyCondWait && c.body.open && !f.taken(c.body.lock):
			f.hold(c)
		case c.body.kind == bodyGated && c.body.open:
			f.change(c)
		}
	}
}

func (f *fakeServer) taken(lock int) bool {
	for _, c := range f.calls {
		if c.state == callHeld && c.body.lock == lock {
			return true
		}
	}
	return false
}

func (f *fakeServer) hold(c *fakeCall) {
	for _, other := range f.calls {
		if other != c && other.body.sameCall(c.body) && (other.state == callHeld || other.state == callWaiting) {
			f.t.Fatalf("seq %d of session %d and seq %d of session %d come from the same call of the user",
				c.seq, c.session.id, other.seq, other.session.id)
		}
	}
	c.state = callHeld
	f.answer(c, Granted)
}

func (f *fakeServer) change(c *fakeCall) {
	c.state, c.result = callStored, Done
	if c.body.effects++; c.body.effects > 1 {
		f.t.Fatalf("a change took effect twice")
	}
	f.answer(c, Done)
}

func (f *fakeServer) answer(c *fakeCall, v Status) {
	a := Answer{Seq: c.seq, Status: v}
	if c.body != nil {
		a.Body = c.body
	}
	f.send(c.session.epoch, clientMessage{answers: []Answer{a}})
}

// attach opens or resumes a session.
func (f *fakeServer) attach(a Attach) {
	if a.Session == 0 {
		f.open(a)
		return
	}
	s := f.session(a.Session)
	switch {
	case s == nil || s.secret != a.Secret:
		f.t.Fatalf("the client attaches to session %d with a wrong id or secret", a.Session)
	case s.over:
		reason := ReasonEnded
		if s.revoked {
			reason = ReasonRevoked
		}
		f.send(a.Epoch, clientMessage{over: &ending{s.id, reason}})
		return
	case a.Epoch <= s.epoch:
		return
	}
	s.epoch = a.Epoch
	f.release(s, a.Wanted)
	f.send(s.epoch, clientMessage{attached: &Attached{Session: s.id, Last: s.lastSeq}})
	for seq := uint64(1); seq <= s.lastSeq; seq++ {
		if listed(a.Wanted, seq) {
			f.answerAgain(f.call(s, seq))
		}
	}
	if s.revoked {
		f.recall(s)
	}
	f.grant()
}

func (f *fakeServer) open(a Attach) {
	at := Attached{}
	if old := f.session(a.Replaces); old != nil {
		if old.secret != a.ReplacesSecret {
			f.t.Fatalf("the client replaces session %d with a wrong secret", old.id)
		}
		if !old.over {
			f.end(old, ReasonEnded)
		}
		if f.clock > old.endedAt+time.Minute {
			f.seen["replaced too late"]++
			at.ReplacedGone = true
		} else {
			at.ReplacedLast = old.lastSeq
			at.Replaced = f.storedResults(old, a.Wanted)
		}
	}
	s := &fakeSession{id: uint64(len(f.sessions) + 1), secret: a.Secret, epoch: a.Epoch, renewedAt: f.clock}
	f.sessions = append(f.sessions, s)
	at.Session = s.id
	f.send(a.Epoch, clientMessage{attached: &at})
	f.grant()
}

func (f *fakeServer) storedResults(s *fakeSession, wanted []Range) (left []Answer) {
	for _, c := range f.calls {
		if c.session != s || !listed(wanted, c.seq) {
			continue
		}
		a := Answer{Seq: c.seq, Status: NoResult, Body: c.body}
		if c.state == callStored {
			f.seen["result kept over a loss"]++
			a.Status = c.result
		}
		left = append(left, a)
	}
	return left
}

func (f *fakeServer) release(s *fakeSession, wanted []Range) {
	for _, c := range f.calls {
		if c.session == s && !listed(wanted, c.seq) {
			c.state = callOver
		}
	}
}

func listed(rs []Range, seq uint64) bool {
	for _, r := range rs {
		if r.First <= seq && seq <= r.Last {
			return true
		}
	}
	return false
}

// frame applies the ops of a frame. The seqs on one stream must have no gap.
func (f *fakeServer) frame(session uint64, fr Frame) {
	s := f.session(session)
	if s.over || s.epoch != fr.Epoch {
		f.seen["frame of an old stream"]++
		return
	}
	for _, c := range f.calls {
		if c.session == s && c.state == callStored && listed(fr.Acks, c.seq) {
			c.state = callOver
		}
	}
	for _, op := range fr.Ops {
		switch {
		case s.over: // by OpLeave
			return
		case op.Seq > s.lastSeq+1:
			f.t.Fatalf("in session %d, seq %d is followed by %d", s.id, s.lastSeq, op.Seq)
		case op.Seq <= s.lastSeq:
			f.seen["replay on one stream"]++
			f.answerAgain(f.call(s, op.Seq))
		default:
			s.lastSeq = op.Seq
			c := &fakeCall{session: s, seq: op.Seq}
			f.calls = append(f.calls, c)
			f.applyOp(c, op)
		}
		f.grant()
	}
}

func (f *fakeServer) answerAgain(c *fakeCall) {
	switch c.state {
	case callWaiting: // the first one is still waiting
	case callOver:
		if c.endedByCall {
			f.seen["hold ended by a call whose answer was lost"]++
		}
		if c.body != nil {
			c.body.noResult = true
		}
		f.answer(c, NoResult)
	case callHeld:
		f.seen["hold answered again"]++
		f.answer(c, Granted)
	case callStored:
		f.answer(c, c.result)
	}
}

func (f *fakeServer) applyOp(c *fakeCall, op Op) {
	switch op.Type {
	case OpEnd:
		if target := f.call(c.session, op.Target); target.state != callStored {
			target.state = callOver
		}
		f.answer(c, Done)
	case OpNoop:
		f.seen["noop"]++
		f.answer(c, Done)
	case OpLeave:
		f.answer(c, Done)
		f.end(c.session, ReasonEnded)
	case OpCall:
		c.body, _ = op.Body.(*callBody)
		switch c.body.sentIn {
		case nil:
		case c.session:
			f.seen["sent again in its session"]++
		default:
			f.seen["sent again in the next session"]++
		}
		c.body.sentIn = c.session
		f.applyCall(c, op.Target)
	}
}

func (f *fakeServer) applyCall(c *fakeCall, target uint64) {
	switch c.body.kind {
	case bodyLock, bodyGated:
		c.state = callWaiting
	case bodyTry:
		if f.taken(c.body.lock) {
			f.answer(c, Refused)
		} else {
			f.hold(c)
		}
	case bodyRead:
		f.answer(c, Done)
	case bodyChange:
		f.change(c)
	case bodyRefused:
		f.answer(c, Refused)
	case bodyOnHold:
		if f.call(c.session, target).state == callHeld {
			f.change(c)
		} else {
			f.answer(c, Refused)
		}
	case bodyCondWait:
		f.condWait(c, target)
	case bodyEndsHold:
		hold := f.call(c.session, target)
		if hold.state != callHeld || !c.body.open {
			f.answer(c, Refused)
			return
		}
		hold.state, hold.endedByCall = callOver, true
		f.change(c)
	}
}

// renew answers the renewal of a lease.
func (f *fakeServer) renew(lease Lease) {
	s := f.session(lease.Session)
	answer := renewedAnswer{lease, Renewed}
	switch {
	case s.over:
		answer.r = RenewalOver
	case s.revoked:
		answer.r = RenewalRevoked
	default:
		s.renewedAt = f.clock
	}
	f.send(0, clientMessage{renewed: &answer})
}

func (f *fakeServer) recall(s *fakeSession) {
	for _, c := range f.calls {
		if c.session == s && c.state == callHeld {
			f.answer(c, Recalled)
		}
	}
}

func (f *fakeServer) revoke(s *fakeSession, now bool) {
	s.revoked = true
	if now {
		f.end(s, ReasonRevoked)
	} else {
		f.recall(s)
	}
	f.grant()
}

// unlock revokes one hold, like coordctl unlock --force. Without now, the user is asked to release
// it.
func (f *fakeServer) unlock(c *fakeCall, now bool) {
	if !now {
		f.answer(c, Recalled)
		return
	}
	c.state, c.result = callStored, Lost
	f.answer(c, Lost)
	f.grant()
}

// condWait handles a cond wait: the server releases the hold and then waits until the body is opened.
func (f *fakeServer) condWait(c *fakeCall, target uint64) {
	hold := f.call(c.session, target)
	if hold.state != callHeld || c.body.refused {
		f.answer(c, Refused)
		return
	}
	hold.state, hold.endedByCall = callOver, true
	c.state, c.body.released = callWaiting, true
}
