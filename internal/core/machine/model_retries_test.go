package machine_test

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

func (e *modelElement) buffered() bool { return e.holder == nil && e.due == 0 && !e.aside }

func (ch *modelChan) where(is func(*modelElement) bool) []*modelElement {
	return slices.DeleteFunc(slices.Clone(ch.elements), func(e *modelElement) bool { return !is(e) })
}

// buffer returns the elements that can be received, in that order.
func (ch *modelChan) buffer() []*modelElement {
	all := ch.where((*modelElement).buffered)
	slices.SortStableFunc(all, func(a, b *modelElement) int { return cmp.Compare(b.prio, a.prio) })
	return all
}

// failedFirst returns the buffer in the order in which its dead letters are described and redriven.
func (ch *modelChan) failedFirst() []*modelElement {
	all := ch.buffer()
	slices.SortStableFunc(all, func(a, b *modelElement) int { return cmp.Compare(boolValue(b.failed), boolValue(a.failed)) })
	return all
}

// delayed returns the delayed elements in the order of their times.
func (ch *modelChan) delayed() []*modelElement {
	all := ch.where(func(e *modelElement) bool { return e.due != 0 })
	slices.SortStableFunc(all, func(a, b *modelElement) int { return cmp.Compare(a.due, b.due) })
	return all
}

func (ch *modelChan) aside() []*modelElement {
	return ch.where(func(e *modelElement) bool { return e.aside })
}

func (ch *modelChan) full() bool { return int64(len(ch.elements)) >= ch.capacity }

// drained reports whether no element is left for receivers.
func (ch *modelChan) drained() bool { return len(ch.aside()) == len(ch.elements) }

// takes reports whether a channel can be the dead-letter channel of another one.
func (ch *modelChan) takes(of *modelChan) bool {
	return !ch.closed && ch.capacity > 0 && ch.codec == of.codec
}

// move moves an element to the end of a channel, which may be the same one.
func (ch *modelChan) move(e *modelElement, to *modelChan) {
	ch.elements = ch.where(func(o *modelElement) bool { return o != e })
	to.elements = append(to.elements, e)
}

// revive is move for a dead letter that becomes a new element.
func (m *model) revive(e *modelElement, from, to *modelChan) {
	*e = modelElement{prio: e.prio, value: e.value, owner: e.owner, since: m.wallTime()}
	from.move(e, to)
}

func (m *model) endDelays() {
	for _, ch := range m.allChannels {
		for _, e := range ch.delayed() {
			if e.due <= m.clock {
				if e.due = 0; e.dead == nil && !e.failed {
					e.since = m.wallTime()
				}
				ch.move(e, ch)
				m.reached[fmt.Sprintf("a delay ended, closed %v", ch.closed)]++
			}
		}
	}
}

