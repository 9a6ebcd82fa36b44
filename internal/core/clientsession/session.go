package clientsession

import "time"

const (
	minMargin     = 50 * time.Millisecond
	marginDivisor = 10 // of the TTL: covers clocks whose rates differ by up to 5%
	maxRest       = time.Second

	renewDivisor      = 3 // a lease is renewed every TTL/3
	renewRetryDivisor = 10
	renewEarlyDivisor = 12
)

// A Session is the client's side of its session with the cluster. It opens the next session when
// one is lost, and keeps the user's calls over that change.
//
// The methods are not safe for concurrent use. Each parameter now is the time since a fixed start,
// which must also count the time in which the machine was suspended.
type Session struct {
	cfg    Config
	margin time.Duration
	now    time.Duration // the latest time of an input; it never falls

	lastCall CallID
	calls    map[CallID]*call // without a final event
	events   []Event          // for TakeEvents

	// A call stands in one of these lists, or in none.
	queue           list // to be sent for the first time, and Ends; in the order of the user's calls
	retries         list // to be sent again, before all of queue; in the order of their ids
	retriesUnsorted bool // retries is not in that order
	deferred        list // calls for the next session, because the current one is revoked

	current    currentSession
	stream     stream
	lossReason Reason // of the session before; 0 if there was none

	replaced sessionKey // the lost session that the next Attach replaces
	inDoubt  []*call    // calls of that session without a final event, in the order of their ids

	notBefore     time.Duration // no session is opened before this time
	restsForLease bool          // notBefore is the end of the old lease: a new call ends that pause
	closeCall     *call         // the call of Close, or nil
	closed        bool          // Close is complete
}

// A sessionKey names a session and proves that it is the client's own.
type sessionKey struct {
	id     uint64 // 0: none
	secret Secret
}

// A currentSession is the session that is open in the cluster, if its id is not 0.
type currentSession struct {
	sessionKey
	deadline  time.Duration
	renewedAt time.Duration // start of the Attach or Renew call that the deadline follows
	triedAt   time.Duration // start of the latest Renew call
	revoked   bool
	numHeld   int // calls in phase held
	lastSeq   uint64
	bySeq     map[uint64]*call // outstanding and held calls; a call with an End has two seqs
}

// New returns a Session that has not been opened yet. The TTL must be longer than the margin and
// cfg.EndEarly together, or each session would be lost at once.
func New(cfg Config) *Session {
	return &Session{
		cfg:     cfg,
		margin:  max(cfg.TTL/marginDivisor, minMargin),
		calls:   make(map[CallID]*call),
		current: currentSession{bySeq: make(map[uint64]*call)},
	}
}

// Current returns the id of the open session, 0 if there is none, and its deadline. The cluster keeps
// all holds of the session at any time before the deadline. At the deadline itself they count as lost.
func (s *Session) Current() (id uint64, deadline time.Duration) {
	return s.current.id, s.current.deadline
}

// LossReason returns why the latest lost session was lost, or 0.
func (s *Session) LossReason() Reason { return s.lossReason }

// Margin returns how long before the end of its lease a session is given up here (rule A4).
func (s *Session) Margin() time.Duration { return s.margin }

// StopTime returns how long the work under a hold has to stop after the hold has ended for the user, before
// the client lets others have it (rule A5).
func (s *Session) StopTime() time.Duration { return s.cfg.EndEarly + min(s.margin, maxRest) }

// TakeEvents returns what happened since it was last called, in order.
func (s *Session) TakeEvents() []Event {
	events := s.events
	s.events = nil
	return events
}

// Advance lets the time pass. At its deadline the session is lost. Each method with a time calls
// Advance first, so that a session whose deadline has passed is lost before the input is handled.
// It returns now, or the time of the last input if that is later.
func (s *Session) Advance(now time.Duration) time.Duration {
	now = max(now, s.now)
	if s.isOpen() && now >= s.current.deadline {
		reason := ReasonExpired
		if due, _ := s.NextDue(); now-max(due, s.now) > s.margin {
			reason = ReasonPaused // this input comes long after NextDue wanted one
		}
		s.loseSession(now, reason)
	}
	s.now = now
	return now
}

