package machine

import (
	"math"
	"slices"
	"strconv"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/session"
)

// This file plans the effect of a Redis client's op. It never modifies the state, so the leader can use
// it to reject an op without writing a log entry (rule R7).

// twinAge is the maximum age of a twin. A twin is a key that holds the lock that a rejected Take requested, and has
// the same owner and value as that Take. Older twins are not reported in keyop.Key.Twin.
const twinAge = int64(time.Second)

// A KeyCheck predicts the outcome of a Redis client's op.
type KeyCheck struct {
	// Refused is true if the op would change nothing, in which case Result is the response. If Refused
	// is false, the op must go through the log.
	Refused bool
	Result  keyop.Result

	// These are set for a rejected Take with Queue. Place is the client's existing place, if any. If there
	// is none, MayQueue reports whether the Take would get one by going through the log.
	Place    core.SessionID
	MayQueue bool
}

// CheckKeyOp determines whether an op can be rejected without writing to the log. elapsed is the time
// since the last entry, in nanoseconds. The next entry will advance the cluster clock by about that
// amount.
func (m *Machine) CheckKeyOp(op *keyop.Op, elapsed int64) KeyCheck {
	if m.version < core.VersionOfKeys || op.Verb == keyop.Read || op.Verb == keyop.Undo {
		return KeyCheck{}
	}
	r := m.planKeyOp(op, elapsed)
	for i := range r.Keys {
		k := &r.Keys[i]
		expired := k.Remaining == overdue
		if k.Applied || expired || m.confirms(op, k) || op.Verb == keyop.Take && m.notifiesHolder(op.Names[i]) {
			return KeyCheck{}
		}
	}
	c := KeyCheck{Refused: true, Result: r}
	if op.Queue && r.Status == keyop.OK {
		c.Place, c.MayQueue = m.sessions.Place(op.Names[0], op.Owner, op.Value), m.mayHavePlace(op)
	}
	return c
}

// notifiesHolder reports whether a failed attempt to take a lock would notify its holder.
func (m *Machine) notifiesHolder(name string) bool {
	_, h, held := m.firstHold(name)
	return held && notifies(&h.Arms[0])
}

// firstHold returns one of a lock's holds.
func (m *Machine) firstHold(name string) (core.ID, session.Hold, bool) {
	if id, held := m.locks.NextHolder(lockNamed(name), core.ID{}); held {
		h, _ := m.sessions.Hold(id)
		return id, h, true
	}
	return core.ID{}, session.Hold{}, false
}

// planKeyOp returns the result that an op would have. The result omits the sessions and tokens of new keys.
func (m *Machine) planKeyOp(op *keyop.Op, elapsed int64) keyop.Result {
	if !op.Valid() {
		return keyop.Result{Status: keyop.Invalid}
	}
	r := keyop.Result{Status: keyop.OK}
	for _, name := range op.Names {
		k, status := m.planKey(op, name, elapsed)
		if status != keyop.OK {
			return keyop.Result{Status: status}
		}
		r.Keys = append(r.Keys, k)
	}
	applied := r.NumApplied()
	mixed := slices.ContainsFunc(r.Keys, func(k keyop.Key) bool { return k.Created != r.Keys[0].Created })
	refused := applied == 0 || applied < len(r.Keys) && (op.All || op.Verb == keyop.Take) || op.All && mixed
	opened := int64(0)
	for i := range r.Keys {
		k := &r.Keys[i]
		if refused || !k.Applied {
			k.Applied, k.Created, k.Token = false, false, 0
		}
		if !refused && op.Verb != keyop.Read { // this result will be stored, so keep it small
			k.Value, k.Metadata, k.Twin = "", "", ""
		}
		if k.Created && k.Holder == keyop.HolderNone {
			opened++
		}
	}
	if refusal := m.checkKeyLimits(op, opened); refusal.Status != keyop.OK {
		return refusal
	}
	return r
}

// checkKeyLimits checks whether an op may open n key sessions (rule R16).
func (m *Machine) checkKeyLimits(op *keyop.Op, n int64) keyop.Result {
	client, status := quota.Client(op.Client), keyop.OverQuota
	u, exceeds := m.ledger.Exceeds(client, quota.RedisKeys, n)
	// Before VersionOfQuotas, MaxKeysPerClient is the only limit on Redis keys, so any other limit is ignored.
	if !exceeds || m.version < core.VersionOfQuotas && u.Limit != keyop.MaxKeysPerClient {
		u, exceeds = m.ledger.Exceeds(client, quota.Holds, min(n, 1))
		status = keyop.ClusterIsFull
	}
	switch {
	case !exceeds:
		return keyop.Result{Status: keyop.OK}
	case m.version < core.VersionOfQuotas:
		return keyop.Result{Status: status}
	}
	return keyop.Result{Status: status, Limit: u.Encode()}
}

