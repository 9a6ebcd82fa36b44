package machine

import (
	"github.com/cespare/xxhash/v2"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/wire"
)

// This file contains the accessors that the node uses to read the state between entries.

// Hash returns the running hash of the state. It is the same on all nodes after the same entry (rule
// H3). Fields added after the first state machine version do not affect the hash until they are used.
func (m *Machine) Hash() uint64 {
	sum := xxhash.Sum64(m.scalars(nil)) + m.sessions.Sum() + 13*m.queues.Sum() + 17*m.locks.Sum() + 19*m.queues.LastTicket() +
		29*m.revision + 31*m.waitGroups.Sum() + 37*m.onces.Sum() + 41*m.maps.Sum() + 43*m.channels.Sum() + 61*m.limiters.Sum()
	sum += 53*(m.version-core.FirstVersion) + 71*m.ledger.Sum() + 73*m.idle.Sum() + 79*uint64(m.wallOrigin)
	if m.hasRestoreState() {
		sum += xxhash.Sum64(m.restoreScalars(nil)) + 47*m.staged.pieces.Sum()
	}
	if len(m.sources) > 0 {
		sum += 59 * xxhash.Sum64(m.appendSources(nil))
	}
	return sum
}

// The scalars method appends the encoding of the machine's scalar fields to b.
func (m *Machine) scalars(b []byte) []byte {
	b = wire.AppendUint(b, m.index)
	b = wire.AppendInt(b, m.clock)
	b = wire.AppendString(b, m.cluster)
	b = wire.AppendUint(b, m.tokenFloor)
	b = wire.AppendUint(b, m.lastToken)
	return wire.AppendUint(b, m.opCount)
}

// hasRestoreState reports whether a restore is in progress, or the cluster is in its post-restore wait.
func (m *Machine) hasRestoreState() bool { return m.opensAt != 0 || m.staged.id != "" }

// Index returns the index of the last entry.
func (m *Machine) Index() uint64 { return m.index }

// Clock returns the cluster clock after the last entry.
func (m *Machine) Clock() core.Clock { return m.clock }

// NextDue returns the time of the next deadline, at which the leader must propose an entry. This is the
// expiry of a session, wait or lock-delay, or an object's timer. ok is false if nothing is pending. The
// time may be too early, but is never too late.
func (m *Machine) NextDue() (at core.Clock, ok bool) {
	at, ok = m.sessions.NextDue()
	if t := m.timers.next(); t.at != core.Never && (!ok || t.at < at) {
		return t.at, true
	}
	return at, ok
}

// AwaitsTime reports whether the state changes as time passes. In addition to the deadlines that
// NextDue covers, this includes the post-restore wait and any permanent limiter that is refilling. It
// may scan all limiters.
func (m *Machine) AwaitsTime() bool {
	_, due := m.NextDue()
	return due || m.OpensAt() != 0 || m.limiters.Refilling()
}

// Cluster returns the id of the cluster, or "" before Bootstrap.
func (m *Machine) Cluster() string { return m.cluster }

// LastToken returns an upper bound on all fencing tokens issued so far.
func (m *Machine) LastToken() core.Token { return m.lastToken }

// Version returns the state machine version that the cluster may use.
func (m *Machine) Version() uint64 { return m.version }

// Sources returns the ids of the clusters whose backups were restored into this one, directly or
// indirectly, newest first. Clients of those clusters may continue in this one. The slice is immutable,
// and the caller must not modify it.
func (m *Machine) Sources() []string { return m.sources }

// OpensAt returns the cluster time at which a restored cluster starts accepting sessions, or 0 if it
// already accepts them.
func (m *Machine) OpensAt() core.Clock {
	if m.clock >= m.opensAt {
		return 0
	}
	return m.opensAt
}

// Restored reports whether the state comes from a backup. It infers this from the revision, which
// reaches restoredGap only after a restore or about 4 billion changes.
func (m *Machine) Restored() bool { return m.revision >= restoredGap }

// Lease returns a session's secret and TTL, which the leader needs to validate a renewal before
// proposing it. The session may have ended.
func (m *Machine) Lease(s core.SessionID) (secret Secret, ttl int64, ok bool) {
	l, ok := m.sessions.Lease(s)
	return l.Secret, l.TTL, ok
}

// Counts contains the number of records by type.
type Counts struct {
	Sessions       int64 // live sessions, excluding key sessions
	Holds, Waiters int64
	Keys, Places   int64 // key sessions, and how many of them are places
}

// Counts returns the numbers of sessions, holds and waiting calls.
func (m *Machine) Counts() Counts {
	sessions, holds := m.sessions.Len()
	keys, places := m.sessions.NumKeys()
	return Counts{sessions, holds, int64(m.queues.Len()), keys, places}
}

// NumWaiting returns the number of arms that wait for an object.
func (m *Machine) NumWaiting(on core.Object) int64 { return m.queues.NumArmsOn(on) }

// Changes returns what the last Apply changed, in order. The slice is valid until the next Apply,
// so a caller that keeps changes must copy them.
func (m *Machine) Changes() []Change { return m.changes }

// Revision returns the revision of the last change.
func (m *Machine) Revision() uint64 { return m.revision }

// Unsearched returns the number of deadlock searches that were inconclusive on this node because they
// exceeded their budget. In each case, the wait, promotion or lowered limit was accepted. The count is
// not part of the replicated state.
func (m *Machine) Unsearched() uint64 { return m.unsearched }

// Used reports whether a session has ever been opened.
func (m *Machine) Used() bool { return m.sessions.LastID() != 0 }