// returnElement returns or removes an element when its hold ends.
func (m *model) returnElement(c *modelCall, why machine.Ending) {
	ch, i := m.elementOf(c)
	if ch == nil {
		return
	}
	e := ch.elements[i]
	switch e.holder = nil; {
	case why == machine.EndAcked:
		ch.elements = slices.Delete(ch.elements, i, i+1)
		m.recordProgress(ch)
		return
	case e.removed:
		m.reached["a removed element was dropped"]++
		ch.elements = slices.Delete(ch.elements, i, i+1)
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
	m.reachedUnary(c.s, "unary returned")
}

func (m *model) failAttempt(ch *modelChan, e *modelElement, c *modelCall, why machine.Ending) {
	p, reason := ch.policy, cmp.Or(c.reason, reasonOf(why))
	if m.version >= 12 {
		e.failed = true
		m.recordFailure(ch, c, reason)
	}
	switch {
	case !c.permanent && (c.overLimit || m.version == 11 && strings.Contains(c.reason, "the cluster is low on")):
		m.reached[fmt.Sprintf("postponed, version %d, backoff %v", m.version, p.Backoff != 0)]++
		ch.move(e, ch)
		if e.attempts--; p.Backoff != 0 {
			e.due = m.clock + min(p.Backoff<<min(e.attempts, 32), cmp.Or(p.MaxBackoff, year))
			break
		}
		for _, other := range ch.buffer() {
			e.prio = min(e.prio, other.prio)
		}
	case c.permanent || p.MaxAttempts != 0 && e.attempts >= p.MaxAttempts:
		m.reached[fmt.Sprintf("given up, ending %d", why)]++
		dead := &core.DeadLetter{Channel: ch.on.Name, Attempts: e.attempts, Reason: reason}
		if c.omitReason {
			m.reached["a dead letter without its reason"]++
			dead.Reason = ""
		}
		*e = modelElement{prio: e.prio, value: e.value, owner: e.owner, dead: dead, aside: true, since: m.wallTime()}
		ch.move(e, ch)
	case p.Backoff != 0:
		m.reached[fmt.Sprintf("backoff after attempt %d", e.attempts)]++
		e.due = m.clock + min(p.Backoff<<min(e.attempts-1, 32), cmp.Or(p.MaxBackoff, year))
		ch.move(e, ch)
	case e.attempts > 1:
		m.reached["returned behind the others"]++
		ch.move(e, ch)
		for _, other := range ch.buffer() {
			if other.prio < e.prio {
				e.prio = other.prio
				m.reached["returned behind an element of lower priority"]++
			}
		}
	case c.wantsFresh():
		m.reachedIf(len(ch.buffer()) > 1, "returned behind its priority")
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

func (m *model) nack(s *modelSession, op *machine.Op) modelResult {
	c := m.call(s, op.Target)
	if c == nil || c.state != held {
		return modelResult{code: core.NotFound}
	}
	ch, i := m.elementOf(c)
	switch {
	case ch == nil:
		return invalid(0)
	case len(op.Value) > 1024:
		return invalid(1024)
	case op.Permanent && ch.policy.DeadLetter == "":
		m.reached["permanent without a dead-letter channel"]++
		return invalid(0)
	}
	e := ch.elements[i]
	c.reason, c.permanent, c.overLimit, c.omitReason = op.Value, op.Permanent, op.OverLimit, op.OmitReason
	m.release(c, machine.EndReleased)
	m.reached[fmt.Sprintf("nack, permanent %v, dead %v", op.Permanent, e.aside)]++
	m.reachedUnary(s, "unary nack")
	return done(1 + boolValue(e.aside))
}

// openDeadLetter returns the channel of a name. If there is none, it creates one for the dead letters
// of another channel.
func (m *model) openDeadLetter(name string, of *modelChan, owner quota.Client) *modelChan {
	if m.findChannel(chanOf(name)) == nil {
		m.createChannel(&modelChan{on: chanOf(name), capacity: 65536, codec: of.codec, resized: true, owner: owner})
	}
	return m.findChannel(chanOf(name))
}

func (m *model) setPolicy(op *machine.Op) modelResult {
	p := *op.Policy
	switch {
	case p.Backoff < 0:
		return invalid(year)
	case p.DeadLetter == op.On.Name, p.MaxAttempts > 0 && p.DeadLetter == "", cmp.Or(p.MaxBackoff, year) < p.Backoff:
		return invalid(0)
	}
	a := ackArm(op.On.Name, op.N)
	a.Codec = op.Codec
	if code, value := m.admitChan(core.CommitAny, a); code != 0 {
		return modelResult{code: code, value: value}
	}
	ch := m.findChannel(op.On)
	if ch != nil && p.DeadLetter != "" {
		if limit := m.lacksForChannel(recvArm(p.DeadLetter, 65536)); limit != 0 {
			return overLimit(limit)
		}
	}
	switch {
	case ch == nil:
		return modelResult{code: core.NotFound}
	case p.DeadLetter == "":
		for _, e := range ch.aside() {
			m.reached["revived by a policy"]++
			m.revive(e, ch, ch)
		}
	case m.openDeadLetter(p.DeadLetter, ch, m.caller).takes(ch):
		m.findChannel(chanOf(p.DeadLetter)).resized = true
	default:
		m.reached["an unfit dead-letter channel"]++
		return modelResult{code: core.Mismatch, value: -3}
	}
	ch.policy = p
	return done(0)
}

// moveDeadLetters moves all elements that wait aside and can move, and reports whether there were any.
func (m *model) moveDeadLetters() bool {
	targets := map[*modelChan]bool{}
	for _, ch := range slices.SortedFunc(slices.Values(m.allChannels), func(a, b *modelChan) int { return a.on.Compare(b.on) }) {
		for _, e := range ch.aside() {
			if m.findChannel(chanOf(ch.policy.DeadLetter)) == nil {
				m.reached["a dead-letter channel created again"]++
			}
			switch dead := m.openDeadLetter(ch.policy.DeadLetter, ch, ch.owner); {
			case !dead.takes(ch):
				m.reached[fmt.Sprintf("aside for an unfit channel, closed %v", dead.closed)]++
			case dead.full():
				dead.resized = true
				m.reached["aside for a full channel"]++
			default:
				e.aside, e.id, dead.resized, targets[dead] = false, channel.ElementID{}, true, true
				ch.move(e, dead)
			}
		}
	}
	m.undecided = m.undecided || len(targets) > 1 // no rule says which of them gets its elements first
	return len(targets) > 0
}

func (m *model) redrive(op *machine.Op) modelResult {
	ch, from := m.findChannel(op.On), cmp.Or(m.findChannel(chanOf(op.Value)), &modelChan{})
	switch {
	case op.N < 1 || op.Value == op.On.Name:
		return invalid(4096)
	case ch == nil:
		return modelResult{code: core.NotFound}
	case ch.closed:
		return modelResult{code: core.Closed}
	case len(from.buffer()) > 0 && from.codec != ch.codec:
		return modelResult{code: core.Mismatch, value: -2}
	}
	letters := slices.DeleteFunc(from.failedFirst(), func(e *modelElement) bool { return e.dead == nil || e.dead.Channel != ch.on.Name })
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
		return modelResult{code: core.Busy}
	}
	return done(moved)
}

// deadLetters returns the dead letters among the next ten elements of a channel.
func (m *model) deadLetters(on core.Object) (letters []core.DeadLetter) {
	for i, e := range cmp.Or(m.findChannel(on), &modelChan{}).failedFirst() {
		if i < 10 && e.dead != nil {
			m.reached["described a dead letter"]++
			letters = append(letters, *e.dead)
		}
	}
	return letters
}
