package machine

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/lock"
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
	if c.Op.Type == OpEnd {
		if was.Code == core.Revoked { // the client may not know yet that its hold was revoked
			return CallResult{Code: core.Revoked}
		}
		m.endRequest(c, was, known)
		return CallResult{Code: core.Done}
	}
	if known {
		id := core.ID{Session: c.Session, Seq: was.Seq}
		if m.version >= core.VersionOfRetryCheck && !m.isRetryOf(id, &c.Op) {
			return CallResult{Refusal: RefusedReusedID}
		}
		m.answerRequestRetry(id, was, c.Op.Wait.Arms)
		return CallResult{}
	}
	if c.Op.Type == OpWait && m.version >= core.VersionOfIdleRevoked && m.isRevokedAndIdle(c.Session) {
		return CallResult{Refusal: RefusedRevoked}
	}
	target, known := m.sessions.Request(c.Session, c.Target)
	op := c.Op
	if op.Target = 0; known {
		op.Target = target.Seq
	}
	m.execute(m.startRequest(c), &op)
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

// isRevokedAndIdle reports whether a revoked session has no work left to finish (rule A6).
func (m *Machine) isRevokedAndIdle(s core.SessionID) bool {
	if st, _ := m.sessions.State(s); !st.Revoked {
		return false
	}
	for range m.queues.OfSession(s) {
		return false
	}
	for range m.activeHolds(s) {
		return false
	}
	return true
}

// startRequest assigns the session's next seq to a request.
func (m *Machine) startRequest(c *Call) core.ID {
	st, _ := m.sessions.State(c.Session)
	id := core.ID{Session: c.Session, Seq: st.LastSeq + 1}
	m.sessions.UseSeq(id)
	m.sessions.AddRequest(id, c.Request)
	return id
}

// endRequest ends the call with the given request id. If the id is unknown, the End may have overtaken
// the call on another connection. endRequest then marks the id as used, so that the call has no effect
// when it arrives.
func (m *Machine) endRequest(c *Call, was session.RequestRecord, known bool) {
	if !known {
		m.sessions.EndRequest(m.startRequest(c), session.StoredResult{Code: core.Over})
		return
	}
	id := core.ID{Session: c.Session, Seq: was.Seq}
	if m.cancelWait(id) {
		m.answer(id, core.Over, 0)
		return
	}
	m.giveUp(id, c.Op.Unused)
}

// isRetryOf reports whether op can be a retry of the given call. It compares op with the objects that the call is
// waiting for or holds. A completed call leaves nothing to compare with, so any op counts as its retry.
func (m *Machine) isRetryOf(id core.ID, op *Op) bool {
	w, waits := m.queues.Get(id)
	h, holds := m.activeHold(id)
	if !waits && !holds {
		return true
	}
	arms := op.Wait.Arms // empty unless the op can wait
	all := op.Wait.Commit == core.CommitAll && len(arms) > 1
	switch {
	case waits:
		return all == (w.Commit == core.CommitAll && len(w.Arms) > 1) && slices.EqualFunc(arms, w.Arms, asksFor)
	case all:
		return slices.EqualFunc(arms, h.Arms, asksFor)
	}
	return len(h.Arms) == 1 && int(h.ArmIndex) < len(arms) && asksFor(arms[h.ArmIndex], h.Arms[0])
}

// asksFor reports whether a retry's arm requests the same object as a stored arm, in the same mode. It
// ignores permits and values, which can change during a hold.
func asksFor(retry, stored core.Arm) bool {
	if isCond(retry) {
		if isCond(stored) {
			return retry.On == stored.On && retry.Value == stored.Value // Value is the lock's name
		}
		retry = lock.Woken(retry) // a signal has moved the call to the lock's queue
	}
	return retry.On == stored.On && retry.Side == stored.Side && retry.Shared == stored.Shared
}

// answerRequestRetry responds to a retry with the current state of the original request. If that
// request is still waiting, the retry waits too.
func (m *Machine) answerRequestRetry(id core.ID, was session.RequestRecord, arms []core.Arm) {
	if h, ok := m.activeHold(id); ok {
		m.emitHold(id, h)
		return
	}
	if was.EndNumber != 0 {
		m.emit(Event{
			Type: EventOutcome, Session: id.Session, Seq: id.Seq, Request: m.sessions.RequestID(id),
			Code: was.Code, Value: was.Value, Arm: int(was.ArmIndex), Data: was.Data,
			ExpiresIn: m.expiryOfRetry(was.StoredResult, arms),
		})
	}
}

// expiryOfRetry computes Event.ExpiresIn when a client retries a Once call. It returns the time left
// until the Once's result expires. The Once's name is taken from the request, because the stored
// result does not include it. If the result has already expired or been deleted, expiryOfRetry returns
// 1 ns, because 0 means "never expires".
func (m *Machine) expiryOfRetry(r session.StoredResult, arms []core.Arm) int64 {
	if m.version < core.VersionOfOnceExpiry || r.Code != core.Done || int(r.ArmIndex) >= len(arms) {
		return 0
	}
	switch on := arms[r.ArmIndex].On; {
	case on.Kind != core.Once:
		return 0
	case m.Traits(on).State == 0:
		return 1
	default:
		return m.dueIn(on)
	}
}
