package model

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// This is the model of delayed elements, failed attempts and dead letters (rule E11). All elements stay
// in the list of their channel, and have a mark if they cannot be received.

func (e *Element) buffered() bool { return e.holder == nil && e.due == 0 && !e.aside }

func (ch *Channel) where(is func(*Element) bool) []*Element {
	return slices.DeleteFunc(slices.Clone(ch.Elements), func(e *Element) bool { return !is(e) })
}

// Buffer returns the elements that can be received, in that order.
func (ch *Channel) Buffer() []*Element {
	all := ch.where((*Element).buffered)
	slices.SortStableFunc(all, func(a, b *Element) int { return cmp.Compare(b.prio, a.prio) })
	return all
}

// failedFirst returns the buffer in the order in which its dead letters are described and redriven.
func (ch *Channel) failedFirst() []*Element {
	all := ch.Buffer()
	slices.SortStableFunc(all, func(a, b *Element) int {
		return cmp.Compare(boolValue(b.failed)+boolValue(b.suspect), boolValue(a.failed)+boolValue(a.suspect))
	})
	return all
}

// delayed returns the delayed elements in the order of their times.
func (ch *Channel) delayed() []*Element {
	all := ch.where(func(e *Element) bool { return e.due != 0 })
	slices.SortStableFunc(all, func(a, b *Element) int { return cmp.Compare(a.due, b.due) })
	return all
}

func (ch *Channel) aside() []*Element {
	return ch.where(func(e *Element) bool { return e.aside })
}

func (ch *Channel) full() bool { return int64(len(ch.Elements)) >= ch.Capacity }

// drained reports whether no element is left for receivers.
func (ch *Channel) drained() bool { return len(ch.aside()) == len(ch.Elements) }

// takes reports whether a channel can be the dead-letter channel of another one.
func (ch *Channel) takes(of *Channel) bool {
	return !ch.Closed && ch.Capacity > 0 && ch.Codec == of.Codec
}

// move moves an element to the end of a channel, which may be the same one.
func (ch *Channel) move(e *Element, to *Channel) {
	ch.Elements = ch.where(func(o *Element) bool { return o != e })
	to.Elements = append(to.Elements, e)
}

// revive is move for a dead letter that becomes a new element.
func (m *Model) revive(e *Element, from, to *Channel) {
	*e = Element{prio: e.prio, Value: e.Value, owner: e.owner, since: m.wallTime()}
	from.move(e, to)
}

func (m *Model) endDelays() {
	for _, ch := range m.Channels {
		if ch.isolated != nil && ch.isolatedUntil <= m.Clock {
			m.reached["a suspect outlasted its isolation"]++
			ch.isolated, ch.isolatedUntil = nil, 0
		}
		for _, e := range ch.delayed() {
			if e.due <= m.Clock {
				if e.due = 0; e.Dead == nil && !e.failed {
					e.since = m.wallTime()
				}
				ch.move(e, ch)
				m.reached[fmt.Sprintf("a delay ended, closed %v", ch.Closed)]++
			}
		}
	}
}

// returnElement returns or removes an element when its delivery ends. The call says how.
func (m *Model) returnElement(ch *Channel, e *Element, c *Call, why machine.Ending) {
	i := slices.Index(ch.Elements, e)
	if e == ch.isolated {
		ch.isolated, ch.isolatedUntil = nil, 0
	}
	switch e.holder = nil; {
	case why == machine.EndAcked:
		ch.Elements = slices.Delete(ch.Elements, i, i+1)
		m.recordProgress(ch)
		return
	case e.removed:
		m.reached["a removed element was dropped"]++
		ch.Elements = slices.Delete(ch.Elements, i, i+1)
		return
	case c.unused:
		m.reached["returned unused"]++
		e.attempts--
	case m.wasUnresponsive(c, why):
		m.reached[fmt.Sprintf("unresponsive, ending %d", why)]++
		e.attempts--
	default:
		m.failAttempt(ch, e, c, why)
	}
	m.reached[fmt.Sprintf("returned, ending %d", why)]++
	m.reachedUnary(c.Session, "unary returned")
}

