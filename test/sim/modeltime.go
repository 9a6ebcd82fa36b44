package main

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// The functions in this file are about what changes because time passes (rule A8).

// passTime advances all holds and objects to the current cluster time. It returns the Once objects
// whose results have expired, ordered by expiry time.
func (m *logModel) passTime(w *world) (expired []*objectState) {
	m.expireKeys(w)
	for _, h := range m.holds {
		if h.delayedUntil != 0 && h.delayedUntil <= m.clock {
			m.removeHold(h)
		}
	}
	for _, o := range w.objects {
		switch on := m.state(o.on); {
		case on.bucket != nil:
			on.bucket.passTime(w, m.clock)
		case on.onceResult != nil && on.expiresAt != 0 && on.expiresAt <= m.clock:
			on.onceResult = nil
			expired = append(expired, on)
			w.coverage.hit(reachedOnceExpired)
		default:
			m.endDelays(w, on)
		}
	}
	slices.SortStableFunc(expired, func(a, b *objectState) int { return cmp.Compare(a.expiresAt, b.expiresAt) })
	return expired
}

// dueAt returns when the object changes next if no call comes, or Never.
func (o *objectState) dueAt() core.Clock {
	if o.bucket != nil {
		return o.limiterDueAt()
	}
	if o.onceResult != nil && o.expiresAt != 0 {
		return o.expiresAt
	}
	at := core.Never
	for _, el := range o.elements {
		if el.delayedUntil != 0 {
			at = min(at, el.delayedUntil)
		}
	}
	return at
}

// checkTimedObjects checks that the leader will propose an entry when an object is due, so that no call depends on
// other traffic. It also compares the tokens and elements, which change without an event.
func (m *logModel) checkTimedObjects(w *world) {
	next, ok := m.replica.NextDue()
	if !ok {
		next = core.Never
	}
	m.checkKeySessions(w, next)
	for _, o := range w.objects {
		on := m.state(o.on)
		if at := on.dueAt(); at < next-clockTolerance {
			w.failf("timer: %s is due at %v, but the next timer is at %v", o.on.Name, time.Duration(at), time.Duration(next))
		}
		switch {
		case on.bucket != nil && on.bucket.used:
			on.bucket.compare(w, o.on, m.replica.Traits(o.on))
		case o.on.Kind == core.Channel:
			on.compareElements(w, m.replica.Traits(o.on))
		}
	}
}

// skipAhead lets the longest delay pass on the model's replica, after which nothing changes any more. The run
// must be over.
func (m *logModel) skipAhead(w *world) {
	_, events := m.replica.Apply(m.replica.Index()+1, int64(core.MaxDelay), nil)
	m.checkStep(w, step{events: events, changes: m.replica.Changes()})
}

// objectsAfterRestore returns the objects as a cluster will have them that restores a backup taken now. All
// sessions have ended there, and the clock begins at 0.
func (m *logModel) objectsAfterRestore(w *world) map[core.Object]*objectState {
	then := &logModel{objects: map[core.Object]*objectState{}, sessions: m.sessions, version: m.version, numSends: m.numSends}
	for on, x := range m.objects {
		then.objects[on] = x.afterRestore(m.clock)
	}
	holds := slices.SortedFunc(maps.Values(m.holds), func(a, b *holdState) int { // those with a lock-delay end last
		return cmp.Or(cmp.Compare(a.id.Session, b.id.Session), cmp.Compare(min(a.delay, 1), min(b.delay, 1)), a.id.Compare(b.id))
	})
	for _, h := range holds {
		if on := h.arms[0].On; on.Kind == core.Channel {
			then.endAttempt(w, then.state(on), h.id, machine.EndExpired)
		}
	}
	then.moveDeadLetters(w)
	m.numSends = then.numSends
	return then.objects
}

// afterRestore returns a copy of the stored data, whose times count from now.
func (o *objectState) afterRestore(now core.Clock) *objectState {
	out := &objectState{
		on: o.on, token: o.token, limit: o.limit, lowestLimit: o.limit, highestLimit: o.limit,
		onceResult: o.onceResult, expiresAt: max(o.expiresAt-now, 0), pairs: maps.Clone(o.pairs),
		channelState: o.channelState,
		groupState:   groupState{cut: o.cut || len(o.balances) > 0},
	}
	out.elements = nil
	for _, el := range o.elements {
		c := *el
		c.delayedUntil = max(c.delayedUntil-now, 0)
		out.elements = append(out.elements, &c)
	}
	if o.bucket != nil {
		b := *o.bucket
		b.settleAll()
		b.at, out.bucket = 0, &b
	}
	return out
}
