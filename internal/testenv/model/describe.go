package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This is how the model describes objects and sessions.

func (m *Model) describe(s *Session, op *machine.Op) {
	d := m.description(op.On, 100, 100)
	if !m.exists(op.On) {
		m.answer(s, op.Seq, core.NotFound, 0)
		return
	}
	if len(d.Holders) > 0 && len(d.Waiters) > 0 {
		m.reached["described holders and waiters"]++
	}
	m.answerDescription(s, op.Seq, core.Done, 0, d)
}

// exists reports whether an object has holders, waiters, or anything stored.
func (m *Model) exists(on core.Object) bool {
	return m.Semaphores[on] != nil || slices.Contains(m.storedObjects(), on) || slices.ContainsFunc(m.Calls, func(c *Call) bool {
		return (c.State == Held || c.State == Parked) &&
			slices.ContainsFunc(c.Arms, func(a core.Arm) bool { return a.On == on })
	})
}

// storedObjects returns all objects that may exist without holders and waiters, except semaphores.
func (m *Model) storedObjects() []core.Object {
	return slices.Concat(m.latchObjects(), m.channelObjects(), m.mapObjects(), slices.Collect(maps.Keys(m.Limiters)))
}

func (m *Model) answerDescription(s *Session, seq core.Seq, code core.Code, arm int, d machine.Description) {
	m.record("outcome %d/%d %q code %d arm %d: %+v", s.ID, seq, s.RequestID(seq), code, arm, d)
	m.endRequestOf(s, seq, result{code: code})
}

// describeObject executes a Describe command.
func (m *Model) describeObject(on core.Object) {
	if !m.exists(on) {
		m.reached["described nothing"]++
	}
	m.reached[fmt.Sprintf("described kind %d", on.Kind)]++
	m.record("object %+v", m.description(on, 100, 100))
}

// list executes a List command.
func (m *Model) list(l *machine.List) {
	var all []core.Object
	for _, c := range m.Calls {
		if c.State == Held || c.State == Parked {
			for _, a := range c.Arms {
				all = append(all, a.On)
			}
		}
	}
	for on := range m.Semaphores {
		all = append(all, on)
	}
	all = append(all, m.storedObjects()...)
	order := func(a, b core.Object) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	}
	slices.SortFunc(all, order)
	all = slices.Compact(all)
	all = slices.DeleteFunc(all, func(on core.Object) bool {
		return l.Kind != 0 && l.Kind != on.Kind || !strings.HasPrefix(on.Name, l.Prefix) || order(on, l.After) <= 0
	})
	out := machine.ObjectList{Index: m.index, Revision: m.Revision}
	if n := int(max(l.Max, 1)); len(all) > n {
		all, out.More = all[:n], true
		m.reached["listed a page"]++
	}
	if l.Kind == 0 && len(all) > 1 && all[0].Kind != all[len(all)-1].Kind {
		m.reached["listed several kinds"]++
	}
	for _, on := range all {
		d := m.description(on, 1_000, 0)
		s := machine.Summary{On: on, Holders: int64(len(d.Holders)), Waiting: d.Waiting, Stored: d.Stored, Properties: d.Properties}
		if first := m.description(on, 1, 0); len(first.Holders) > 0 {
			s.Holder = &first.Holders[0]
		}
		out.Objects = append(out.Objects, s)
	}
	m.record("list %s", formatList(out))
}

// description describes the first holders by their ids, sorted by the age of their holds, and the
// first waiters in the order of the queue.
func (m *Model) description(on core.Object, holders, waiters int) machine.Description {
	d := machine.Description{On: on, Index: m.index, Revision: m.Revision}
	if l := m.Semaphores[on]; l != nil {
		d.Limit, d.Stored = l.limit, true
	}
	m.describeLatch(&d)
	m.describeChan(&d)
	m.describeMap(&d)
	m.describeIdle(&d)
	m.describeLimiter(&d, m.wanted(on))
	if waiters > 0 {
		d.DeadLetters = m.deadLetters(on)
	}
	byID := slices.SortedFunc(slices.Values(m.Calls), func(a, b *Call) int {
		return cmp.Or(cmp.Compare(a.Session.ID, b.Session.ID), cmp.Compare(a.Seq, b.Seq))
	})
	for _, c := range byID {
		for _, a := range c.Arms {
			switch {
			case a.On != on:
			case c.State == Parked:
				d.Waiting++
			case c.State == Held:
				if on.Kind == core.Semaphore {
					d.Held += a.N
				}
				if p := m.party(c, a); len(d.Holders) < holders {
					p.Token, p.Value, p.Slots = c.Token, a.Value, c.SlotRanges(a)
					if c.DelayedUntil != 0 {
						p.LockDelayLeft = c.DelayedUntil - m.Clock
					}
					d.Holders = append(d.Holders, p)
				} else {
					d.MoreHolders = true
				}
			}
		}
	}
	slices.SortStableFunc(d.Holders, func(a, b machine.Party) int { return cmp.Compare(b.Age, a.Age) })
	for _, side := range []core.Side{core.SideNone, core.SideSend, core.SideRecv} {
		for _, c := range m.queueOf(on, side) {
			if len(d.Waiters) < waiters {
				i := slices.IndexFunc(c.Arms, func(a core.Arm) bool { return a.On == on })
				p := m.party(c, c.Arms[i])
				p.Side = side
				if p.Priority = c.prio; on.Kind == core.Election {
					p.Value = c.Arms[i].Value
				}
				d.Waiters = append(d.Waiters, p)
			}
		}
	}
	return d
}

