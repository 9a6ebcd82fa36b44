package machine

import (
	"cmp"
	"unicode/utf8"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
)

// This file implements the ops for failed delivery attempts (rule E11).

// These are the result values of an OpNack. They appear in messages and must never change.
const (
	NackRetry = 1 // the element will be received again
	NackDead  = 2 // the element is a dead letter
)

// An attempt describes the outcome of processing an element that was not acknowledged.
type attempt struct {
	channel.Attempt // the reason is "" if the receiver gave none

	unused  bool // do not count the attempt: the program never saw the element, or is shutting down
	revoked bool // an operator has revoked the hold
}

// returnElement returns an unacknowledged element to its channel, and reports whether it has become
// a dead letter.
func (m *Machine) returnElement(id core.ID, a core.Arm, why Ending, how attempt) (dead bool) {
	if m.version >= core.VersionOfPostponing && m.version < core.VersionOfJobs {
		how.OverLimit = core.ReportsFullCluster(how.Reason)
	}
	how.Reason = cmp.Or(how.Reason, defaultReason(why))
	switch {
	case m.version < core.VersionOfChannels:
		m.channels.Release(id, a, a.N)
	case m.channels.DropRemoved(id, a.On):
	case how.unused && (m.version >= core.VersionOfRequeue || m.Traits(a.On).Policy != core.RetryPolicy{}):
		m.channels.Undeliver(id, a.On)
	case m.channels.Fail(id, a, how.Attempt):
		m.markChanged(channel.Named(m.Traits(a.On).Policy.DeadLetter))
		return true
	}
	return false
}

// wasUnresponsive reports whether a session that is being lost had already stopped renewing its lease when it
// was given an element at the given time (rule E15).
func (m *Machine) wasUnresponsive(s core.SessionID, why Ending, delivered core.Clock) bool {
	l, _ := m.sessions.Lease(s)
	st, _ := m.sessions.State(s)
	lost := why == EndExpired || why == EndReplaced || why == EndDelayOver && st.Ended
	return m.version >= core.VersionOfJobs && lost && int64(delivered-st.RenewedAt) > l.TTL/2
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

// nack marks the delivery attempt for a received element as failed.
func (m *Machine) nack(id core.ID, op *Op) {
	target, on, ok := m.heldElement(id, op.Target)
	switch {
	case !ok:
	case len(op.Value) > core.MaxReason || !utf8.ValidString(op.Value):
		m.answer(id, core.Invalid, core.MaxReason)
	case op.Permanent && m.Traits(on).Policy.DeadLetter == "":
		m.answer(id, core.Invalid, 0)
	default:
		result := session.StoredResult{Code: core.Done, Value: NackRetry}
		how := channel.Attempt{Reason: op.Value, Permanent: op.Permanent, OverLimit: op.OverLimit, OmitReason: op.OmitReason}
		if m.endHold(target, EndReleased, attempt{Attempt: how}) {
			result.Value = NackDead
		}
		m.answerAndStore(id, result)
	}
}

// setPolicy replaces the retry policy of a channel.
func (m *Machine) setPolicy(id core.ID, op *Op) {
	if m.tooManyCalls(id, m.maxCallsForResult()) {
		return
	}
	dead := channel.Named(op.Policy.DeadLetter)
	_, existed := m.channels.Traits(op.On)
	_, deadExisted := m.channels.Traits(dead)
	code, value := m.channels.SetPolicy(op.On, op.N, op.Codec, *op.Policy)
	_, exists := m.channels.Traits(op.On) // SetPolicy can create the channel even if it rejects the policy
	m.channelChanged(op.On, exists && !existed)
	if code != core.Done {
		m.answer(id, code, value)
		return
	}
	if op.Policy.DeadLetter != "" {
		m.channelChanged(dead, !deadExisted)
	}
	m.answerAndStore(id, session.StoredResult{Code: core.Done})
}

// redrive moves up to n of a channel's dead letters back into the channel.
func (m *Machine) redrive(id core.ID, on, from core.Object, n int64) {
	if m.tooManyCalls(id, m.maxCallsForResult()) {
		return
	}
	code, value := m.channels.Redrive(on, from, n)
	if code != core.Done {
		m.answer(id, code, value)
		return
	}
	m.channelChanged(on, false)
	m.channelChanged(from, false)
	if name := m.Traits(on).Policy.DeadLetter; name != "" {
		// The redrive may have removed a set-aside dead letter that was too large for the dead-letter channel. The
		// next one might fit.
		m.markChanged(channel.Named(name))
	}
	m.answerAndStore(id, session.StoredResult{Code: core.Done, Value: value})
}

// moveDeadLetters moves set-aside dead letters into the given dead-letter channel until that channel is full.
func (m *Machine) moveDeadLetters(to core.Object) {
	channels := m.channels.Len()
	move := m.channels.MoveDeadLettersQuickly
	if m.version < core.VersionOfBounds {
		move = m.channels.MoveDeadLetters
	}
	sources := move(to)
	for _, on := range sources {
		m.channelChanged(on, false)
	}
	if len(sources) > 0 {
		m.channelChanged(to, m.channels.Len() > channels)
	}
}

// channelChanged marks a channel's first waiters as runnable, and schedules the channel for cleanup by
// serveRunnable. The caller must set created if the channel is new.
func (m *Machine) channelChanged(on core.Object, created bool) {
	if created {
		m.channelCreated(on)
	}
	m.markAllRunnable(on)
	m.markChanged(on)
}
