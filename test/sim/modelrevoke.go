package main

import (
	"maps"
	"slices"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// The functions in this file are about single holds that an operator revokes (rule A9).

// revokeHold revokes a random hold. The command might arrive just as the client releases the hold, and
// might be delivered twice.
func (w *world) revokeHold() {
	n := w.log.leader
	holds := slices.SortedFunc(maps.Values(w.model.holds), func(a, b *holdState) int { return a.id.Compare(b.id) })
	if n == nil || n.paused || len(holds) == 0 {
		return
	}
	h := holds[w.faultRand.IntN(len(holds))]
	c := &machine.RevokeHold{Hold: h.id, On: h.arms[w.faultRand.IntN(len(h.arms))].On, Now: chance(w.faultRand, 2)}
	w.tracef("an operator revokes hold %v of %s, at once: %v", c.Hold, c.On.Name, c.Now)
	for range 1 + w.faultRand.IntN(2) {
		n.submit(command{data: machine.AppendCommand(nil, c)})
	}
}

func (m *logModel) readRevokeHold(w *world, c *machine.RevokeHold, r machine.RevokeHoldResult) {
	var h *holdState
	for _, x := range m.state(c.On).holds {
		if x.id == c.Hold {
			h = x
		}
	}
	key := m.key(c.Hold.Session)
	switch {
	case m.version < core.VersionOfRevokeHold, key != nil && r.Code == core.Busy:
		return // the ledger finds any effect
	case (h != nil) != (r.Code == core.Done):
		w.failf("revoke: the answer for hold %v is %q; does it exist: %v", c.Hold, codeText(r.Code), h != nil)
		return
	case h == nil:
		return
	case key != nil:
		m.revokeKey(w, key, c.Now)
		return
	}
	s := m.sessions[c.Hold.Session]
	if s.requests != nil && h.delayedUntil == 0 {
		m.readRevoke(w, &machine.Revoke{Session: c.Hold.Session})
	}
	if c.Now {
		m.takeHold(w, s, h)
	} else if endsBy := m.clock + core.Clock(r.EndsWithin); h.endsBy == 0 || endsBy < h.endsBy {
		h.endsBy = endsBy
		w.coverage.hit(reachedHoldRecalled)
	}
}

// readRenewals notes the sessions that are revoked because they have kept a revoked hold for too long.
func (m *logModel) readRenewals(r *machine.Renew, result any, now core.Clock) {
	answers, _ := result.([]machine.Renewal)
	for i, answer := range answers {
		switch s := m.sessions[r.Sessions[i]]; {
		case answer == machine.Renewed:
			s.renewedAt = now
		case answer == machine.RenewalRevoked && !s.revoked:
			s.revoked, s.endsBy = true, m.clock+s.ttl
		}
	}
}

func (m *logModel) takeHold(w *world, s *sessionState, h *holdState) {
	w.coverage.hit(reachedHoldTaken)
	m.removeHold(h)
	if h.delayedUntil != 0 { // the delivery has ended, so its element gets the default reason
		return
	}
	m.attempt.reason = "an operator revoked the delivery"
	m.taken[h.key] = true
	for _, q := range s.requests {
		if q.key == h.key {
			m.endRequest(s, q)
		}
	}
}

// checkRevokedHolds checks that each revoked hold ends within the time that the operator was told. A lock-delay may
// end later, because it begins with the entry that finds the lease over.
func (m *logModel) checkRevokedHolds(w *world) {
	for _, h := range m.holds {
		if h.endsBy != 0 && m.clock >= h.endsBy && (h.delay == 0 || h.delayedUntil == 0) {
			w.failf("revoke: hold %v still exists after %v", h.id, time.Duration(h.endsBy))
		}
	}
}

// isTakenAway reports whether an operator has ended a hold at once, so that its client may still use it beside
// the next holder.
func (m *logModel) isTakenAway(x believedHold) bool {
	return m.endedAtOnce[x.sessionID()] || len(m.taken) > 0 && m.taken[x.logID()]
}
