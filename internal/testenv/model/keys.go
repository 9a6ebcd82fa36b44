package model

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// This is the model of the keys of Redis clients (rules R2 to R10). It uses only the types of package
// keyop, and the encoding of results.

const maxKeyTTL = 366 * 24 * time.Hour

// A Key is what a key session has besides its call.
type Key struct {
	Lock, owner, Value string
	Place, confirmed   bool
}

func lockOf(name string) core.Object { return core.Object{Kind: core.Lock, Name: name} }

func (m *Model) applyKeyOp(s *Session, seq core.Seq, op *keyop.Op) {
	keys, status := m.lookAtKeys(op)
	m.reached[fmt.Sprintf("key status %d", status)]++
	created := slices.DeleteFunc(slices.Clone(keys), func(k keyop.Key) bool { return !k.Applied || k.Holder != keyop.HolderNone })
	if r := m.checkKeyQuotas(op, len(created)); r.Status != keyop.OK {
		m.answerResult(s, seq, result{code: core.Done, data: string(r.Append(nil))})
		return
	}
	changes := op.Verb != keyop.Read && slices.ContainsFunc(keys, func(k keyop.Key) bool { return k.Applied })
	switch {
	case status != keyop.OK:
	case op.Verb == keyop.Undo:
		m.undo(op.Sessions)
	case changes:
		for i := range keys {
			m.changeKey(op, op.Names[i], &keys[i])
		}
	default:
		m.changeNoKey(op, keys)
	}
	r := result{code: core.Done, data: string(keyop.Result{Status: status, Keys: keys}.Append(nil))}
	if changes {
		r.value = int64(m.index)
		m.storeResult(s, seq, r)
	} else {
		m.answerResult(s, seq, r)
	}
}

func validKeyOp(op *keyop.Op) bool {
	if op.Verb == keyop.Undo {
		return len(op.Names) == 0 && len(op.Sessions) >= 1 && len(op.Sessions) <= 100
	}
	distinct := map[string]bool{}
	for _, name := range op.Names {
		if name != "" && len(name) <= 256 && utf8.ValidString(name) {
			distinct[name] = true
		}
	}
	ok := len(distinct) == len(op.Names) && len(op.Names) >= 1 && len(op.Names) <= 100 && len(op.Sessions) == 0 &&
		(op.TTL == 0 || op.TTL >= time.Millisecond && op.TTL <= maxKeyTTL) &&
		op.Match >= keyop.MatchNothing && op.Match <= keyop.MatchAnyOwner && op.If < 16
	for _, s := range []string{op.Value, op.Compare, op.Owner, op.Client, op.Metadata} {
		ok = ok && len(s) <= 4096
	}
	switch op.Verb {
	case keyop.Take:
		return ok && (op.If == 0 || op.If == keyop.IfLonger) && op.Match != keyop.MatchOwner && op.Match != keyop.MatchAnyOwner && (!op.Queue || len(op.Names) == 1)
	case keyop.Read:
		return ok && op.If == 0 && !op.Queue
	case keyop.ExtendTo, keyop.ExtendBy, keyop.Free:
		return ok && !op.Queue
	default:
		return false
	}
}

// lookAtKeys describes the locks of an op, and says to which of them it applies.
func (m *Model) lookAtKeys(op *keyop.Op) (keys []keyop.Key, status keyop.Status) {
	if !validKeyOp(op) {
		return nil, keyop.Invalid
	}
	applied := 0
	for _, name := range op.Names {
		k := m.describeKey(op, name)
		if k.Applied, status = m.appliesTo(op, name, k); status != keyop.OK {
			return nil, status
		}
		if keys = append(keys, k); k.Applied {
			applied++
		}
	}
	if applied > 0 && applied < len(keys) {
		m.reached[fmt.Sprintf("some keys, verb %d, all %v", op.Verb, op.All)]++
		if op.All || op.Verb == keyop.Take {
			applied = 0
		}
	}
	m.reachedIf(applied > 1, "several keys in one op")
	own := 0
	for _, k := range keys {
		if k.Holder == keyop.HolderKey {
			own++
		}
	}
	if op.Verb == keyop.Take && op.All && own > 0 && own < len(keys) {
		applied = 0
	}
	for i := range keys {
		k := &keys[i]
		k.Applied = k.Applied && applied > 0
		if c := m.firstHolder(op.Names[i]); k.Applied && c != nil {
			k.Token = c.Token
		}
		if applied > 0 && op.Verb != keyop.Read {
			k.Value, k.Metadata, k.Twin = "", "", ""
		}
	}
	return keys, keyop.OK
}