// NextDue returns when Renew, Advance or Connect will have something to do. ok is false if none of
// them will before another input.
func (s *Session) NextDue() (at time.Duration, ok bool) {
	switch {
	case s.isOpen() && s.current.revoked:
		return s.current.deadline, true
	case s.isOpen():
		return min(s.current.deadline, s.renewDue()), true
	case !s.closed && s.stream.state == streamDown && s.now < s.notBefore:
		return s.notBefore, true
	}
	return 0, false
}

// SessionEnded handles the definite answer that a session has ended: an Attach or a renewal was
// refused, or the server ended the stream for this reason.
func (s *Session) SessionEnded(now time.Duration, session uint64, reason Reason) {
	now = s.Advance(now)
	if s.isOpen() && session == s.current.id {
		s.loseSession(now, reason)
	}
}

func (s *Session) isOpen() bool { return s.current.id != 0 }

// Renew returns the lease if it has to be renewed now: every TTL/3, and TTL/10 after a Renew call
// without an answer.
func (s *Session) Renew(now time.Duration) (Lease, bool) {
	now = s.Advance(now)
	if !s.isRenewable() || now < s.renewDue() {
		return Lease{}, false
	}
	return s.tryRenewal(now), true
}

// RenewEarly returns the lease if it has to be renewed within the next TTL/12 and no Renew call is
// outstanding. Use it when a Renew call is made for other sessions anyway: sessions that are
// renewed together once are due together the next time.
func (s *Session) RenewEarly(now time.Duration) (Lease, bool) {
	now = s.Advance(now)
	outstanding := s.current.triedAt > s.current.renewedAt
	if !s.isRenewable() || outstanding || now < s.renewDue()-s.cfg.TTL/renewEarlyDivisor {
		return Lease{}, false
	}
	return s.tryRenewal(now), true
}

func (s *Session) isRenewable() bool { return s.isOpen() && !s.current.revoked }

func (s *Session) tryRenewal(now time.Duration) Lease {
	s.current.triedAt = now
	return Lease{Session: s.current.id, Secret: s.current.secret, Start: now}
}

func (s *Session) renewDue() time.Duration {
	due := s.current.renewedAt + s.cfg.TTL/renewDivisor
	if s.current.triedAt > s.current.renewedAt { // without an answer so far
		due = max(due, s.current.triedAt+s.cfg.TTL/renewRetryDivisor)
	}
	return due
}

// Renewed handles the answer to the Renew call that carried lease.
func (s *Session) Renewed(now time.Duration, lease Lease, r Renewal) {
	now = s.Advance(now)
	if !s.isOpen() || lease.Session != s.current.id || lease.Start > now {
		return
	}
	switch r {
	case Renewed:
		s.extendDeadline(lease.Start)
	case RenewalOver:
		s.loseSession(now, ReasonEnded)
	case RenewalRevoked:
		s.revoke(now)
	}
}

// extendDeadline counts an answered Attach or Renew call from its start, because the cluster may
// have stamped the session at any time since (rule A4).
func (s *Session) extendDeadline(start time.Duration) {
	s.current.renewedAt = max(s.current.renewedAt, start)
	s.current.deadline = max(s.current.deadline, start+s.cfg.TTL-s.margin-s.cfg.EndEarly)
}

// revoke handles the answer that the cluster will not renew the session any more. The user has to
// stop the work under all its holds. Calls that are not about a hold wait for the next session.
func (s *Session) revoke(now time.Duration) {
	if s.current.revoked {
		return
	}
	s.current.revoked = true
	for c, next := s.queue.first, (*call)(nil); c != nil; c = next {
		next = c.next
		if c.phase == queued && c.hold == nil && c != s.closeCall {
			unlist(c)
			s.deferred.push(c)
		}
	}
	var holds []*call
	// order-free: sorted below
	for _, c := range s.current.bySeq {
		if c.phase == held && !c.ending {
			holds = append(holds, c)
		}
	}
	sortCalls(holds)
	for _, c := range holds {
		s.recall(c, nil)
	}
	s.leaveRevoked(now)
}