// queues returns the waiters of an object, one side after the other. A waiter on two sides is
// returned twice.
func (m *Model) queues(on core.Object) (q []*Call) {
	for _, side := range []core.Side{core.SideNone, core.SideSend, core.SideRecv} {
		q = append(q, m.queueOf(on, side)...)
	}
	return q
}

// queueOf returns the waiters on one side of an object.
func (m *Model) queueOf(on core.Object, side core.Side) []*Call {
	return slices.DeleteFunc(m.Queue(on), func(c *Call) bool {
		return !slices.ContainsFunc(c.Arms, func(a core.Arm) bool { return a.On == on && a.Side == side })
	})
}

func (m *Model) party(c *Call, a core.Arm) machine.Party {
	return machine.Party{
		Session: c.Session.ID, Seq: c.Seq, Metadata: c.Session.metadata, Note: c.note, Trace: c.trace, Shared: a.Shared, N: a.N, Age: m.Clock - c.since,
		Delegated:    c.State == Held && a.Delegated,
		SinceRenewal: m.Clock - c.Session.RenewedAt, TTL: c.Session.TTL, Group: c.group,
		Key: c.Session.Key != nil, Place: c.Session.Key != nil && c.Session.Key.Place,
		Revoked: c.State == Held && c.DelayedUntil == 0 && (c.Session.revoked || c.recalledUntil != 0),
	}
}

// listSessions executes a Sessions command.
func (m *Model) listSessions() {
	list := machine.SessionList{Index: m.index}
	for _, s := range m.Sessions {
		if s.HasEnded || s.Key != nil {
			continue
		}
		info := machine.SessionInfo{
			ID: s.ID, Metadata: s.metadata, TTL: s.TTL, Remaining: s.RenewedAt + s.TTL - m.Clock, Revoked: s.revoked,
		}
		for _, c := range m.Calls {
			switch {
			case c.Session == s && c.State == Held:
				info.Holds++
			case c.Session == s && c.State == Parked:
				info.Waits++
			}
		}
		list.Sessions = append(list.Sessions, info)
	}
	m.record("sessions %+v", list)
}

func (m *Model) deleteChan(s *Session, op *machine.Op) {
	waiting := int64(0)
	for _, c := range m.Calls {
		for _, a := range c.Arms {
			if c.State == Parked && a.On == op.On {
				waiting++
			}
		}
	}
	switch ch := m.FindChannel(op.On); {
	case waiting > 0:
		m.reached["deletion of a channel that is waited for"]++
		m.answer(s, op.Seq, core.Busy, waiting)
	case ch == nil:
		m.answer(s, op.Seq, core.NotFound, 0)
	case ch.unacked() > 0:
		m.reached["deletion of a channel with deliveries"]++
		m.answer(s, op.Seq, core.Busy, ch.unacked())
	default:
		m.reached[cmp.Or(map[bool]string{true: "deleted a closed channel"}[ch.Closed], "deleted a channel with elements")]++
		m.Channels = slices.DeleteFunc(m.Channels, func(o *Channel) bool { return o == ch })
		m.addChange(&Call{Session: s, Seq: op.Seq}, core.Arm{On: op.On}, machine.Change{Type: machine.ChangeRemoved})
		m.answerAndStore(s, op.Seq, core.Done, 0)
	}
}

// removeIdleChannels removes channels that are no longer needed.
func (m *Model) removeIdleChannels() {
	m.Channels = slices.DeleteFunc(m.Channels, func(ch *Channel) bool {
		idle := !ch.Closed && !ch.resized && ch.Policy == (core.RetryPolicy{}) && len(ch.Elements) == 0 && len(m.Queue(ch.On)) == 0
		if idle {
			m.reached["a channel vanished"]++
		}
		return idle
	})
}

func (m *Model) channelObjects() (all []core.Object) {
	for _, ch := range m.Channels {
		all = append(all, ch.On)
	}
	return all
}

func (m *Model) describeChan(d *machine.Description) {
	ch := m.FindChannel(d.On)
	if ch == nil {
		return
	}
	d.Stored, d.Limit, d.Held, d.Unacked = true, ch.Capacity, int64(len(ch.Elements)), ch.unacked()
	d.Resized, d.Policy, d.Aside = ch.resized, ch.Policy, int64(len(ch.aside()))
	d.Prefetched = int64(len(ch.where(func(e *Element) bool { return e.holder != nil && slices.ContainsFunc(e.holder.Arms, isPrefetch) })))
	if delayed := ch.delayed(); len(delayed) > 0 {
		d.Delayed, d.DueIn = int64(len(delayed)), m.until(delayed[0].due)
	}
	if d.Bytes, d.Codec = ch.bytes(), ch.Codec; ch.Closed {
		d.State = core.ChannelClosed
	}
}
