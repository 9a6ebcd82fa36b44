package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/table"
)

// This file enforces the limits on a session's open calls and data (rule B3).

// When an Attach replaces a session, the response contains all of the old session's stored results in
// a single message. These limits keep that message within the 4 MiB that clients accept.
const (
	// maxReplacedBytes limits the total size of a session's stored results. Once a session reaches the
	// limit, it cannot receive more data. The limit is slightly below 4 MiB because the total can
	// overshoot: the last value received might cross the limit, and results without data can still be
	// added afterwards.
	maxReplacedBytes = 4<<20 - 64<<10 - 64<<10

	// replacedOverhead is the encoded size of one result in the response, excluding its data.
	replacedOverhead = 32
)

// tooManyCalls reports whether a call's session has reached the given limit on open calls. If so, it
// also rejects the call.
func (m *Machine) tooManyCalls(id core.ID, limit int32) bool {
	if st, _ := m.sessions.State(id.Session); st.OpenCalls >= limit {
		m.answer(id, core.Full, int64(limit))
		return true
	}
	return false
}

// maxCallsForResult returns the open-call limit that applies to a call that neither waits nor acquires a hold.
func (m *Machine) maxCallsForResult() int32 {
	if m.version < core.VersionOfExactLimits {
		return session.MaxOpenCalls
	}
	return session.MaxCallsForResult
}

// maxCallsForDelete returns the open-call limit that applies to a call that deletes something (rule H1).
func (m *Machine) maxCallsForDelete() int32 {
	if m.version < core.VersionOfQuotas {
		return session.MaxOpenCalls
	}
	return 2 * session.MaxOpenCalls
}

// acquiresHold reports whether granting the given arm would create a hold. The arm must be ready to proceed.
func (m *Machine) acquiresHold(a *core.Arm) bool {
	return AllowedInLockAll(a.On.Kind) || a.Ack || a.On.Kind == core.Once && !m.exists(a.On)
}

// resultsFull reports whether a session has no room to store another result with data.
func (m *Machine) resultsFull(s core.SessionID) bool {
	if m.version < core.VersionOfExactLimits && m.sessions.AtByteLimit(s) {
		return true
	}
	st, _ := m.sessions.State(s)
	return m.version >= core.VersionOfReplaced && st.Epoch != 0 && st.ResultBytes()+replacedOverhead*int64(st.OpenCalls) > maxReplacedBytes
}

// needsResultSpace reports whether a map op must be rejected if its session has no room for more result data.
func (m *Machine) needsResultSpace(v table.Verb) bool {
	switch {
	case v == table.LoadOrStore, v == table.LoadAndDelete, v == table.Swap: // the result contains the old value
		return true
	case v == table.Load, v == table.Range:
		return false
	case v.Deletes():
		return m.version < core.VersionOfQuotas
	}
	return m.version < core.VersionOfExactLimits
}

// cannotReceive reports whether an arm is a receive that must be rejected because the session has reached its
// data limit.
func (m *Machine) cannotReceive(s core.SessionID, a *core.Arm) bool {
	switch {
	case !receives(*a):
		return false
	case m.version < core.VersionOfExactLimits:
		return m.resultsFull(s)
	case a.Prefetch != 0: // leave most of the space to jobs that are running
		st, _ := m.sessions.State(s)
		return st.HeldBytes() >= session.MaxHeldBytes/4 && m.mayDeliver(a)
	case a.Ack:
		return m.sessions.AtHeldLimit(session.Source{Session: s, Channel: a.On.Name}) && m.mayDeliver(a)
	}
	return m.resultsFull(s) && m.mayDeliver(a)
}

// mayDeliver reports whether a receive might get an element now, instead of waiting or finding the
// channel closed. If the channel does not exist, a later arm of the same call might create it.
func (m *Machine) mayDeliver(a *core.Arm) bool {
	t, exists := m.channels.Traits(a.On)
	return !exists || t.Held > t.Unacked+t.Delayed+t.Aside || m.channels.Ready(*a) == core.Rendezvous
}

// refuseOverQuota enforces a session's data limit before a channel element is delivered. If the
// receiver's session has reached the limit, refuseOverQuota rejects the receiving call without
// consuming the element, and returns true.
//
// Usually, w itself is the receiver. If w is instead sending on an unbuffered channel, refuseOverQuota
// checks the receiver that w is paired with. If that receiver is rejected, the caller must retry w,
// because another receiver might be waiting.
func (m *Machine) refuseOverQuota(id core.ID, w *waitqueue.Waiter, arm int) bool {
	if arm == allArms || w.Arms[arm].On.Kind != core.Channel {
		return false
	}
	receiver := id
	if !m.cannotReceive(id.Session, &w.Arms[arm]) {
		peer, _, ok := m.rendezvousPeer(id, &w.Arms[arm])
		if !ok || w.Arms[arm].Side != core.SideSend || !m.resultsFull(peer.Session) {
			return false
		}
		receiver = peer
	}
	m.unpark(receiver)
	m.answer(receiver, core.Full, session.MaxDataBytes)
	return true
}

// sourceOf returns the session.Source that a hold's data is counted against.
func sourceOf(id core.ID, h *session.Hold) session.Source {
	return session.Source{Session: id.Session, Channel: h.Arms[0].On.Name}
}
