package model

import (
	"cmp"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This is the model of what changes because time passes (rules A2 and A8).

// Times are in nanoseconds.
const (
	ms     = int64(1e6)
	minute = 60_000 * ms
	year   = 366 * 24 * 60 * minute
	never  = int64(1) << 61
)

func (m *Model) renew(id core.SessionID, before int64) {
	s := m.Session(id)
	switch {
	case s == nil || s.HasEnded || s.Key != nil || s.RenewedAt+s.TTL <= before:
		m.record("renew %d over", id)
	case s.revoked:
		m.record("renew %d revoked", id)
	case slices.ContainsFunc(m.recalledCalls(s), func(c *Call) bool { return c.recalledUntil <= m.Clock }):
		m.reached["recall overdue"]++
		m.record("renew %d revoked", id)
		s.revoked = true
		m.recallHolds(s)
	default:
		m.record("renew %d ok", id)
		s.RenewedAt = m.Clock
	}
}

// expire collects everything whose time has come, sorts it by time, and ends it.
func (m *Model) expire() {
	type item struct {
		at  int64
		id  core.ID
		end func()
	}
	var items []item
	for _, s := range m.Sessions {
		switch {
		case s.isForgotten, s.TTL == 0:
		case !s.HasEnded && s.RenewedAt+s.TTL <= m.Clock:
			m.reachedIf(s.Key != nil && s.Key.Place, "a place missed its turn")
			items = append(items, item{s.RenewedAt + s.TTL, core.ID{Session: s.ID}, func() { m.endSession(s, machine.EndExpired) }})
		case s.HasEnded && s.forgetAt <= m.Clock:
			s.isForgotten = true
			m.reached["forgotten"]++
			if s.delayed {
				m.reached["forgotten after a lock-delay longer than the grace"]++
			}
		}
	}
	for _, c := range m.Calls {
		switch {
		case c.State == Parked && c.deadline != 0 && c.deadline <= m.Clock:
			items = append(items, item{c.deadline, core.ID{Session: c.Session.ID, Seq: c.Seq}, func() {
				if c.State == Parked {
					m.cancelWait(c, "a limit")
					m.answer(c.Session, c.Seq, core.TimedOut, 0)
				}
			}})
		case c.State == Held && c.DelayedUntil != 0 && c.DelayedUntil <= m.Clock:
			items = append(items, item{c.DelayedUntil, core.ID{Session: c.Session.ID, Seq: c.Seq}, func() {
				m.release(c, machine.EndDelayOver)
			}})
		}
	}
	slices.SortFunc(items, func(a, b item) int {
		return cmp.Or(cmp.Compare(a.at, b.at), a.id.Compare(b.id))
	})
	for _, i := range items {
		i.end()
	}
	m.expireObjects()
	m.endDelays()
	m.refillLimiters()
	m.serveWaiters()
}

// lastDelay returns when the last lock-delay of a session is over.
func (m *Model) lastDelay(s *Session) (at int64) {
	for _, c := range m.Calls {
		if c.Session == s && c.State == Held {
			at = max(at, c.DelayedUntil)
		}
	}
	return at
}

// until returns how long it is until a time, or 0 if that never comes.
func (m *Model) until(at int64) int64 {
	if at >= never {
		return 0
	}
	return at - m.Clock
}

// nextDue returns when the state changes next if no command comes, or never.
func (m *Model) nextDue() int64 {
	due := never
	for _, s := range m.Sessions {
		if !s.HasEnded && s.TTL != 0 {
			due = min(due, s.RenewedAt+s.TTL)
		}
	}
	for _, c := range m.Calls {
		due = min(due, cmp.Or(c.deadline, c.DelayedUntil, never))
	}
	for _, at := range m.expiries() {
		due = min(due, at)
	}
	for _, ch := range m.Channels {
		due = min(due, cmp.Or(ch.isolatedUntil, never))
		for _, e := range ch.Elements {
			due = min(due, cmp.Or(e.due, never))
		}
	}
	for on := range m.Limiters {
		due = min(due, m.tokensDue(on))
	}
	return due
}
