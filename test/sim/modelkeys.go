package main

import (
	"slices"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	encoding "coordd.dev/internal/core/wire"
)

// The functions in this file model the keys and places of Redis clients (rules R2 to R17). Key sessions have no
// events. So the model predicts when they end, and learns from the changes when a place is granted.

// A keyState is the state of a key session. Its wait or hold is in the model like any other.
type keyState struct {
	id                        core.ID
	lock                      core.Object
	owner, value              string
	token                     core.Token // 0 while it waits
	ttl                       time.Duration
	endsAt                    core.Clock // Never without a TTL
	place, confirmed, revoked bool
}

func lockNamed(name string) core.Object {
	return core.Object{Kind: core.Lock, Name: name}
}

func (k *keyState) wait() *machine.Wait {
	return &machine.Wait{Commit: core.CommitAny, Arms: []core.Arm{{On: k.lock, N: 1}}}
}

func (k *keyState) setTTL(now core.Clock, ttl time.Duration) {
	if k.ttl, k.endsAt = ttl, now+core.Clock(ttl); ttl == 0 {
		k.endsAt = core.Never
	}
}

// findKey returns the first key session for which matches returns true, or nil.
func (m *logModel) findKey(matches func(*keyState) bool) *keyState {
	if i := slices.IndexFunc(m.keys, matches); i >= 0 {
		return m.keys[i]
	}
	return nil
}

func (m *logModel) key(s core.SessionID) *keyState {
	return m.findKey(func(k *keyState) bool { return k.id.Session == s })
}

// keyHolding returns the key or place that holds a lock, or nil.
func (m *logModel) keyHolding(name string) *keyState {
	return m.findKey(func(k *keyState) bool { return k.lock.Name == name && k.token != 0 })
}

// addKey adds a key session that waits for its lock.
func (m *logModel) addKey(s core.SessionID, name string, op *keyop.Op) *keyState {
	k := &keyState{id: core.ID{Session: s, Seq: 1}, lock: lockNamed(name), owner: op.Owner, value: op.Value, endsAt: core.Never}
	m.keys = append(m.keys, k)
	m.addWait(&waiter{id: k.id, wait: k.wait(), cameStep: m.step})
	return k
}

// grantKey checks the grant of a lock to a key session as that to any other waiter.
func (m *logModel) grantKey(w *world, k *keyState, token core.Token) {
	k.token, m.protected[token] = token, true
	m.checkGrant(w, m.waits[k.id], &machine.Event{Session: k.id.Session, Seq: k.id.Seq, Token: token})
}

func (m *logModel) endKey(k *keyState) {
	m.keys = slices.DeleteFunc(m.keys, func(other *keyState) bool { return other == k })
	m.removeWait(m.waits[k.id])
	if h := m.holds[k.id]; h != nil {
		m.removeHold(h)
	}
}

func (m *logModel) expireKeys(w *world) {
	for _, k := range slices.Clone(m.keys) {
		if k.endsAt <= m.clock {
			w.coverage.hitIf(k.place, reachedTurnMissed)
			w.coverage.hitIf(!k.place, reachedKeyExpired)
			m.endKey(k)
		}
	}
}

// grantPlaces handles the places that a step has granted. No other grant of the step depends on them.
func (m *logModel) grantPlaces(w *world, changes []machine.Change) {
	for i := range changes {
		c := &changes[i]
		if k := m.key(c.ID.Session); k != nil && k.token == 0 && c.Type == machine.ChangeGranted {
			m.grantKey(w, k, c.Token)
			k.setTTL(m.clock, keyop.PlaceTTL)
		}
	}
}

func (m *logModel) endPlaces(w *world, c *machine.EndPlaces) {
	for _, s := range c.Sessions {
		if k := m.key(s); k != nil && k.place {
			w.coverage.hit(reachedPlaceEnded)
			m.endKey(k)
		} else if k != nil {
			w.coverage.hit(reachedEndPlacesLate)
		}
	}
}

