package model

import (
	"fmt"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This is the model of rule A9.

func (m *Model) revokeHold(r *machine.RevokeHold) {
	i := slices.IndexFunc(m.Calls, func(c *Call) bool {
		return c.Session.ID == r.Hold.Session && c.Seq == r.Hold.Seq && c.State == Held &&
			slices.ContainsFunc(c.Arms, func(a core.Arm) bool { return a.On == r.On })
	})
	var out machine.RevokeHoldResult
	switch {
	case i < 0:
		out.Code = core.NotFound
	case m.Calls[i].Session.TTL == 0 && !r.Now:
		out.Code = core.Busy
	default:
		out = m.revokeCall(m.Calls[i], r.Now)
		m.reached[fmt.Sprintf("revoked a hold of kind %d", r.On.Kind)]++
	}
	m.reached[fmt.Sprintf("revoke hold: code %d", out.Code)]++
	m.record("revoke hold %+v", out)
}

func (m *Model) revokeCall(c *Call, now bool) machine.RevokeHoldResult {
	s, out := c.Session, machine.RevokeHoldResult{Code: core.Done, OtherObjects: len(c.Arms) - 1}
	if c.DelayedUntil != 0 {
		m.reached[fmt.Sprintf("revoked in its delay, now %v, session ended %v", now, s.HasEnded)]++
		if now {
			m.release(c, machine.EndRevoked)
		} else {
			out.EndsWithin = c.DelayedUntil - m.Clock
		}
		return out
	}
	switch {
	case s.Key != nil && (now || s.Key.Place):
		m.reached["key revoked at once"]++
		m.endSession(s, machine.EndRevoked)
		out.SessionRevoked = true
		return out
	case s.Key != nil:
		m.markRevoked(s)
	case now:
		m.takeHold(c)
	case s.revoked || c.recalledUntil != 0:
		m.reached["revoked again"]++
	case s.unary:
		m.markRevoked(s)
		m.recallHolds(s)
	default:
		c.recalledUntil = m.Clock + s.TTL
		m.answer(s, c.Seq, core.Recalled, 0)
	}
	if out.SessionRevoked = s.revoked; !now {
		lastRenewal := c.recalledUntil
		if s.revoked {
			lastRenewal = s.RenewedAt
		}
		out.EndsWithin = max(lastRenewal+s.TTL+c.LockDelay, c.since+c.minHold) - m.Clock
	}
	return out
}

func (m *Model) takeHold(c *Call) {
	c.reason = "an operator revoked the delivery"
	m.release(c, machine.EndRevoked)
	if !c.Session.unary {
		m.answerAndStore(c.Session, c.Seq, core.Revoked, 0)
		return
	}
	c.Session.request(c.Session.RequestID(c.Seq)).code = core.Revoked
	m.markRevoked(c.Session)
	m.recallHolds(c.Session)
}

// recalledCalls returns the holds that a session was asked for one by one, and still has.
func (m *Model) recalledCalls(s *Session) (calls []*Call) {
	for seq := core.Seq(1); seq <= s.Last; seq++ {
		if c := m.Call(s, seq); c != nil && c.State == Held && c.recalledUntil != 0 {
			calls = append(calls, c)
		}
	}
	return calls
}

// needsTakenHold reports whether an op is about a hold that an operator has taken away.
func (m *Model) needsTakenHold(s *Session, op *machine.Op) bool {
	c := m.Call(s, op.Target)
	return op.Type != machine.OpEnd && c != nil && c.State == Kept && c.code == core.Revoked
}
