package machine

import (
	"slices"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/session"
)

// This file applies Redis clients' ops to their locks (rules R2 and R3). planKeyOp, in keyplan.go, decides
// what an op does.

// keySeq is the seq of a key session's only call.
const keySeq = 1

// applyKeyOp executes a Redis client's op. The outcome is always Done, with the encoded keyop.Result as
// its data. If the op changed a key, the outcome's value is the entry's index, and the outcome is stored
// so that a retry does not execute the op again.
func (m *Machine) applyKeyOp(id core.ID, op *keyop.Op) {
	if m.refuseKeyOpForLoad(id, op.Verb) {
		return
	}
	r := m.planKeyOp(op, 0)
	changed := op.Verb != keyop.Read && r.NumApplied() > 0
	switch {
	case r.Status != keyop.OK:
	case op.Verb == keyop.Undo:
		m.undoTake(op.Sessions)
	case changed:
		for i := range r.Keys {
			m.changeKey(op, op.Names[i], &r.Keys[i])
		}
	default:
		m.leaveKeys(op, r.Keys)
	}
	answer := session.StoredResult{Code: core.Done, Data: r.Encode()}
	if changed {
		answer.Value = int64(m.index)
		m.answerAndStore(id, answer)
	} else {
		m.answerResult(id, answer)
	}
}

// refuseKeyOpForLoad rejects an op if its session has too many stored results, and reports whether it did.
// Ops that extend or release keys have a higher limit than a Take (rule H1).
func (m *Machine) refuseKeyOpForLoad(id core.ID, verb keyop.Verb) bool {
	switch {
	case verb == keyop.Read, verb == keyop.Undo: // their results are not stored
		return false
	case verb != keyop.Take:
		return m.tooManyCalls(id, 2*session.MaxOpenCalls)
	case m.resultsFull(id.Session):
		m.answer(id, core.Full, session.MaxDataBytes)
		return true
	}
	return m.tooManyCalls(id, session.MaxOpenCalls)
}

// changeKey applies the planned change k to one lock. If the key is new, changeKey records its session
// and token in k.
func (m *Machine) changeKey(op *keyop.Op, name string, k *keyop.Key) {
	switch {
	case !k.Applied:
	case op.Verb == keyop.Free:
		m.freeKey(k.Session)
	case op.Verb != keyop.Take:
		m.extendKey(op, k)
	case k.Holder == keyop.HolderNone:
		k.Session = m.openKey(keyLease(op, name))
		k.Token = m.lastToken
	default: // the client already holds the key, or has reached the front of the queue
		l, old := keyLease(op, name), m.sessions.Key(k.Session)
		l.Key.Confirmed, l.Key.Client, l.Key.Stamp = !k.Created, old.Client, old.NextStamp()
		if k.Created || fulfills(op, k.Remaining) {
			m.sessions.RestartKey(k.Session, l, m.clock)
		} else {
			m.sessions.UpdateKey(k.Session, *l.Key)
		}
	}
}

// keyLease returns the lease for a key that a Take acquires.
func keyLease(op *keyop.Op, name string) session.Lease {
	return session.Lease{
		TTL: int64(op.TTL), Metadata: op.Metadata,
		Key: &session.Key{Name: name, Value: op.Value, Owner: op.Owner, Client: op.Client},
	}
}

// openKey opens a key session and grants it the lock, which must be free.
func (m *Machine) openKey(l session.Lease) core.SessionID {
	id := m.openKeySession(l)
	w := m.newWaiter(keyWait(l.Key.Name))
	m.commit(id, &w, 0, false)
	return id.Session
}

// openKeySession opens a key session and returns the ID of its only call.
func (m *Machine) openKeySession(l session.Lease) core.ID {
	id := core.ID{Session: m.sessions.Open(l, 0, m.clock), Seq: keySeq}
	m.sessions.UseSeq(id)
	return id
}

// freeKey is a fast version of endSession for a key session that holds its lock. Such a session has no
// other calls, so there is nothing to search for.
func (m *Machine) freeKey(s core.SessionID) {
	m.release(core.ID{Session: s, Seq: keySeq}, EndReleased)
	m.sessions.End(s, m.clock)
}

// keyWait returns a Wait for a key's lock.
func keyWait(name string) *Wait {
	return &Wait{Arms: []core.Arm{{On: lockNamed(name), N: 1}}, Commit: core.CommitAny}
}

func lockNamed(name string) core.Object {
	return core.Object{Kind: core.Lock, Name: name}
}

// extendKey changes a key's expiry time, which may become earlier than before.
func (m *Machine) extendKey(op *keyop.Op, k *keyop.Key) {
	l, _ := m.sessions.Lease(k.Session)
	key := *l.Key
	key.Confirmed, key.Stamp = true, key.NextStamp()
	if op.SetValue {
		key.Value = op.Value
	}
	if op.Verb == keyop.ExtendBy && op.TTL == 0 {
		m.sessions.UpdateKey(k.Session, key)
		return
	}
	l.Key, l.TTL = &key, int64(extendedTTL(op, k.Remaining))
	m.sessions.RestartKey(k.Session, l, m.clock)
}

