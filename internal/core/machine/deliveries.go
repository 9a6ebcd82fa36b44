package machine

import (
	"cmp"
	"unicode/utf8"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
)

// This file implements holds on channel elements (rules E11 and E15 to E17). A hold on a single element is treated as
// a batch with only index 0.

// These are the result values of an OpNack. They appear in messages and must never change.
const (
	NackRetry = 1 // the element will be received again
	NackDead  = 2 // the element, or one of them, is a dead letter
)

// An attempt describes the outcome of processing an element that was not acknowledged.
type attempt struct {
	channel.Attempt // the reason is "" if the receiver gave none

	unused  bool // do not count the attempt: the program never saw the element, or is shutting down
	revoked bool // an operator has revoked the hold
}

// hasIndexes reports whether an op acknowledges or returns elements of a batch.
func (op *Op) hasIndexes() bool {
	return len(op.Slots) > 0 && (op.Type == OpAck || op.Type == OpNack)
}

// recordDelivery does the bookkeeping for a new hold on elements.
func (m *Machine) recordDelivery(id core.ID, h *session.Hold, r core.Result) {
	size := len(r.Data) + r.DeadLetter.Size()
	if r.Batch != nil {
		for _, e := range *r.Batch {
			size += len(e.Data)
		}
	}
	m.sessions.AddHeldBytes(sourceOf(id, h), size)
	l, _ := m.sessions.Lease(id.Session)
	m.channels.Isolate(id, h.Arms[0].On, m.clock+core.Clock(l.TTL))
}

// A settlement is the part of a hold that an OpAck or OpNack ends.
type settlement struct {
	target  core.ID
	arm     core.Arm
	indexes []int64
	size    int // of the elements, in bytes
}

// findElements looks up the elements that an op refers to. If the op's target does not hold all of them, or the
// session has too many open calls, findElements rejects the op and returns false. Because the op frees resources, the
// limit on open calls is twice MaxOpenCalls.
func (m *Machine) findElements(id core.ID, op *Op) (s settlement, ok bool) {
	s = settlement{target: core.ID{Session: id.Session, Seq: op.Target}, indexes: op.Slots}
	if !op.hasIndexes() {
		s.indexes = []int64{0}
	}
	switch h, holds := m.activeHold(s.target); {
	case m.tooManyCalls(id, 2*session.MaxOpenCalls):
	case !holds:
		m.answer(id, core.NotFound, 0)
	case h.Arms[0].On.Kind != core.Channel, (h.Arms[0].Prefetch != 0) != op.hasIndexes(), !isAscending(op.Slots):
		m.answer(id, core.Invalid, 0)
	default:
		s.arm = h.Arms[0]
		if s.size, ok = m.channels.HeldBytes(s.target, s.arm.On, s.indexes); !ok {
			m.answer(id, core.NotFound, 0)
		}
	}
	return s, ok
}

func isAscending(indexes []int64) bool {
	for i := 1; i < len(indexes); i++ {
		if indexes[i-1] >= indexes[i] {
			return false
		}
	}
	return true
}

// ack acknowledges received elements, so that they do not return to the channel.
func (m *Machine) ack(id core.ID, op *Op) {
	if s, ok := m.findElements(id, op); ok {
		m.channels.Ack(s.target, s.arm.On, s.indexes)
		m.settled(&s, EndAcked)
		m.answerAndStore(id, session.StoredResult{Code: core.Done})
	}
}

// nack marks the delivery attempts of received elements as failed, or requeues them.
func (m *Machine) nack(id core.ID, op *Op) {
	s, ok := m.findElements(id, op)
	switch {
	case !ok:
	case len(op.Value) > core.MaxReason || !utf8.ValidString(op.Value):
		m.answer(id, core.Invalid, core.MaxReason)
	case op.Permanent && (op.Unused || m.Traits(s.arm.On).Policy.DeadLetter == ""):
		m.answer(id, core.Invalid, 0)
	default:
		result := session.StoredResult{Code: core.Done, Value: NackRetry}
		how := channel.Attempt{Reason: op.Value, Permanent: op.Permanent, OverLimit: op.OverLimit, OmitReason: op.OmitReason}
		if m.returnElements(&s, EndReleased, attempt{Attempt: how, unused: op.Unused}) {
			result.Value = NackDead
		}
		m.settled(&s, EndReleased)
		m.answerAndStore(id, result)
	}
}

// settled does the bookkeeping after elements have left their hold, and ends the hold if they were its last.
func (m *Machine) settled(s *settlement, why Ending) {
	m.sessions.AddHeldBytes(session.Source{Session: s.target.Session, Channel: s.arm.On.Name}, -s.size)
	if m.channels.HoldsAny(s.target, s.arm.On) {
		m.channelChanged(s.arm.On, false)
	} else {
		m.release(s.target, why)
	}
}

// abandonElements returns the elements that are still in a hold when it ends, if there are any.
func (m *Machine) abandonElements(id core.ID, h *session.Hold, why Ending, how attempt) {
	s := settlement{target: id, arm: h.Arms[0], indexes: m.channels.Indexes(id, h.Arms[0].On)}
	if len(s.indexes) == 0 {
		return
	}
	s.size, _ = m.channels.HeldBytes(id, s.arm.On, s.indexes)
	m.sessions.AddHeldBytes(sourceOf(id, h), -s.size)
	if s.arm.Prefetch != 0 {
		m.channels.Undeliver(id, s.arm.On, !how.unused, s.indexes)
		return
	}
	l, _ := m.sessions.Lease(id.Session)
	st, _ := m.sessions.State(id.Session)
	if m.version >= core.VersionOfJobs && (why == EndExpired || why == EndReplaced || why == EndDelayOver && st.Ended) {
		survived := int64(st.RenewedAt - h.Since) // negative if the delivery came after the last renewal
		how.Lost, how.Crashed = true, survived < l.TTL/2
		how.unused = -survived > l.TTL/2 // the session was already unresponsive
	}
	m.returnElements(&s, why, how)
}

// returnElements returns unacknowledged elements to their channel, and reports whether any has become a dead letter.
func (m *Machine) returnElements(s *settlement, why Ending, how attempt) (dead bool) {
	if m.version >= core.VersionOfPostponing && m.version < core.VersionOfJobs {
		how.OverLimit = core.ReportsFullCluster(how.Reason)
	}
	how.Reason = cmp.Or(how.Reason, defaultReason(why))
	switch on := s.arm.On; {
	case m.version < core.VersionOfChannels:
		m.channels.Release(s.target, s.arm, s.arm.N)
	case how.unused && (m.version >= core.VersionOfRequeue || m.Traits(on).Policy != core.RetryPolicy{}):
		m.channels.Undeliver(s.target, on, false, s.indexes)
	default:
		for _, index := range s.indexes {
			dead = m.channels.Fail(s.target, s.arm, index, how.Attempt) || dead
		}
	}
	if dead {
		m.markChanged(channel.Named(m.Traits(s.arm.On).Policy.DeadLetter))
	}
	return dead
}

// defaultReason returns the failure reason to record in a dead letter if the receiver gave no reason.
// These strings are part of the replicated state, so changing one requires a new state machine version.
func defaultReason(why Ending) string {
	switch why {
	case EndReleased:
		return "the receiver gave it back"
	case EndLeft:
		return "the receiver closed its session"
	case EndRevoked:
		return "the session of the receiver was revoked"
	default:
		return "the receiver died or lost its session"
	}
}
