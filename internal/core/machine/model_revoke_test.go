package machine_test

import (
	"fmt"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This is the model of rule A9.

func (m *model) revokeHold(r *machine.RevokeHold) {
	i := slices.IndexFunc(m.calls, func(c *modelCall) bool {
		return c.s.id == r.Hold.Session && c.seq == r.Hold.Seq && c.state == held &&
			slices.ContainsFunc(c.arms, func(a core.Arm) bool { return a.On == r.On })
	})
	var out machine.RevokeHoldResult
	switch {
	case i < 0:
		out.Code = core.NotFound
	case m.calls[i].s.ttl == 0 && !r.Now:
		out.Code = core.Busy
	default:
		out = m.revokeCall(m.calls[i], r.Now)
		m.reached[fmt.Sprintf("revoked a hold of kind %d", r.On.Kind)]++
	}
	m.reached[fmt.Sprintf("revoke hold: code %d", out.Code)]++
	m.record("revoke hold %+v", out)
}

func (m *model) revokeCall(c *modelCall, now bool) machine.RevokeHoldResult {
	s, out := c.s, machine.RevokeHoldResult{Code: core.Done, OtherObjects: len(c.arms) - 1}
	if c.delayedUntil != 0 {
		m.reached[fmt.Sprintf("revoked in its delay, now %v, session ended %v", now, s.hasEnded)]++
		if now {
			m.release(c, machine.EndRevoked)
		} else {
			out.EndsWithin = c.delayedUntil - m.clock
		}
		return out
	}
	switch {
	case s.key != nil && (now || s.key.place):
		m.reached["key revoked at once"]++
		m.endSession(s, machine.EndRevoked)
		out.SessionRevoked = true
		return out
	case s.key != nil:
		m.markRevoked(s)
	case now:
		m.takeHold(c)
	case s.revoked || c.recalledUntil != 0:
		m.reached["revoked again"]++
	case s.unary:
		m.markRevoked(s)
		m.recallHolds(s)
	default:
		c.recalledUntil = m.clock + s.ttl
		m.answer(s, c.seq, core.Recalled, 0)
	}
	if out.SessionRevoked = s.revoked; !now {
		lastRenewal := c.recalledUntil
		if s.revoked {
			lastRenewal = s.renewedAt
		}
		out.EndsWithin = max(lastRenewal+s.ttl+c.delay, c.since+c.minHold) - m.clock
	}
	return out
}

func (m *model) takeHold(c *modelCall) {
	c.reason = "an operator revoked the delivery"
	m.release(c, machine.EndRevoked)
	if !c.s.unary {
		m.answerAndStore(c.s, c.seq, core.Revoked, 0)
		return
	}
	c.s.request(c.s.requestID(c.seq)).code = core.Revoked
	m.markRevoked(c.s)
	m.recallHolds(c.s)
}

// recalledCalls returns the holds that a session was asked for one by one, and still has.
func (m *model) recalledCalls(s *modelSession) (calls []*modelCall) {
	for seq := core.Seq(1); seq <= s.last; seq++ {
		if c := m.call(s, seq); c != nil && c.state == held && c.recalledUntil != 0 {
			calls = append(calls, c)
		}
	}
	return calls
}

// needsTakenHold reports whether an op is about a hold that an operator has taken away.
func (m *model) needsTakenHold(s *modelSession, op *machine.Op) bool {
	c := m.call(s, op.Target)
	return op.Type != machine.OpEnd && c != nil && c.state == kept && c.code == core.Revoked
}