// leaveRevoked gives up a revoked session without holds, so that waiting calls go on in the next
// one.
func (s *Session) leaveRevoked(now time.Duration) {
	if s.isOpen() && s.current.revoked && s.current.numHeld == 0 && s.closeCall == nil {
		s.loseSession(now, ReasonRevoked)
	}
}

// loseSession ends the current session for good (rule A5).
func (s *Session) loseSession(now time.Duration, reason Reason) {
	switch {
	case s.closeCall != nil:
		reason = ReasonClosed
	case s.current.revoked:
		reason = ReasonRevoked
	case reason == 0:
		reason = ReasonEnded
	}
	s.lossReason = reason
	lostHold := s.carryCallsOver(reason)
	s.restsForLease = s.cfg.EndEarly > 0 && len(s.calls) == 0
	switch {
	case lostHold: // the work under it needs time to stop
		s.notBefore = now + s.StopTime()
	case s.restsForLease:
		s.notBefore = max(now, s.current.deadline) + s.cfg.EndEarly + s.margin // the end of the lease
	}
	s.replaced = s.current.sessionKey
	clear(s.current.bySeq)
	s.current = currentSession{bySeq: s.current.bySeq}
	s.stream.state = streamDown
}

// SkipRest ends the pause after a loss, in which the user's work stops. Call it if the user did not
// use any of the lost holds (rule F6).
func (s *Session) SkipRest() {
	if !s.restsForLease {
		s.notBefore = s.now
	}
}

// carryCallsOver decides for each call what the loss of the session means for it. It reports
// whether the user has lost a hold.
func (s *Session) carryCallsOver(reason Reason) (lostHold bool) {
	all := make([]*call, 0, len(s.calls))
	// order-free: sorted below
	for _, c := range s.calls {
		all = append(all, c)
	}
	sortCalls(all)
	for _, c := range all {
		lostHold = lostHold || c.phase == held && !c.ending
		if s.closeCall != nil {
			s.endWithClose(c, reason)
		} else {
			s.carryOver(c, reason)
		}
	}
	if s.closeCall != nil {
		s.inDoubt = nil
		s.stream.state = streamDown
		s.closed = true
	}
	return lostHold
}

// carryOver prepares a call for the next session (rule B8).
func (s *Session) carryOver(c *call, reason Reason) {
	switch {
	case c.phase == lost, c.phase == inDoubt: // nothing changes
	case c.phase == held && c.ending:
		s.putInDoubt(c) // others may see the hold until the old session is replaced
	case c.phase == held:
		s.loseHold(c, reason)
	case c.phase == queued && c.needsCurrent():
		s.finish(c, Event{Status: Lost, Reason: reason})
	case c.class != ClassChange && c.ending:
		s.finish(c, Event{Status: Ended})
	case c.phase == sent && c.class == ClassChange:
		s.putInDoubt(c)
	case c.phase == sent, c.list == &s.retries:
		s.retry(c)
	case c.list == &s.deferred:
		unlist(c)
		s.queue.push(c)
	}
}

// endWithClose ends a call with the last session of a client that was closed.
func (s *Session) endWithClose(c *call, reason Reason) {
	switch {
	case c.phase == lost: // the user still has to call End
	case c == s.closeCall: // the last one, since no call starts after Close
		s.finish(c, Event{Status: Ended})
	case c.phase == held && !c.ending:
		s.loseHold(c, reason)
	case c.phase == queued && c.needsCurrent():
		s.finish(c, Event{Status: Lost, Reason: reason})
	case c.phase == held, c.phase == queued, c.class != ClassChange:
		s.finish(c, Event{Status: Ended})
	default:
		s.finish(c, Event{Status: Unknown})
	}
}

// putInDoubt keeps c until the answer to the next Attach says what the lost session did with it.
func (s *Session) putInDoubt(c *call) {
	unlist(c)
	c.phase, c.endSeq = inDoubt, 0
	s.inDoubt = append(s.inDoubt, c)
}