// firstHolder returns the hold of a lock with the lowest id, or nil.
func (m *Model) firstHolder(name string) (first *Call) {
	for _, c := range m.Calls {
		holds := c.State == Held && slices.ContainsFunc(c.Arms, func(a core.Arm) bool { return a.On == lockOf(name) })
		if holds && (first == nil || c.ID().Compare(first.ID()) < 0) {
			first = c
		}
	}
	return first
}

// describeKey says who has a lock.
func (m *Model) describeKey(op *keyop.Op, name string) keyop.Key {
	c, k := m.firstHolder(name), keyop.Key{Holder: keyop.HolderOther}
	switch q := m.Queue(lockOf(name)); {
	case c == nil && (op.Verb != keyop.Take || len(q) == 0):
		return keyop.Key{Holder: keyop.HolderNone}
	case c == nil:
		m.reached["a free lock with a waiter"]++
		c = q[0]
	case c.DelayedUntil != 0:
		m.reached["a holder in its lock-delay"]++
		k.Remaining = time.Duration(c.DelayedUntil - m.Clock)
	case c.Session.TTL != 0:
		k.Remaining = time.Duration(c.Session.RenewedAt + c.Session.TTL - m.Clock)
	}
	k.Session = c.Session.ID
	key := c.Session.Key
	if key == nil || key.Place || key.owner != op.Owner {
		if op.Reveal {
			k.Metadata = c.Session.metadata
		}
		return k
	}
	if k.Holder = keyop.HolderKey; op.Reveal {
		k.Value = key.Value
	}
	if op.Verb == keyop.Take && key.Value == op.Value && m.Clock-c.since <= 1000*ms {
		m.reached["a twin"]++
		k.Twin = c.Session.metadata
	}
	return k
}

// appliesTo says whether an op would apply to a lock if it had no others.
func (m *Model) appliesTo(op *keyop.Op, name string, k keyop.Key) (bool, keyop.Status) {
	c := m.firstHolder(name)
	if c == nil {
		return op.Verb == keyop.Take && k.Holder == keyop.HolderNone, keyop.OK
	}
	key := c.Session.Key
	if key == nil {
		m.reached["a native holder"]++
		return false, keyop.OK
	}
	own := key.owner == op.Owner
	if key.Place {
		return op.Verb == keyop.Take && own && key.Value == op.Value, keyop.OK
	}
	matches := map[keyop.Match]bool{
		keyop.MatchValue: own && key.Value == op.Compare, keyop.MatchPrefix: own && strings.HasPrefix(key.Value, op.Compare),
		keyop.MatchOwner: own, keyop.MatchAnyOwner: true,
	}[op.Match]
	switch {
	case op.Match == keyop.MatchOwner && !own && op.Verb != keyop.Read:
		return false, keyop.Forbidden
	case !matches || op.Verb != keyop.Take && !m.fulfills(op, k.Remaining):
		m.reachedIf(op.Verb == keyop.Take && own && key.Value == op.Value, "a Take refused by a key with its value")
		return false, keyop.OK
	case c.Session.revoked && op.Verb != keyop.Read && op.Verb != keyop.Free:
		m.reached["a revoked key not extended"]++
		return false, keyop.OK
	case op.Verb == keyop.ExtendBy && k.Remaining != 0 && k.Remaining+op.TTL > maxKeyTTL:
		m.reached["extended by too much"]++
		return false, keyop.Invalid
	}
	m.reached[fmt.Sprintf("verb %d, match %d", op.Verb, op.Match)]++
	return true, keyop.OK
}

// fulfills checks the conditions of an op for a key that has so much time left.
func (m *Model) fulfills(op *keyop.Op, left time.Duration) bool {
	now, then := math.Inf(1), math.Inf(1)
	if left != 0 {
		now = float64(left / time.Millisecond)
	}
	switch {
	case op.Verb == keyop.Free:
		then = 0
	case op.Verb == keyop.ExtendBy:
		then = now + float64(op.TTL/time.Millisecond)
	case op.TTL != 0:
		then = float64(op.TTL / time.Millisecond)
	}
	all := true
	for i, holds := range []bool{left == 0, left != 0, then > now, then < now} {
		if op.If&(1<<i) != 0 {
			m.reached[fmt.Sprintf("condition %d %v", 1<<i, holds)]++
			all = all && holds
		}
	}
	return all
}