func (m *logModel) revokeKey(w *world, k *keyState, now bool) {
	w.coverage.hit(reachedKeyRevoked)
	if k.revoked = true; now || k.place {
		delete(m.protected, k.token)
		m.endKey(k)
	}
}

// decodeKeyResult decodes the data of the answer to a key op.
func (w *world) decodeKeyResult(data string) keyop.Result {
	d := encoding.NewDecoder([]byte(data))
	r := keyop.DecodeResult(d)
	if err := d.Close(); err != nil {
		w.failf("key: decode a result: %w", err)
	}
	return r
}

// checkKeyOp checks the first answer to a key op, and does what the op does.
func (m *logModel) checkKeyOp(w *world, id core.ID, op *keyop.Op, e *machine.Event) {
	r := w.decodeKeyResult(e.Data)
	if r.Status != keyop.OK || len(r.Keys) != len(op.Names) {
		w.failf("key: call %v (%s) gets the answer %q with %+v", id, keyOpText(op), codeText(e.Code), r)
		return
	}
	if !m.checkKeyResult(w, op, r) {
		return
	}
	m.results[id] = opResult{effect: op.Verb != keyop.Read && r.NumApplied() > 0, value: e.Value, data: e.Data}
	w.coverage.hitIf(r.NumApplied() > 1, reachedSeveralKeys)
	for i, got := range r.Keys {
		if got.Applied {
			m.applyToKey(w, op, op.Names[i], got)
		}
	}
	if op.Queue && r.NumApplied() == 0 {
		m.addPlace(w, op)
	}
	for _, s := range op.Sessions {
		if k := m.key(s); k != nil && !k.confirmed {
			w.coverage.hit(reachedUndone)
			m.endKey(k)
		} else if k != nil {
			w.coverage.hit(reachedUndoTooLate)
		}
	}
}

// checkKeyResult reports whether an op was applied to the right keys, and its result has their tokens.
func (m *logModel) checkKeyResult(w *world, op *keyop.Op, r keyop.Result) bool {
	all := !slices.ContainsFunc(op.Names, func(name string) bool { return !m.appliesTo(op, name) })
	for i, name := range op.Names {
		got, k, on := r.Keys[i], m.keyHolding(name), m.state(lockNamed(name))
		applied := m.appliesTo(op, name) && (all || !op.All && op.Verb != keyop.Take)
		if got.Applied != applied || got.Created != (applied && (k == nil || k.place)) || applied && k != nil && got.Token != k.token {
			w.failf("key: %s gets %+v, but %s has %d holds, %d waiters and the key %+v",
				keyOpText(op), got, name, len(on.holds), len(on.queues[core.SideNone]), k)
			return false
		}
		if op.Verb == keyop.Take && !m.appliesTo(op, name) {
			w.coverage.hitIf(len(on.holds) == 0, reachedTakeBehindWaiter)
			w.coverage.hitIf(k != nil && k.owner == op.Owner && k.value == op.Value, reachedRivalRefused)
		}
	}
	return true
}

// appliesTo reports whether an op would apply to a lock if that were its only one. The simulation
// matches only by value.
func (m *logModel) appliesTo(op *keyop.Op, name string) bool {
	k, on := m.keyHolding(name), m.state(lockNamed(name))
	switch {
	case k == nil:
		return op.Verb == keyop.Take && len(on.holds) == 0 && len(on.queues[core.SideNone]) == 0
	case k.owner != op.Owner:
		return false
	case k.place:
		return op.Verb == keyop.Take && k.value == op.Value
	}
	return op.Match == keyop.MatchValue && k.value == op.Compare && (!k.revoked || op.Verb == keyop.Read || op.Verb == keyop.Free)
}

