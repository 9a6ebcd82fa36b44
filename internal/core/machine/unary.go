package machine

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
)

// In a session without a stream, each call is a separate command, identified by a request id (rule B6).

// OpenResult is the result of an Open: the session, or the reason why it was rejected.
type OpenResult struct {
	Session core.SessionID
	Refusal Refusal
	OpensIn int64  // for RefusedRestored: nanoseconds until sessions can open
	Limit   string // for RefusedLimit: the encoded quota.Usage
}

// CallResult is the result of a Call. Refusal is 0 if the session accepts the call. For OpEnd and
// OpLeave, Code is the response. All other calls receive their response as an event.
type CallResult struct {
	Refusal Refusal
	Code    core.Code
}

// openUnary opens a session without a stream. If the response is lost, no client renews the session, and
// it expires.
func (m *Machine) openUnary(o *Open) OpenResult {
	client, limit := m.admitSession(o.Client)
	switch {
	case m.cluster == "":
		return OpenResult{Refusal: RefusedUnready}
	case o.TTL < MinTTL || o.TTL > MaxTTL || len(o.Metadata) > core.MaxMetadata:
		return OpenResult{Refusal: RefusedInvalid}
	case limit != "":
		return OpenResult{Refusal: RefusedLimit, Limit: limit}
	}
	if refusal, wait := m.checkOpensAt(); refusal != 0 {
		return OpenResult{Refusal: refusal, OpensIn: wait}
	}
	m.sessionOpened()
	return OpenResult{Session: m.sessions.Open(session.Lease{Secret: o.Secret, TTL: o.TTL, Metadata: o.Metadata, Client: client}, 0, m.clock)}
}

// applyCall executes a call in a session without a stream. A call with a known request id is a retry,
// which is not executed again (rule B6).
func (m *Machine) applyCall(c *Call) CallResult {
	if refusal := m.checkCall(c); refusal != 0 {
		return CallResult{Refusal: refusal}
	}
	if c.Op.Type == OpLeave {
		m.endSession(c.Session, EndLeft)
		return CallResult{Code: core.Done}
	}
	was, known := m.sessions.Request(c.Session, c.Request)
	id := core.ID{Session: c.Session, Seq: was.Seq}
	switch {
	case !known:
		return m.applyNewCall(c)
	case c.Op.Type == OpEnd && was.Code == core.Revoked: // the client may not know yet that its hold was revoked
		return CallResult{Code: core.Revoked}
	case c.Op.Type == OpEnd:
		if m.cancelWait(id) {
			m.answer(id, core.Over, 0)
		} else {
			m.giveUp(id, c.Op.Unused)
		}
		return CallResult{Code: core.Done}
	case !m.isRetryOf(id, was.Digest, c):
		return CallResult{Refusal: RefusedReusedID}
	}
	m.answerRequestRetry(id, was, c.Op.Wait.Arms)
	return CallResult{}
}

// applyNewCall executes a call whose request id has no record.
func (m *Machine) applyNewCall(c *Call) CallResult {
	ends, used := c.Op.Type == OpEnd, m.sessions.UsedID(c.Session, c.Request)
	switch {
	case used && ends:
		return CallResult{Code: core.Done}
	case used:
		return CallResult{Refusal: RefusedForgottenID}
	case m.sessions.TooManyUsedIDs(c.Session, ends || c.Target != "" || c.Op.Type == OpAdd && c.Op.N < 0):
		return CallResult{Refusal: RefusedTooManyIDs}
	case ends: // the End may have overtaken its call on another connection, so that call must have no effect
		m.sessions.EndRequest(m.startRequest(c, 0), session.StoredResult{Code: core.Over}, m.clock)
		return CallResult{Code: core.Done}
	case m.refusesRevoked(c):
		return CallResult{Refusal: RefusedRevoked}
	}
	target, _ := m.sessions.Request(c.Session, c.Target)
	op := c.Op
	op.Target = target.Seq
	m.execute(m.startRequest(c, m.digestOf(c)), &op)
	return CallResult{}
}

// checkCall returns why a call is rejected, or 0 if its session accepts it.
func (m *Machine) checkCall(c *Call) Refusal {
	st, live := m.sessions.Live(c.Session)
	switch {
	case !live && st.Revoked:
		return RefusedRevoked
	case !live:
		return RefusedOver
	}
	switch l, _ := m.sessions.Lease(c.Session); {
	case !m.sessions.Unary(c.Session) || l.Secret != c.Secret:
		return RefusedNotYours
	case c.Op.Type != OpLeave && c.Request == "" || len(c.Request) > session.MaxRequestID:
		return RefusedInvalid
	}
	return 0
}

// refusesRevoked reports whether a call must be rejected because its session is revoked (rule A6).
func (m *Machine) refusesRevoked(c *Call) bool {
	switch st, _ := m.sessions.State(c.Session); {
	case !st.Revoked:
		return false
	case m.version >= core.VersionOfRevokedWaits && slices.ContainsFunc(c.Op.Wait.Arms, mayHold):
		return true
	case m.version < core.VersionOfIdleRevoked || c.Op.Type != OpWait:
		return false
	}
	for range m.queues.OfSession(c.Session) {
		return false
	}
	for range m.activeHolds(c.Session) {
		return false
	}
	return true // the session has no work left to finish
}

// cancelAcquisitions cancels the calls of a revoked session that are waiting for a hold. The client would otherwise
// start work before it learns of the revocation (rule A6).
func (m *Machine) cancelAcquisitions(s core.SessionID) {
	for _, id := range unlisted(m.queues.OfSession(s), nil) {
		if w, _ := m.queues.Get(id); slices.ContainsFunc(w.Arms, mayHold) && m.cancelWait(id) {
			m.answer(id, core.Over, core.SessionRevoked)
		}
	}
}

// mayHold reports whether an arm can result in a hold.
func mayHold(a core.Arm) bool {
	return AllowedInLockAll(a.On.Kind) || a.Ack || isCond(a) || a.On.Kind == core.Once && a.Side == core.SideNone
}

// startRequest assigns the session's next seq to a request.
func (m *Machine) startRequest(c *Call, digest uint64) core.ID {
	st, _ := m.sessions.State(c.Session)
	id := core.ID{Session: c.Session, Seq: st.LastSeq + 1}
	m.sessions.UseSeq(id)
	m.sessions.AddRequest(id, c.Request, digest)
	return id
}
