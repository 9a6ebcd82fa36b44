package machine

import (
	"slices"

	"github.com/cespare/xxhash/v2"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/wire"
	"coordd.dev/lock"
)

// This file recognizes and answers retries in sessions without a stream (rule B6).

// digestOf hashes the fields that decide a call's effect. It omits options, settings and times, because a retry may
// leave them out or recompute them. It returns 0 for an OpRefuse, which replaces an op that is not in the log.
func (m *Machine) digestOf(c *Call) uint64 {
	if m.version < core.VersionOfExactRetries || c.Op.Type == OpRefuse || c.Op.Type == 0 || c.Op.Type > lastOp {
		return 0
	}
	op := c.Op
	op.Seq, op.Target, op.Keep, op.IdleTimeout, op.Wait = 0, 0, 0, 0, Wait{}
	op.OverLimit, op.OmitReason = false, false
	if len(c.Op.Wait.Arms) > 1 && c.Op.Wait.Commit == core.CommitAll {
		op.Wait.Commit = core.CommitAll
	}
	if op.Type == OpSendAll {
		op.Batch = &Batch{Channel: op.Batch.Channel, Elements: op.Batch.Elements}
	}
	b := appendOp(wire.AppendString(m.digested[:0], c.Target), &op)
	for _, a := range c.Op.Wait.Arms {
		b = core.AppendArms(b, []core.Arm{{On: a.On, Side: a.Side, Shared: a.Shared, Ack: a.Ack, Prefetch: a.Prefetch, N: a.N, Value: a.Value}})
	}
	m.digested = b
	return max(xxhash.Sum64(b), 1)
}

// isRetryOf reports whether c can be a retry of the call with the given ID and digest.
func (m *Machine) isRetryOf(id core.ID, digest uint64, c *Call) bool {
	if digest != 0 {
		return digest == m.digestOf(c)
	}
	return m.version < core.VersionOfRetryCheck || m.asksForSameObjects(id, &c.Op)
}

// asksForSameObjects compares op with the objects that a call is waiting for or holds. A completed call leaves
// nothing to compare with, so any op matches it.
func (m *Machine) asksForSameObjects(id core.ID, op *Op) bool {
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
