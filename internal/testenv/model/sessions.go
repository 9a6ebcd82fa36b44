package model

import (
	"fmt"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// This is the model of sessions and their streams.

func (m *Model) newSessionID() core.SessionID {
	m.reachedIf(m.opensAt != 0 && m.opensAt <= m.Clock, "a session after a restore")
	m.LastSession++
	return m.LastSession
}

func (m *Model) endSession(s *Session, how machine.Ending) {
	for _, c := range m.sessionWaits(s) {
		m.cancelWait(c, "its session's end")
		m.reachedUnary(s, "unary ended with a parked call")
	}
	m.returnBalances(s)
	for _, c := range m.Calls {
		if c.Session == s && c.State == Held {
			m.letGo(c, how)
		}
	}
	if s.Key != nil {
		m.forgetKey(s, how)
		return
	}
	s.revoked = s.revoked || how == machine.EndRevoked
	s.HasEnded, s.forgetAt = true, max(m.Clock+int64(60e9), m.lastDelay(s)+1)
	s.delayed = s.forgetAt > m.Clock+int64(60e9)
	s.isForgotten = how == machine.EndLeft && m.lastDelay(s) == 0
	s.requests, s.ended = nil, nil
	m.numEnded++
	m.record("ended %d revoked %v", s.ID, s.revoked)
}

func (m *Model) revoke(r *machine.Revoke) {
	s := m.Session(r.Session)
	if s == nil || s.HasEnded {
		m.record("revoke %d not found", r.Session)
		return
	}
	m.record("revoke %d done", r.Session)
	if r.Now || s.Key != nil && s.Key.Place {
		m.endSession(s, machine.EndRevoked)
		return
	}
	if m.markRevoked(s); s.Key == nil {
		m.recallHolds(s)
	}
}

func (m *Model) recallHolds(s *Session) {
	for seq := core.Seq(1); seq <= s.Last; seq++ {
		if c := m.Call(s, seq); c != nil && c.State == Held {
			m.answer(s, seq, core.Recalled, 0)
		}
	}
}

func (m *Model) refuseAttach(a *machine.Attach, r machine.Refusal) {
	m.record("refused %d/%d: %d", a.Instance, a.Epoch, r)
}

func listed(ranges []machine.Range, seq core.Seq) bool {
	return slices.ContainsFunc(ranges, func(r machine.Range) bool { return r.First <= seq && seq <= r.Last })
}

func (m *Model) attach(a *machine.Attach) {
	if a.Session == 0 {
		m.openSession(a)
		return
	}
	s := m.Session(a.Session)
	switch {
	case s == nil || s.HasEnded && !s.revoked:
		m.refuseAttach(a, machine.RefusedOver)
		return
	case s.HasEnded:
		m.refuseAttach(a, machine.RefusedRevoked)
		return
	case s.secret != a.Secret || s.Instance != a.Instance || s.unary || s.Key != nil:
		m.refuseAttach(a, machine.RefusedNotYours)
		return
	case a.Epoch <= s.Epoch:
		m.refuseAttach(a, machine.RefusedOldEpoch)
		return
	}
	s.Epoch = a.Epoch
	for _, c := range m.sessionWaits(s) {
		if !listed(a.Wanted, c.Seq) {
			m.cancelWait(c, "an attach")
		}
	}
	for _, c := range m.Calls {
		switch {
		case c.Session != s || listed(a.Wanted, c.Seq):
		case c.State == Held:
			m.letGo(c, machine.EndReleased)
		default:
			c.State = Closed
		}
	}
	m.record("attached %d to %d/%d last %d replaced %d gone %v []", s.ID, a.Instance, a.Epoch, s.Last, 0, false)
	for seq := core.Seq(1); seq <= s.Last; seq++ {
		if listed(a.Wanted, seq) {
			m.answerRetry(s, seq)
		}
	}
	if s.revoked {
		m.recallHolds(s)
		return
	}
	for _, c := range m.recalledCalls(s) {
		m.reached["recalled again"]++
		m.answer(s, c.Seq, core.Recalled, 0)
	}
}

func (m *Model) openSession(a *machine.Attach) {
	if m.Clock < m.opensAt {
		m.refuseAttach(a, machine.RefusedRestored)
		return
	}
	old := m.Session(a.Replaces)
	if old != nil && (old.secret != a.ReplacesSecret || old.Instance != a.Instance || old.unary || old.Key != nil) {
		m.refuseAttach(a, machine.RefusedNotYours)
		return
	}
	if m.exceeded(a.Client, quota.Sessions, 1, 1).Limit != 0 {
		if old == nil || old.HasEnded {
			m.refuseAttach(a, machine.RefusedLimit)
			return
		}
		m.reached["replaced a session at the quota"]++
	}
	var left []string
	var last core.Seq
	gone := a.Replaces != 0 && old == nil
	if old != nil {
		left, last = m.replaceSession(old, a.Wanted), old.Last
	}
	s := &Session{
		ID: m.newSessionID(), secret: a.Secret, Instance: a.Instance,
		Epoch: a.Epoch, TTL: a.TTL, RenewedAt: m.Clock, metadata: a.Metadata, client: a.Client,
	}
	m.Sessions = append(m.Sessions, s)
	m.record("attached %d to %d/%d last %d replaced %d gone %v %v", s.ID, a.Instance, a.Epoch, 0, last, gone, left)
}

// replaceSession ends a session, and returns the outcomes of the wanted calls.
func (m *Model) replaceSession(old *Session, wanted []machine.Range) (left []string) {
	if !old.HasEnded {
		m.endSession(old, machine.EndReplaced)
		if m.lastDelay(old) > 0 {
			m.reached["replaced with a lock-delay"]++
		}
	}
	for seq := core.Seq(1); seq <= old.Last; seq++ {
		if !listed(wanted, seq) {
			continue
		}
		r := result{code: core.Over}
		if c := m.Call(old, seq); c != nil && c.State == Kept {
			r = c.result
		}
		if r.data != "" {
			m.reached["an element for the successor"]++
		}
		if r.arm > 0 {
			m.reached["a result of a wait for the successor"]++
		}
		left = append(left, fmt.Sprintf("%d:%d:%d:%d:%q", seq, r.code, r.value, r.arm, r.data))
	}
	return left
}

func (m *Model) answerRetry(s *Session, seq core.Seq) {
	switch c := m.Call(s, seq); {
	case c == nil:
		m.answer(s, seq, core.Over, 0)
	case c.State == Parked:
		m.reached["joined"]++
	case c.State == Held:
		m.reached["granted again"]++
		if c.arm > 0 {
			m.reached["granted again, a later arm"]++
		}
		if ch, _ := m.heldBy(c); ch != nil {
			m.reached["a delivery again"]++
		}
		m.recordGrant(c, "")
	case c.State == Kept:
		m.reached["result again"]++
		if c.data != "" {
			m.reached["an element again"]++
			if c.value != 0 {
				m.reached["a map's value again"]++
			}
		}
		if c.arm > 0 {
			m.reached["a later arm's result again"]++
		}
		m.answerResult(s, seq, c.result)
		m.events[len(m.events)-1] += timeLeftText(c.expiresIn)
	}
}

func (m *Model) applyFrame(f *machine.Frame) {
	cut := func(r machine.Refusal) { m.record("cut %d epoch %d: %d", f.Session, f.Epoch, r) }
	s := m.Session(f.Session)
	switch {
	case s == nil || s.HasEnded && !s.revoked:
		cut(machine.RefusedOver)
		return
	case s.HasEnded:
		cut(machine.RefusedRevoked)
		return
	case s.Epoch != f.Epoch || s.unary || s.Key != nil:
		m.reached["frame of an old stream"]++
		cut(machine.RefusedOldEpoch)
		return
	}
	for _, c := range m.Calls {
		if c.Session == s && c.State == Kept && listed(f.Acked, c.Seq) {
			c.State = Closed
		}
	}
	for i := range f.Ops {
		op := &f.Ops[i]
		switch {
		case s.HasEnded:
			cut(machine.RefusedOver)
			return
		case op.Seq > s.Last+1:
			cut(machine.RefusedGap)
			return
		case op.Seq <= s.Last:
			m.answerRetry(s, op.Seq)
		case m.needsTakenHold(s, op):
			m.reached["op about a taken hold"]++
			s.Last = op.Seq
			m.answer(s, op.Seq, core.Over, 0)
		default:
			s.Last = op.Seq
			m.execute(s, op)
			m.serveWaiters()
		}
	}
}
