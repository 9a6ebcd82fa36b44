package model

import (
	"maps"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This is the model of a restore (rules C1 and R17). It knows only restores that succeed, into a new cluster whose
// wall clock is right.

// Clone returns a copy of what a restore needs: the sessions, their holds, and the objects.
func (m *Model) Clone() *Model {
	b := New(map[string]int{})
	b.cluster, b.Version, b.Clock, b.epoch, b.opensAt = m.cluster, m.Version, m.Clock, m.epoch, m.opensAt
	b.Token, b.Revision, b.LastSession, b.numAdds = m.Token, m.Revision, m.LastSession, m.numAdds
	b.cutGroups, b.doneOnces, b.idle = maps.Clone(m.cutGroups), slices.Clone(m.doneOnces), maps.Clone(m.idle)
	sessions, holds := map[*Session]*Session{}, map[*Call]*Call{}
	for _, s := range m.Sessions {
		c := &Session{ID: s.ID, client: s.client, metadata: s.metadata, TTL: s.TTL, RenewedAt: s.RenewedAt, revoked: s.revoked, HasEnded: s.HasEnded}
		if s.Key != nil {
			c.Key = new(*s.Key)
		}
		sessions[s], b.Sessions = c, append(b.Sessions, c)
	}
	for _, c := range m.Calls {
		if c.State == Held {
			holds[c] = new(*c)
			holds[c].Session, b.Calls = sessions[c.Session], append(b.Calls, holds[c])
		}
	}
	for _, a := range m.added {
		b.added = append(b.added, task{a.on, sessions[a.s], a.since})
	}
	for on, l := range m.Semaphores {
		b.Semaphores[on] = new(*l)
	}
	for on, l := range m.Limiters {
		b.Limiters[on] = new(*l)
		b.Limiters[on].Reservations = slices.Clone(l.Reservations)
	}
	for _, h := range m.maps {
		b.maps = append(b.maps, &Map{h.name, h.codec, slices.Clone(h.pairs), h.owner})
	}
	for _, ch := range m.Channels {
		c := *ch
		c.Elements = nil
		for _, e := range ch.Elements {
			x := *e
			if x.holder, c.Elements = holds[e.holder], append(c.Elements, &x); e == ch.isolated {
				c.isolated = &x
			}
		}
		b.Channels = append(b.Channels, &c)
	}
	return b
}

// restore ends all sessions of a backup, and takes over its objects and keys. now is in Unix milliseconds.
func (m *Model) restore(b *Model, now int64) {
	out := machine.RestoreResult{Code: machine.RestoreDone, From: b.cluster, OpensIn: b.longestHold(), Replaced: true}
	keys := slices.DeleteFunc(slices.Clone(b.Calls), func(c *Call) bool { return c.Session.Key == nil || c.Session.Key.Place })
	for _, s := range b.Sessions {
		if !s.HasEnded {
			out.Sessions += boolValue(s.Key == nil)
			b.endSession(s, machine.EndExpired)
		}
		for _, c := range b.Calls {
			if c.Session == s && c.State == Held {
				b.release(c, machine.EndDelayOver)
			}
		}
	}
	b.serveWaiters()

	m.Semaphores, m.Limiters, m.maps, m.Channels, m.latches, m.idle = b.Semaphores, b.Limiters, b.maps, b.Channels, b.latches, b.idle
	m.opensAt = m.Clock + out.OpensIn
	m.shiftTimes(m.Clock - b.Clock)
	m.Token = max(m.Token, b.Token, core.Token(now<<20))
	m.Revision = max(b.Revision+1<<32, uint64(now<<12))
	m.LastSession = max(b.LastSession+1<<32, core.SessionID(now<<12))
	for _, c := range keys {
		m.reached["a key restored"]++
		s := c.Session
		s.ID, s.Last, s.RenewedAt, s.HasEnded, s.isForgotten = m.newSessionID(), 1, m.Clock, false, false
		c.State, c.since = Held, m.Clock
		m.Sessions, m.Calls = append(m.Sessions, s), append(m.Calls, c)
	}
	out.Token, out.Revision = m.Token, m.Revision
	m.record("restored %+v", out)
}

// longestHold returns how long a client might still rely on a hold.
func (m *Model) longestHold() int64 {
	longest := max(0, m.opensAt-m.Clock)
	for _, s := range m.Sessions {
		if !s.HasEnded && s.Key == nil {
			longest = max(longest, s.TTL)
		}
	}
	for _, c := range m.Calls {
		longest = max(longest, c.since+c.minHold-m.Clock, c.DelayedUntil-m.Clock)
		if c.DelayedUntil == 0 && c.Session.Key == nil {
			longest = max(longest, c.Session.TTL+c.LockDelay)
		}
	}
	return longest
}

// shiftTimes moves the times of restored objects to the clock of the new cluster. Reservations take their tokens, and
// idle timeouts start when sessions can open.
func (m *Model) shiftTimes(by int64) {
	for i, d := range m.doneOnces {
		if d.expires < never {
			m.reached["an expiry restored"]++
			m.doneOnces[i].expires += by
		}
	}
	for _, ch := range m.Channels {
		for _, e := range ch.delayed() {
			m.reached["a delay restored"]++
			e.due += by
		}
	}
	for _, l := range m.Limiters {
		m.reached["a limiter restored"]++
		l.clock = m.Clock
		l.take(l.reserved())
		l.Reservations = nil
	}
	for on, i := range m.idle {
		m.idle[on] = idleTimer{i.timeout, m.opensAt}
	}
}
