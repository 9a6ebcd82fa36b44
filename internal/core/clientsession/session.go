package clientsession

import "time"

const (
	minMargin     = 50 * time.Millisecond
	marginDivisor = 10 // the safety margin is TTL/10, which tolerates clock rates that differ by up to 5%
	maxRest       = time.Second

	renewDivisor      = 3 // a lease is renewed every TTL/3
	renewRetryDivisor = 10
	renewEarlyDivisor = 12
)

// A Session manages the client side of a session with the cluster. If the cluster session is lost, the
// Session opens a new one and moves the user's calls to it.
//
// A Session is not safe for concurrent use. Every now parameter is the time elapsed since a fixed
// starting point, and must include time spent in system suspend.
type Session struct {
	cfg    Config
	margin time.Duration
	now    time.Duration // time of the latest input; never decreases

	lastCall CallID
	calls    map[CallID]*call // unfinished calls
	events   []Event          // events that TakeEvents has not returned yet

	// A call is in at most one of these lists.
	queue           list // new calls and Ends, in the order in which the user made them
	retries         list // calls to resend before those in queue, in ID order
	retriesUnsorted bool // the retries list must be sorted before its next use
	deferred        list // calls that wait for the next session, because the current one is revoked

	current    currentSession
	stream     stream
	lossReason Reason // why the previous session was lost; 0 if there was none

	replaced sessionKey // the lost session that the next Attach replaces
	inDoubt  []*call    // that session's unresolved calls, in ID order

	notBefore     time.Duration // no session is opened before this time
	restsForLease bool          // notBefore is the old lease's expiry; a new call cancels this delay
	workUntil     time.Duration // like notBefore, but set by AwaitWork
	closeCall     *call         // the Close call, or nil
	closed        bool          // Close is complete
}

// A sessionKey identifies a session and proves that the client owns it.
type sessionKey struct {
	id     uint64 // 0 if there is no session
	secret Secret
}

// A currentSession is the session that is open in the cluster. Its id is 0 if none is open.
type currentSession struct {
	sessionKey
	deadline  time.Duration
	renewedAt time.Duration // start of the Attach or Renew call that the deadline is based on
	triedAt   time.Duration // start of the latest Renew call
	revoked   bool
	numHeld   int // number of calls in the held phase
	lastSeq   uint64
	bySeq     map[uint64]*call // in-flight and held calls; a call whose End was sent appears under both seqs
}

// New returns a Session that has not been opened yet. The TTL must exceed the safety margin plus
// cfg.EndEarly. With a shorter TTL, every session is lost immediately.
func New(cfg Config) *Session {
	return &Session{
		cfg:     cfg,
		margin:  max(cfg.TTL/marginDivisor, minMargin),
		calls:   make(map[CallID]*call),
		current: currentSession{bySeq: make(map[uint64]*call)},
	}
}

// Current returns the open session's ID and deadline. The ID is 0 if no session is open. The cluster
// keeps the session's holds at least until the deadline, at which point the client treats them as
// lost.
func (s *Session) Current() (id uint64, deadline time.Duration) {
	return s.current.id, s.current.deadline
}

// LossReason returns the reason why a session was most recently lost, or 0 if no session has been
// lost.
func (s *Session) LossReason() Reason { return s.lossReason }

// Margin returns the safety margin for a lease. The client abandons a session this long before its
// lease expires (rule A4).
func (s *Session) Margin() time.Duration { return s.margin }

// StopTime returns how long the program has to stop its work after losing a hold. The client waits
// this long before it lets other clients acquire the object (rule A5).
func (s *Session) StopTime() time.Duration { return s.cfg.EndEarly + min(s.margin, maxRest) }

// TakeEvents returns the events since the previous call to TakeEvents, in order.
func (s *Session) TakeEvents() []Event {
	events := s.events
	s.events = nil
	return events
}

// Advance moves the clock forward to now, and marks the session as lost if its deadline has been
// reached. It returns the clock's new value, which never decreases. Every method that takes a time
// calls Advance first, so expiry is always detected before new input is processed.
func (s *Session) Advance(now time.Duration) time.Duration {
	now = max(now, s.now)
	if s.isOpen() && now >= s.current.deadline {
		reason := ReasonExpired
		if due, _ := s.NextDue(); now-max(due, s.now) > s.margin {
			reason = ReasonPaused // this input arrived long after the time that NextDue returned
		}
		s.loseSession(now, reason)
	}
	s.now = now
	return now
}

// NextDue returns the next time at which Renew, Advance or Connect needs to be called. It returns
// false if there is nothing to do until the next input.
func (s *Session) NextDue() (at time.Duration, ok bool) {
	switch {
	case s.isOpen() && s.current.revoked:
		return s.current.deadline, true
	case s.isOpen():
		return min(s.current.deadline, s.renewDue()), true
	case !s.closed && s.stream.state == streamDown && s.now < s.opensAt():
		return s.opensAt(), true
	}
	return 0, false
}