func (m *Model) failAttempt(ch *Channel, e *Element, c *Call, why machine.Ending) {
	p, reason := ch.Policy, cmp.Or(c.reason, reasonOf(why))
	if m.Version >= 12 {
		crashed := isLost(c, why) && 2*(c.Session.RenewedAt-c.since) < c.Session.TTL
		e.failed, e.lost, e.suspect = true, isLost(c, why), crashed && (e.lost || e.attempts+1 == p.MaxAttempts)
		m.recordFailure(ch, c, reason)
	}
	switch {
	case !c.permanent && (c.overLimit || m.Version == 11 && strings.Contains(c.reason, "the cluster is low on")):
		m.reached[fmt.Sprintf("postponed, version %d, backoff %v", m.Version, p.Backoff != 0)]++
		ch.move(e, ch)
		if e.attempts--; p.Backoff != 0 {
			e.due = m.Clock + min(p.Backoff<<min(e.attempts, 32), cmp.Or(p.MaxBackoff, year))
			break
		}
		for _, other := range ch.Buffer() {
			e.prio = min(e.prio, other.prio)
		}
	case c.permanent || p.MaxAttempts != 0 && e.attempts >= p.MaxAttempts:
		m.reached[fmt.Sprintf("given up, ending %d", why)]++
		m.reachedIf(why != machine.EndReleased, "given up with its session")
		dead := &core.DeadLetter{Channel: ch.On.Name, Attempts: e.attempts, Reason: reason}
		if c.omitReason {
			m.reached["a dead letter without its reason"]++
			dead.Reason = ""
		}
		*e = Element{prio: e.prio, Value: e.Value, owner: e.owner, Dead: dead, aside: true, since: m.wallTime()}
		ch.move(e, ch)
	case p.Backoff != 0:
		m.reached[fmt.Sprintf("backoff after attempt %d", e.attempts)]++
		e.due = m.Clock + min(p.Backoff<<min(e.attempts-1, 32), cmp.Or(p.MaxBackoff, year))
		ch.move(e, ch)
	case e.attempts > 1:
		m.reached["returned behind the others"]++
		ch.move(e, ch)
		for _, other := range ch.Buffer() {
			if other.prio < e.prio {
				e.prio = other.prio
				m.reached["returned behind an element of lower priority"]++
			}
		}
	case c.wantsFresh():
		m.reachedIf(len(ch.Buffer()) > 1, "returned behind its priority")
		ch.move(e, ch)
	}
}

func reasonOf(why machine.Ending) string {
	return cmp.Or(map[machine.Ending]string{
		machine.EndReleased: "the receiver gave it back",
		machine.EndLeft:     "the receiver closed its session",
		machine.EndRevoked:  "the session of the receiver was revoked",
	}[why], "the receiver died or lost its session")
}

// openDeadLetter returns the channel of a name. If there is none, it creates one for the dead letters
// of another channel.
func (m *Model) openDeadLetter(name string, of *Channel, owner quota.Client) *Channel {
	if m.FindChannel(channel.Named(name)) == nil {
		m.createChannel(&Channel{On: channel.Named(name), Capacity: 65536, Codec: of.Codec, resized: true, owner: owner})
	}
	return m.FindChannel(channel.Named(name))
}

