package display

import (
	"time"

	coordv1 "coordd.dev/api/coord/v1"
)

// HasLease reports whether a party expires at a known time. A Redis key may have no TTL, and a waiting
// Redis client keeps its place for as long as it polls.
func HasLease(p *coordv1.Party) bool { return !p.GetRedis() || p.GetTtl().AsDuration() > 0 }

// LeaseLeft returns the time until the lease of a party ends, unless it is renewed.
func LeaseLeft(p *coordv1.Party) time.Duration {
	return max(0, p.GetTtl().AsDuration()-p.GetRenewed().AsDuration())
}

// MayBeDead reports whether a party has missed a renewal of its lease. Redis clients do not renew, so it is
// false for them.
func MayBeDead(p *coordv1.Party) bool {
	return !p.GetRedis() && missedRenewal(p.GetTtl().AsDuration(), LeaseLeft(p))
}

// SessionMayBeDead is MayBeDead for an entry of the list of sessions, which has no Redis clients.
func SessionMayBeDead(s *coordv1.Session) bool {
	return missedRenewal(s.GetTtl().AsDuration(), s.GetRemaining().AsDuration())
}

// missedRenewal reports whether a client has missed a lease renewal. Clients renew after a third of the TTL,
// so a renewal is overdue if less than half of the TTL is left.
func missedRenewal(ttl, left time.Duration) bool { return left < ttl/2 }