// extendedTTL returns a key's remaining TTL after Take, ExtendTo or ExtendBy. In both the argument and
// the result, 0 means no TTL.
func extendedTTL(op *keyop.Op, remaining time.Duration) time.Duration {
	switch {
	case op.Verb != keyop.ExtendBy:
		return op.TTL
	case remaining == 0:
		return 0
	}
	return remaining + op.TTL
}

// leaveKeys applies the side effects of an op that does not change any key.
func (m *Machine) leaveKeys(op *keyop.Op, keys []keyop.Key) {
	for i := range keys {
		if m.confirms(op, &keys[i]) {
			key := *m.sessions.Key(keys[i].Session)
			key.Confirmed = true
			m.sessions.UpdateKey(keys[i].Session, key)
		}
		if op.Verb == keyop.Read && op.Match == keyop.MatchStamp && keys[i].Holder == keyop.HolderKey {
			key := *m.sessions.Key(keys[i].Session)
			key.Stamp = max(key.Stamp, 1)
			m.sessions.UpdateKey(keys[i].Session, key)
		}
	}
	if op.Verb != keyop.Take {
		return
	}
	for _, name := range op.Names {
		m.withdraw(keyWait(name).Arms) // rule F3
	}
	if op.Queue && m.mayHavePlace(op) {
		l := keyLease(op, op.Names[0])
		l.TTL, l.Key.Place = 0, true
		m.ledger.SetCaller(quota.Client(op.Client))
		m.wait(m.openKeySession(l), keyWait(l.Key.Name))
	}
}

// confirms reports whether the response to an op could tell a client that it holds the key k. Call it only for ops
// that change no key. A client can learn from such a response that it holds the key, even if the response to its
// Take was lost (rule R6).
func (m *Machine) confirms(op *keyop.Op, k *keyop.Key) bool {
	return k.Holder == keyop.HolderKey && (k.Applied || op.Reveal) && !m.sessions.Key(k.Session).Confirmed
}

// undoTake releases the given keys, unless a client is known to hold them (rule R6).
func (m *Machine) undoTake(sessions []core.SessionID) {
	for _, s := range sessions {
		if key := m.sessions.Key(s); key != nil && !key.Confirmed && !key.Place {
			m.freeKey(s)
		}
	}
}

// mayHavePlace reports whether a rejected Take may join the lock's queue. The client must not have a place
// in that queue yet, and joining must not exceed any limit.
func (m *Machine) mayHavePlace(op *keyop.Op) bool {
	name := op.Names[0]
	_, tooManyWaits := m.ledger.Exceeds(quota.Client(op.Client), quota.Waits, 1)
	return m.sessions.Place(name, op.Owner, op.Value) == 0 && m.checkKeyLimits(op, 1).Status == keyop.OK &&
		m.queues.NumArmsOn(lockNamed(name)) < MaxWaiters && !tooManyWaits
}

// startTurn starts the lease of a queued Redis client's session (a place) once the lock is granted to it.
// The client must claim the lock before that lease expires (rule R9).
func (m *Machine) startTurn(place core.SessionID) {
	l, _ := m.sessions.Lease(place)
	l.TTL = int64(keyop.PlaceTTL)
	m.sessions.RestartKey(place, l, m.clock)
}

// endPlaces ends each listed session that is still a place, that is, a queued Redis client that has not
// claimed its lock.
func (m *Machine) endPlaces(c *EndPlaces) core.Code {
	for _, s := range c.Sessions {
		if key := m.sessions.Key(s); key != nil && key.Place {
			m.endSession(s, EndExpired)
		}
	}
	return core.Done
}

// Places returns the key sessions that are places.
func (m *Machine) Places() []core.SessionID { return slices.Collect(m.sessions.Places()) }

// A savedKey is a Redis key in a backup.
type savedKey struct {
	lease   session.Lease
	token   core.Token
	revoked bool
}

// savedKeys returns the keys that a restore recreates.
func (m *Machine) savedKeys() (keys []savedKey) {
	for id, h := range m.sessions.Holds() {
		if l, _ := m.sessions.Lease(id.Session); l.Key != nil && !l.Key.Place {
			st, _ := m.sessions.State(id.Session)
			keys = append(keys, savedKey{l, h.Token, st.Revoked})
		}
	}
	return keys
}

// restoreKeys recreates a backup's keys in new sessions, with their full TTL (rule R17). The keys keep their
// original tokens. A fenced resource therefore rejects a restored key if another client has held the lock since the
// backup was taken.
func (m *Machine) restoreKeys(keys []savedKey) {
	for _, k := range keys {
		id, arms := m.openKeySession(k.lease), keyWait(k.lease.Key.Name).Arms
		m.locks.Commit(id, arms[0], 0, nil)
		m.sessions.AddHold(id, session.Hold{Arms: arms, Token: k.token, Since: m.clock})
		if k.revoked {
			m.sessions.Revoke(id.Session)
		}
	}
}