func (m *Model) changeKey(op *keyop.Op, name string, k *keyop.Key) {
	if !k.Applied {
		return
	}
	if k.Holder == keyop.HolderNone {
		c := m.openKeySession(op, name, false)
		m.grant(c, m.Clock)
		k.Created, k.Session, k.Token = true, c.Session.ID, c.Token
		return
	}
	s, ttl := m.Session(k.Session), int64(op.TTL)
	if op.Verb == keyop.Free {
		m.endSession(s, machine.EndReleased)
		return
	}
	if k.Created = s.Key.Place; k.Created {
		m.reached["a place collected"]++
	}
	s.Key.Place, s.Key.confirmed = false, !k.Created
	if op.Verb == keyop.Take || op.SetValue {
		s.Key.Value = op.Value
	}
	switch {
	case op.Verb == keyop.Take && !k.Created && !m.fulfills(op, k.Remaining):
		return
	case op.Verb == keyop.Take:
		s.metadata = op.Metadata
	case op.Verb == keyop.ExtendBy && ttl == 0:
		return
	case op.Verb == keyop.ExtendBy && s.TTL == 0:
		ttl = 0
	case op.Verb == keyop.ExtendBy:
		ttl += int64(k.Remaining)
	}
	if ttl != 0 && (s.TTL == 0 || ttl < int64(k.Remaining)) {
		m.reached["a key shortened"]++
	}
	s.TTL, s.RenewedAt = ttl, m.Clock
}

// openKeySession returns the call of a new key session. It neither waits nor holds yet.
func (m *Model) openKeySession(op *keyop.Op, name string, place bool) *Call {
	s := &Session{
		ID: m.newSessionID(), metadata: op.Metadata, RenewedAt: m.Clock, Last: 1, client: quota.Client(op.Client),
		Key: &Key{Lock: name, owner: op.Owner, Value: op.Value, Place: place},
	}
	if !place {
		s.TTL = int64(op.TTL)
	}
	m.Ticket++
	c := &Call{
		Session: s, Seq: 1, State: Closed, Arms: []core.Arm{{On: lockOf(name), N: 1}}, Commit: core.CommitAny,
		ticket: m.Ticket, since: m.Clock,
	}
	m.Sessions, m.Calls = append(m.Sessions, s), append(m.Calls, c)
	return c
}

// changeNoKey has the side effects of a Read or of a refused op.
func (m *Model) changeNoKey(op *keyop.Op, keys []keyop.Key) {
	for i, k := range keys {
		if k.Holder == keyop.HolderKey && (k.Applied || op.Reveal) {
			m.Session(k.Session).Key.confirmed = true
		}
		if op.Verb == keyop.Take {
			m.withdraw(&Call{Arms: []core.Arm{{On: lockOf(op.Names[i])}}}, "withdrawn by a Take")
		}
	}
	if !op.Queue {
		return
	}
	for _, s := range m.KeySessions() {
		if *s.Key == (Key{Lock: op.Names[0], owner: op.Owner, Value: op.Value, Place: true}) {
			m.reached["a place kept"]++
			return
		}
	}
	if m.checkKeyQuotas(op, 1).Status != keyop.OK || m.exceeded(quota.Client(op.Client), quota.Waits, 1, 1).Limit != 0 {
		m.reached["no quota for a place"]++
		return
	}
	c := m.openKeySession(op, op.Names[0], true)
	if m.tryGrant(c) {
		m.reached["a place granted at once"]++
		return
	}
	if c.State = Parked; m.cycleThrough(c) > 0 {
		m.reached["a place that would be a deadlock"]++
		m.endSession(c.Session, machine.EndReleased)
	}
}

// KeySessions returns the live key sessions.
func (m *Model) KeySessions() (all []*Session) {
	for _, s := range m.Sessions {
		if s.Key != nil && !s.HasEnded {
			all = append(all, s)
		}
	}
	return all
}

// grantKey begins the time in which the client of a place must come for its lock.
func (m *Model) grantKey(s *Session) {
	if s.Key.Place {
		m.reached["the turn of a place"]++
		s.TTL, s.RenewedAt = 1000*ms, m.Clock
	}
}

func (m *Model) undo(ids []core.SessionID) {
	for _, id := range ids {
		switch s := m.Session(id); {
		case s == nil || s.Key == nil || s.Key.Place:
			m.reached["nothing to undo"]++
		case s.Key.confirmed:
			m.reached["too late to undo"]++
		default:
			m.reached["undone"]++
			m.endSession(s, machine.EndReleased)
		}
	}
}

func (m *Model) endPlaces(ids []core.SessionID) {
	for _, id := range ids {
		switch s := m.Session(id); {
		case s == nil || s.Key == nil:
		case !s.Key.Place:
			m.reached["EndPlaces for a key"]++
		default:
			m.reached[fmt.Sprintf("a place ended, in its turn: %v", s.TTL != 0)]++
			m.endSession(s, machine.EndExpired)
		}
	}
}

// forgetKey ends a key session, which leaves nothing behind.
func (m *Model) forgetKey(s *Session, how machine.Ending) {
	s.HasEnded, s.isForgotten = true, true
	m.reached[fmt.Sprintf("key ending %d, place %v", how, s.Key.Place)]++
}
