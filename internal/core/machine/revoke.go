package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
)

// This file takes a single hold away from its client (rule A9).

// RevokeHoldResult is the result of a RevokeHold.
type RevokeHoldResult struct {
	// Code is Done, NotFound if the call does not hold the object, Busy for a key without a TTL
	// unless Now is set, or Invalid before core.VersionOfRevokeHold. Only Done changes anything.
	Code core.Code

	EndsWithin     int64 // nanoseconds after which the hold has ended at the latest; 0 if it has ended
	SessionRevoked bool  // the session of the hold is revoked as a whole
	OtherObjects   int   // how many more objects the hold has, because it is a LockAll
}

// revokeHold takes a hold away, at once or by asking its client for it.
func (m *Machine) revokeHold(r *RevokeHold) RevokeHoldResult {
	if m.version < core.VersionOfRevokeHold {
		return RevokeHoldResult{Code: core.Invalid}
	}
	h, ok := m.sessions.Hold(r.Hold)
	if !ok || armOn(h.Arms, r.On) < 0 {
		return RevokeHoldResult{Code: core.NotFound}
	}
	out := RevokeHoldResult{Code: core.Done, OtherObjects: len(h.Arms) - 1}
	l, _ := m.sessions.Lease(r.Hold.Session)
	switch {
	case h.DelayedUntil != 0 && r.Now: // no client has it any more
		m.release(r.Hold, EndRevoked)
		return out
	case h.DelayedUntil != 0:
		out.EndsWithin = max(1, int64(h.DelayedUntil-m.clock))
		return out
	case l.Key != nil && l.TTL == 0 && !r.Now:
		return RevokeHoldResult{Code: core.Busy}
	case l.Key != nil:
		m.revoke(&Revoke{Session: r.Hold.Session, Now: r.Now})
	case r.Now:
		m.takeHold(r.Hold)
	default:
		m.recallHold(r.Hold, l.TTL)
	}
	st, live := m.sessions.Live(r.Hold.Session)
	out.SessionRevoked = !live || st.Revoked
	if _, stays := m.sessions.Hold(r.Hold); stays {
		out.EndsWithin = max(1, int64(m.latestEnd(r.Hold, &h, st, l.TTL)-m.clock))
	}
	return out
}

// recallHold asks a client to release a hold within one TTL. Repeating the request does not extend the
// deadline.
func (m *Machine) recallHold(id core.ID, ttl int64) {
	switch {
	case m.isRevoked(id):
	case m.sessions.Unary(id.Session):
		m.revoke(&Revoke{Session: id.Session})
	default:
		m.sessions.Recall(id, m.clock+core.Clock(ttl))
		m.answer(id, core.Recalled, 0)
	}
}

// takeHold ends a hold and leaves the result Revoked in its place, so that the client learns of it
// after a lost stream too.
func (m *Machine) takeHold(id core.ID) {
	m.endHold(id, EndRevoked, attempt{reason: revokedAttempt, revoked: true})
	if m.sessions.Unary(id.Session) {
		m.revoke(&Revoke{Session: id.Session})
		return
	}
	m.answerAndStore(id, session.StoredResult{Code: core.Revoked})
}

// revokedAttempt is the reason of a dead letter whose hold was taken away. It is part of the
// replicated state, like the texts of defaultReason.
const revokedAttempt = "an operator revoked the delivery"

// latestEnd returns when a revoked hold ends if its client renews for as long as it can, and never
// gives the hold back.
func (m *Machine) latestEnd(id core.ID, h *session.Hold, st session.State, ttl int64) core.Clock {
	lastRenewal := st.RenewedAt
	if deadline, ok := m.sessions.Recalled(id); ok && !st.Revoked {
		lastRenewal = deadline
	}
	o := h.Options.Get()
	return max(lastRenewal+core.Clock(ttl+o.Delay), h.Since+core.Clock(o.MinHold))
}

// isRevoked reports whether an operator has asked for a hold, or for all holds of its session.
func (m *Machine) isRevoked(id core.ID) bool {
	st, _ := m.sessions.State(id.Session)
	_, recalled := m.sessions.Recalled(id)
	return st.Revoked || recalled
}

// isAboutTakenHold reports whether an op of a stream needs a hold that takeHold has ended while the
// op was under way. Its answer is Over, after which clients handle it like any call about a lost hold.
func (m *Machine) isAboutTakenHold(s core.SessionID, op *Op) bool {
	switch op.Type {
	case OpRelease, OpReleaseSlots, OpProclaim, OpTransfer, OpComplete, OpAck, OpNack, OpCondWait:
		r, _ := m.sessions.Result(core.ID{Session: s, Seq: op.Target})
		return r.Code == core.Revoked
	default:
		return false
	}
}
