package machine_test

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

func (m *model) describe(s *modelSession, op *machine.Op) {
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
func (m *model) exists(on core.Object) bool {
	return m.limits[on] != nil || slices.Contains(m.storedObjects(), on) || slices.ContainsFunc(m.calls, func(c *modelCall) bool {
		return (c.state == held || c.state == parked) &&
			slices.ContainsFunc(c.arms, func(a core.Arm) bool { return a.On == on })
	})
}

// storedObjects returns all objects that may exist without holders and waiters, except semaphores.
func (m *model) storedObjects() []core.Object {
	return slices.Concat(m.latchObjects(), m.channelObjects(), m.mapObjects(), slices.Collect(maps.Keys(m.limiters)))
}

func (m *model) answerDescription(s *modelSession, seq core.Seq, code core.Code, arm int, d machine.Description) {
	m.record("outcome %v/%d %q code %d arm %d: %+v", s.id, seq, s.requestID(seq), code, arm, d)
	m.endRequestOf(s, seq, modelResult{code: code})
}

// describeObject executes a Describe command.
func (m *model) describeObject(on core.Object) {
	if !m.exists(on) {
		m.reached["described nothing"]++
	}
	m.reached[fmt.Sprintf("described kind %d", on.Kind)]++
	m.record("object %+v", m.description(on, 100, 100))
}

// list executes a List command.
func (m *model) list(l *machine.List) {
	var all []core.Object
	for _, c := range m.calls {
		if c.state == held || c.state == parked {
			for _, a := range c.arms {
				all = append(all, a.On)
			}
		}
	}
	for on := range m.limits {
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
	out := machine.ObjectList{Index: m.index, Revision: m.revision}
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
func (m *model) description(on core.Object, holders, waiters int) machine.Description {
	d := machine.Description{On: on, Index: m.index, Revision: m.revision}
	if l := m.limits[on]; l != nil {
		d.Limit, d.Stored = l.limit, true
	}
	m.describeLatch(&d)
	m.describeChan(&d)
	m.describeMap(&d)
	m.describeIdle(&d)
	m.describeLimiter(&d)
	if waiters > 0 {
		d.DeadLetters = m.deadLetters(on)
	}
	byID := slices.SortedFunc(slices.Values(m.calls), func(a, b *modelCall) int {
		return cmp.Or(cmp.Compare(a.s.id, b.s.id), cmp.Compare(a.seq, b.seq))
	})
	for _, c := range byID {
		for _, a := range c.arms {
			switch {
			case a.On != on:
			case c.state == parked:
				d.Waiting++
			case c.state == held:
				if on.Kind == core.Semaphore {
					d.Held += a.N
				}
				if p := m.party(c, a); len(d.Holders) < holders {
					p.Token, p.Value, p.Slots = c.token, a.Value, c.slotRanges(a)
					if c.delayedUntil != 0 {
						p.LockDelayLeft = c.delayedUntil - m.clock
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
				i := slices.IndexFunc(c.arms, func(a core.Arm) bool { return a.On == on })
				p := m.party(c, c.arms[i])
				p.Side = side
				if p.Priority = c.prio; on.Kind == core.Election {
					p.Value = c.arms[i].Value
				}
				d.Waiters = append(d.Waiters, p)
			}
		}
	}
	return d
}

// queues returns the waiters of an object, one side after the other. A waiter on two sides is
// returned twice.
func (m *model) queues(on core.Object) (q []*modelCall) {
	for _, side := range []core.Side{core.SideNone, core.SideSend, core.SideRecv} {
		q = append(q, m.queueOf(on, side)...)
	}
	return q
}

// queueOf returns the waiters on one side of an object.
func (m *model) queueOf(on core.Object, side core.Side) []*modelCall {
	return slices.DeleteFunc(m.queue(on), func(c *modelCall) bool {
		return !slices.ContainsFunc(c.arms, func(a core.Arm) bool { return a.On == on && a.Side == side })
	})
}

func (m *model) party(c *modelCall, a core.Arm) machine.Party {
	return machine.Party{
		Session: c.s.id, Seq: c.seq, Metadata: c.s.metadata, Note: c.note, Trace: c.trace, Shared: a.Shared, N: a.N, Age: m.clock - c.since,
		Delegated:    c.state == held && a.Delegated,
		SinceRenewal: m.clock - c.s.renewedAt, TTL: c.s.ttl, Group: c.group,
		Key: c.s.key != nil, Place: c.s.key != nil && c.s.key.place,
		Revoked: c.state == held && c.delayedUntil == 0 && (c.s.revoked || c.recalledUntil != 0),
	}
}

// listSessions executes a Sessions command.
func (m *model) listSessions() {
	list := machine.SessionList{Index: m.index}
	for _, s := range m.sessions {
		if s.hasEnded || s.key != nil {
			continue
		}
		info := machine.SessionInfo{
			ID: s.id, Metadata: s.metadata, TTL: s.ttl, Remaining: s.renewedAt + s.ttl - m.clock, Revoked: s.revoked,
		}
		for _, c := range m.calls {
			switch {
			case c.s == s && c.state == held:
				info.Holds++
			case c.s == s && c.state == parked:
				info.Waits++
			}
		}
		list.Sessions = append(list.Sessions, info)
	}
	m.record("sessions %+v", list)
}

func (m *model) deleteChan(s *modelSession, op *machine.Op) {
	waiting := int64(0)
	for _, c := range m.calls {
		for _, a := range c.arms {
			if c.state == parked && a.On == op.On {
				waiting++
			}
		}
	}
	switch ch := m.findChannel(op.On); {
	case waiting > 0:
		m.reached["deletion of a channel that is waited for"]++
		m.answer(s, op.Seq, core.Busy, waiting)
	case ch == nil:
		m.answer(s, op.Seq, core.NotFound, 0)
	case ch.unacked() > 0:
		m.reached["deletion of a channel with deliveries"]++
		m.answer(s, op.Seq, core.Busy, ch.unacked())
	default:
		m.reached[cmp.Or(map[bool]string{true: "deleted a closed channel"}[ch.closed], "deleted a channel with elements")]++
		m.allChannels = slices.DeleteFunc(m.allChannels, func(o *modelChan) bool { return o == ch })
		m.addChange(&modelCall{s: s, seq: op.Seq}, core.Arm{On: op.On}, machine.Change{Type: machine.ChangeRemoved})
		m.answerAndStore(s, op.Seq, core.Done, 0)
	}
}

// removeIdleChannels removes channels that are no longer needed.
func (m *model) removeIdleChannels() {
	m.allChannels = slices.DeleteFunc(m.allChannels, func(ch *modelChan) bool {
		idle := !ch.closed && !ch.resized && ch.policy == (core.RetryPolicy{}) && len(ch.elements) == 0 && len(m.queue(ch.on)) == 0
		if idle {
			m.reached["a channel vanished"]++
		}
		return idle
	})
}

func (m *model) channelObjects() (all []core.Object) {
	for _, ch := range m.allChannels {
		all = append(all, ch.on)
	}
	return all
}

func (m *model) describeChan(d *machine.Description) {
	ch := m.findChannel(d.On)
	if ch == nil {
		return
	}
	d.Stored, d.Limit, d.Held, d.Unacked = true, ch.capacity, int64(len(ch.elements)), ch.unacked()
	d.Resized, d.Policy, d.Aside = ch.resized, ch.policy, int64(len(ch.aside()))
	if delayed := ch.delayed(); len(delayed) > 0 {
		d.Delayed, d.DueIn = int64(len(delayed)), m.until(delayed[0].due)
	}
	if d.Bytes, d.Codec = ch.bytes(), ch.codec; ch.closed {
		d.State = core.ChannelClosed
	}
}