// planKey returns the effect that an op would have on one lock, ignoring the op's other locks.
func (m *Machine) planKey(op *keyop.Op, name string, elapsed int64) (keyop.Key, keyop.Status) {
	id, h, held := m.firstHold(name)
	if !held {
		return m.planFreeLock(op, name), keyop.OK
	}
	st, _ := m.sessions.State(id.Session)
	l := *st.Lease()
	k := keyop.Key{Holder: keyop.HolderOther, Session: id.Session, Token: h.Token, Remaining: holdRemaining(l, st, &h, m.clock+core.Clock(elapsed))}
	if op.Reveal {
		k.Metadata = l.Metadata
	}
	key := l.Key
	if key == nil { // rule R10
		return k, keyop.OK
	}
	sameTake := op.Verb == keyop.Take && key.Owner == op.Owner && key.Value == op.Value
	if key.Place {
		k.Applied, k.Created = sameTake, sameTake
		return k, keyop.OK
	}
	value := key.Value
	if op.Match == keyop.MatchStamp { // rule R18
		value = id.Session.String() + "." + strconv.FormatUint(max(key.Stamp, 1), 10)
	}
	if key.Owner == op.Owner {
		k.Holder, k.Metadata = keyop.HolderKey, ""
		if op.Reveal || op.Match == keyop.MatchStamp {
			k.Value = value
		}
	} else if op.Match == keyop.MatchOwner && op.Verb != keyop.Read {
		return k, keyop.Forbidden
	}
	if sameTake && int64(m.clock-h.Since)+elapsed <= twinAge {
		k.Twin = l.Metadata
	}
	renews := op.Verb != keyop.Read && op.Verb != keyop.Free
	k.Applied = op.Matches(key.Owner, value) && (op.Verb == keyop.Take || fulfills(op, k.Remaining)) && !(renews && st.Revoked)
	if k.Applied && op.Verb == keyop.ExtendBy && extendedTTL(op, k.Remaining) > keyop.MaxTTL {
		return k, keyop.Invalid
	}
	return k, keyop.OK
}

// planFreeLock implements planKey for a lock without holders. A Take never overtakes the lock's waiters
// (rule R8).
func (m *Machine) planFreeLock(op *keyop.Op, name string) keyop.Key {
	if op.Verb != keyop.Take {
		return keyop.Key{Holder: keyop.HolderNone}
	}
	first, waits := m.queues.Head(lockNamed(name), core.SideNone)
	if !waits {
		return keyop.Key{Holder: keyop.HolderNone, Applied: true, Created: true}
	}
	k := keyop.Key{Holder: keyop.HolderOther, Session: first.Session}
	if op.Reveal {
		k.Metadata = m.sessions.Metadata(first.Session)
	}
	return k
}

// overdue is the remaining time to report for an expired hold that will not be removed until the next entry.
const overdue = time.Nanosecond

// holdRemaining returns the time from now until a hold expires, unless its session is renewed. It
// returns 0 if the hold never expires.
func holdRemaining(l session.Lease, st session.State, h *session.Hold, now core.Clock) time.Duration {
	switch {
	case h.DelayedUntil != 0:
		return max(time.Duration(h.DelayedUntil-now), overdue)
	case l.TTL == 0:
		return 0
	}
	return max(time.Duration(leaseRemaining(l, st, now)), overdue)
}

// fulfills reports whether a key with the given remaining TTL satisfies an op's conditions.
func fulfills(op *keyop.Op, remaining time.Duration) bool {
	orNever := func(d time.Duration) time.Duration {
		if d == 0 {
			return math.MaxInt64
		}
		return d
	}
	before, after := orNever(remaining), time.Duration(0)
	if op.Verb != keyop.Free {
		after = orNever(extendedTTL(op, remaining))
	}
	return (op.If&keyop.IfNoTTL == 0 || remaining == 0) && (op.If&keyop.IfTTL == 0 || remaining != 0) &&
		(op.If&keyop.IfLonger == 0 || after > before) && (op.If&keyop.IfShorter == 0 || after < before)
}
