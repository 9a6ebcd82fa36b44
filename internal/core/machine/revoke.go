package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
)

// This file implements revoking a single hold (rule A9).

// RevokeHoldResult is the result of a RevokeHold.
type RevokeHoldResult struct {
	// Code is Done on success, which is the only case that changes the state. It is NotFound if the call
	// does not hold the object, Busy if the hold is a Redis key without a TTL and Now is not set, and
	// Invalid before core.VersionOfRevokeHold.
	Code core.Code

	EndsWithin     int64 // maximum time until the hold ends, in nanoseconds; 0 if it has already ended
	SessionRevoked bool  // the hold's whole session is revoked
	OtherObjects   int   // number of other objects in the hold, if it is a LockAll
}

// revokeHold revokes a hold, either immediately or by asking its client to release it.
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
	case h.DelayedUntil != 0 && r.Now: // only a lock-delay or minimum hold time remains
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

// takeHold ends a hold immediately and stores the result Revoked, so that the client is notified even
// if its stream breaks.
func (m *Machine) takeHold(id core.ID) {
	m.endHold(id, EndRevoked, attempt{Reason: revokedAttempt, revoked: true})
	if m.sessions.Unary(id.Session) {
		m.revoke(&Revoke{Session: id.Session})
		return
	}
	m.answerAndStore(id, session.StoredResult{Code: core.Revoked})
}

// revokedAttempt is the dead-letter reason for an element whose hold was revoked. Like the strings in
// defaultReason, it is part of the replicated state.
const revokedAttempt = "an operator revoked the delivery"

// latestEnd returns the latest time at which a revoked hold can end, assuming that its client keeps
// renewing and never releases it.
func (m *Machine) latestEnd(id core.ID, h *session.Hold, st session.State, ttl int64) core.Clock {
	lastRenewal := st.RenewedAt
	if deadline, ok := m.sessions.Recalled(id); ok && !st.Revoked {
		lastRenewal = deadline
	}
	o := h.Options.Get()
	return max(lastRenewal+core.Clock(ttl+o.Delay), h.Since+core.Clock(o.MinHold))
}

// isRevoked reports whether an operator has revoked a hold or its whole session.
func (m *Machine) isRevoked(id core.ID) bool {
	st, _ := m.sessions.State(id.Session)
	_, recalled := m.sessions.Recalled(id)
	return st.Revoked || recalled
}

// isAboutTakenHold reports whether an op from a stream refers to a hold that takeHold ended while the
// op was in flight. Such an op gets the result Over, which clients handle like any other call on a
// lost hold.
func (m *Machine) isAboutTakenHold(s core.SessionID, op *Op) bool {
	switch op.Type {
	case OpRelease, OpReleaseSlots, OpProclaim, OpTransfer, OpComplete, OpAck, OpNack, OpCondWait:
		r, _ := m.sessions.Result(core.ID{Session: s, Seq: op.Target})
		return r.Code == core.Revoked
	default:
		return false
	}
}
