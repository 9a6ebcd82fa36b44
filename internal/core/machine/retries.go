package machine

import (
	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
)

// This file implements retry policies and dead letters (rule E11).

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