// SessionEnded handles a definitive report that a session has ended. The server reports this by
// rejecting an Attach or a renewal, or by closing the stream.
func (s *Session) SessionEnded(now time.Duration, session uint64, reason Reason) {
	now = s.Advance(now)
	if s.isOpen() && session == s.current.id {
		s.loseSession(now, reason)
	}
}

func (s *Session) isOpen() bool { return s.current.id != 0 }

// Renew returns the lease if a renewal is due. Renewals are due every TTL/3, and are retried after
// TTL/10 if there is no response.
func (s *Session) Renew(now time.Duration) (Lease, bool) {
	now = s.Advance(now)
	if !s.isRenewable() || now < s.renewDue() {
		return Lease{}, false
	}
	return s.tryRenewal(now), true
}

// RenewEarly returns the lease if a renewal is due within TTL/12 and none is in flight. Use it to
// piggyback on a Renew call for other sessions. Sessions that are renewed together will also be due
// together next time.
func (s *Session) RenewEarly(now time.Duration) (Lease, bool) {
	now = s.Advance(now)
	outstanding := s.current.triedAt > s.current.renewedAt
	if !s.isRenewable() || outstanding || now < s.renewDue()-s.cfg.TTL/renewEarlyDivisor {
		return Lease{}, false
	}
	return s.tryRenewal(now), true
}

// RenewNow returns the lease even if no renewal is due. It returns false if there is no session that
// could be renewed.
func (s *Session) RenewNow(now time.Duration) (Lease, bool) {
	if now = s.Advance(now); !s.isRenewable() {
		return Lease{}, false
	}
	return s.tryRenewal(now), true
}

// RetryRenewal is like RenewNow, but returns false unless the latest renewal still awaits its response.
func (s *Session) RetryRenewal(now time.Duration) (Lease, bool) {
	if s.current.triedAt <= s.current.renewedAt {
		return Lease{}, false
	}
	return s.RenewNow(now)
}

func (s *Session) isRenewable() bool { return s.isOpen() && !s.current.revoked }

func (s *Session) tryRenewal(now time.Duration) Lease {
	s.current.triedAt = now
	return Lease{Session: s.current.id, Secret: s.current.secret, Start: now}
}

func (s *Session) renewDue() time.Duration {
	due := s.current.renewedAt + s.cfg.TTL/renewDivisor
	if s.current.triedAt > s.current.renewedAt { // the latest Renew call has not succeeded yet
		due = max(due, s.current.triedAt+s.cfg.TTL/renewRetryDivisor)
	}
	return due
}

// Renewed handles the response to the Renew call that carried lease.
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

// extendDeadline extends the deadline after a successful Attach or Renew. The new deadline is measured
// from the start of the call, because that is the earliest time at which the cluster could have
// renewed the lease (rule A4).
func (s *Session) extendDeadline(start time.Duration) {
	s.current.renewedAt = max(s.current.renewedAt, start)
	s.current.deadline = max(s.current.deadline, start+s.cfg.TTL-s.margin-s.cfg.EndEarly)
}

// revoke handles a report that the session has been revoked and can no longer be renewed. It asks the
// user to stop work and release every hold. From then on, only calls that operate on an existing hold
// are sent. Other calls wait for the next session.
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

// leaveRevoked abandons a revoked session once it has no holds, so that waiting calls can continue in
// the next session.
func (s *Session) leaveRevoked(now time.Duration) {
	if s.isOpen() && s.current.revoked && s.current.numHeld == 0 && s.closeCall == nil {
		s.loseSession(now, ReasonRevoked)
	}
}

// loseSession permanently abandons the current session (rule A5).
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
	case lostHold: // give the program time to stop the work that the lost holds protected
		s.notBefore = now + s.StopTime()
	case s.restsForLease:
		s.notBefore = max(now, s.current.deadline) + s.cfg.EndEarly + s.margin // when the old lease expires
	}
	s.replaced = s.current.sessionKey
	clear(s.current.bySeq)
	s.current = currentSession{bySeq: s.current.bySeq}
	s.stream.state = streamDown
}

// SkipRest lets the client replace a lost session without waiting for the program to stop its work.
// Call it if none of the lost holds were in use (rule F6).
func (s *Session) SkipRest() {
	if !s.restsForLease {
		s.notBefore = s.now
	}
}

// carryCallsOver updates every call after the session is lost. It reports whether the user lost any
// holds.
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

// endWithClose finishes a call that is still active when Close ends the session. The call cannot be
// retried, because no new session will be opened.
func (s *Session) endWithClose(c *call, reason Reason) {
	switch {
	case c.phase == lost: // the user still has to call End
	case c == s.closeCall: // always the last call, since none can start after Close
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

// putInDoubt records that c might or might not have taken effect before the session was lost. The
// response to the next Attach reports the outcome.
func (s *Session) putInDoubt(c *call) {
	unlist(c)
	c.phase, c.endSeq = inDoubt, 0
	s.inDoubt = append(s.inDoubt, c)
}