func (m *Model) setPolicy(op *machine.Op) result {
	p := *op.Policy
	switch {
	case p.Backoff < 0:
		return invalid(year)
	case p.DeadLetter == op.On.Name, p.MaxAttempts > 0 && p.DeadLetter == "", cmp.Or(p.MaxBackoff, year) < p.Backoff:
		return invalid(0)
	}
	a := core.Arm{On: channel.Named(op.On.Name), Side: core.SideRecv, N: 1, Limit: op.N, Ack: true, Codec: op.Codec}
	if code, value := m.admitChan(core.CommitAny, a); code != 0 {
		return result{code: code, value: value}
	}
	ch := m.FindChannel(op.On)
	if ch != nil && p.DeadLetter != "" {
		if limit := m.lacksForChannel(core.Arm{On: channel.Named(p.DeadLetter), Limit: 65536}); limit != 0 {
			return overLimit(limit)
		}
	}
	switch {
	case ch == nil:
		return result{code: core.NotFound}
	case p.DeadLetter == "":
		for _, e := range ch.aside() {
			m.reached["revived by a policy"]++
			m.revive(e, ch, ch)
		}
	case m.openDeadLetter(p.DeadLetter, ch, m.caller).takes(ch):
		m.FindChannel(channel.Named(p.DeadLetter)).resized = true
	default:
		m.reached["an unfit dead-letter channel"]++
		return result{code: core.Mismatch, value: -3}
	}
	ch.Policy = p
	return done(0)
}

// moveDeadLetters moves all elements that wait aside and can move, and reports whether there were any.
func (m *Model) moveDeadLetters() bool {
	targets := map[*Channel]bool{}
	for _, ch := range slices.SortedFunc(slices.Values(m.Channels), func(a, b *Channel) int { return a.On.Compare(b.On) }) {
		for _, e := range ch.aside() {
			if m.FindChannel(channel.Named(ch.Policy.DeadLetter)) == nil {
				m.reached["a dead-letter channel created again"]++
			}
			switch dead := m.openDeadLetter(ch.Policy.DeadLetter, ch, ch.owner); {
			case !dead.takes(ch):
				m.reached[fmt.Sprintf("aside for an unfit channel, closed %v", dead.Closed)]++
			case dead.full():
				dead.resized, e.waited = true, true
				m.reached["aside for a full channel"]++
			default:
				m.reachedIf(e.waited, "moved after it waited aside")
				e.aside, e.ID, dead.resized, targets[dead] = false, channel.ElementID{}, true, true
				ch.move(e, dead)
			}
		}
	}
	m.undecided = m.undecided || len(targets) > 1 // no rule says which of them gets its elements first
	return len(targets) > 0
}

func (m *Model) redrive(op *machine.Op) result {
	ch, from := m.FindChannel(op.On), cmp.Or(m.FindChannel(channel.Named(op.Value)), &Channel{})
	switch {
	case op.N < 1 || op.Value == op.On.Name:
		return invalid(4096)
	case ch == nil:
		return result{code: core.NotFound}
	case ch.Closed:
		return result{code: core.Closed}
	case len(from.Buffer()) > 0 && from.Codec != ch.Codec:
		return result{code: core.Mismatch, value: -2}
	}
	letters := slices.DeleteFunc(from.failedFirst(), func(e *Element) bool { return e.Dead == nil || e.Dead.Channel != ch.On.Name })
	moved := int64(0)
	for ; moved < op.N && int(moved) < len(letters) && !ch.full(); moved++ {
		m.reached["redriven"]++
		m.revive(letters[moved], from, ch)
	}
	for ; moved < op.N && len(ch.aside()) > 0; moved++ {
		m.reached["redriven from aside"]++
		m.revive(ch.aside()[0], ch, ch)
	}
	if moved == 0 && len(letters) > 0 {
		m.reached["no room for a redrive"]++
		return result{code: core.Busy}
	}
	return done(moved)
}

// deadLetters returns the dead letters among the next ten elements of a channel.
func (m *Model) deadLetters(on core.Object) (letters []core.DeadLetter) {
	for i, e := range cmp.Or(m.FindChannel(on), &Channel{}).failedFirst() {
		if i < 10 && e.Dead != nil {
			m.reached["described a dead letter"]++
			letters = append(letters, *e.Dead)
		}
	}
	return letters
}
