package clientsession

import "time"

const (
	exitMarginDivisor    = 50
	minExitMargin        = 100 * time.Millisecond
	maxExitMarginDivisor = 20
	delayDriftDivisor    = 50 // 2% of a lock delay is reserved for clock drift
)

// AwaitWork returns the time by which the work under a lost hold must have stopped (rule A10). Call it
// when the hold receives Lost, with the last deadline of the hold's session.
//
// Replacing a session frees its holds. The Session therefore postpones the replacement until it can no
// longer cause a grant before the returned time, or until WorkStopped is called.
func (s *Session) AwaitWork(deadline, lockDelay time.Duration) (stopBy time.Duration) {
	ttl := s.cfg.TTL
	free := s.now + ttl/marginDivisor // even after a late notice
	s.workUntil = max(s.workUntil, free)
	if s.now >= deadline { // otherwise the cluster has reported that the hold is already gone
		expiry := deadline + s.cfg.EndEarly + s.margin
		s.workUntil = max(s.workUntil, expiry)
		free = max(free, expiry+lockDelay-lockDelay/delayDriftDivisor)
	}
	return free - min(max(ttl/exitMarginDivisor, minExitMargin), ttl/maxExitMarginDivisor)
}

// WorkStopped reports that the work of all earlier AwaitWork calls has stopped.
func (s *Session) WorkStopped() { s.workUntil = 0 }

// opensAt returns the earliest time at which a new session may be opened.
func (s *Session) opensAt() time.Duration { return max(s.notBefore, s.workUntil) }