func (m *logModel) applyToKey(w *world, op *keyop.Op, name string, got keyop.Key) {
	k := m.keyHolding(name)
	if k == nil {
		k = m.addKey(got.Session, name, op)
		m.grantKey(w, k, got.Token)
	}
	w.coverage.hitIf(k.place, reachedPlaceCollected)
	k.place, k.confirmed = false, !got.Created
	switch op.Verb {
	case keyop.Take, keyop.ExtendTo:
		before := k.endsAt
		k.setTTL(m.clock, op.TTL)
		w.coverage.hitIf(!got.Created && k.endsAt < before, reachedKeyShortened)
	case keyop.ExtendBy:
		if k.ttl != 0 {
			k.setTTL(m.clock, time.Duration(k.endsAt-m.clock)+op.TTL)
		}
	case keyop.Free:
		if k.value == constantValue { // as in Redis, a late command frees the key of a rival
			delete(m.protected, k.token)
		}
		m.endKey(k)
	default:
	}
}

// addPlace gives a refused Take its place. It may go without one only if the place would be in a deadlock.
func (m *logModel) addPlace(w *world, op *keyop.Op) {
	name := op.Names[0]
	if m.findKey(func(k *keyState) bool {
		return k.place && k.lock.Name == name && k.owner == op.Owner && k.value == op.Value
	}) != nil {
		return
	}
	for _, s := range m.replica.Places() {
		if m.key(s) == nil {
			m.addKey(s, name, op).place = true
			return
		}
	}
	k := m.addKey(0, name, op)
	if !m.stuckWaits()[m.waits[k.id]] {
		w.failf("key: %s is refused without a place", keyOpText(op))
	}
	m.endKey(k)
}

// checkKeySessions checks that the machine has no other key sessions, and will end each of them in time.
func (m *logModel) checkKeySessions(w *world, nextTimer core.Clock) {
	if n := m.replica.Counts().Keys; n != int64(len(m.keys)) {
		w.failf("key: there are %d key sessions, want %d", n, len(m.keys))
	}
	for _, k := range m.keys {
		if k.endsAt < nextTimer {
			w.failf("timer: the key of %s ends at %v, but the next timer is at %v", k.lock.Name, time.Duration(k.endsAt), time.Duration(nextTimer))
		}
	}
}

// savedKeys returns copies of the keys that a restore must bring back.
func (m *logModel) savedKeys() (keys []keyState) {
	for _, k := range m.keys {
		if !k.place {
			keys = append(keys, *k)
		}
	}
	return keys
}

// loseKeys forgets the keys of a lost cluster. Only fencing tokens protect those that were taken or extended
// after the backup (rule R17).
func (m *logModel) loseKeys(saved []keyState) {
	protected := map[core.Token]bool{}
	for _, then := range saved {
		now := m.key(then.id.Session)
		protected[then.token] = m.protected[then.token] && now != nil && now.endsAt == then.endsAt
	}
	m.keys, m.keysToRestore, m.protected = nil, saved, protected
}

// restoreKeys checks that the keys of the backup are back, in new sessions and with their tokens.
func (m *logModel) restoreKeys(w *world) {
	for _, k := range m.keysToRestore {
		holders := m.replica.Describe(k.lock).Holders
		if len(holders) != 1 || holders[0].Token != k.token || holders[0].Session <= max(m.lastOldSession, k.id.Session) {
			w.failf("restore: the backup has the key %+v, but the holders are %+v", k, holders)
			return
		}
		w.coverage.hit(reachedKeyRestored)
		k.id.Session = holders[0].Session
		k.setTTL(m.clock, k.ttl)
		h, on := &holdState{key: k.id, id: k.id, arms: k.wait().Arms, token: k.token}, m.state(k.lock)
		m.keys, m.holds[k.id], on.holds = append(m.keys, &k), h, append(on.holds, h)
		m.ledger.holds[heldObject{k.id, k.lock}] = &machine.Change{N: 1, Token: k.token}
	}
	m.keysToRestore = nil
}
