package main

import (
	"cmp"
	"slices"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// The functions in this file are about delayed elements, attempts and dead letters (rule E11).

// deadLetterName names the one dead-letter channel of a run. The rules do not say in which order elements move
// to several of them. All calls on it name its capacity, so it exists whenever one of them waits.
const deadLetterName = "dead"

// endAttempts returns the elements whose holds end in this step without an acknowledgement. The changes tell
// their order; the ledger checks that these holds had to end.
func (m *logModel) endAttempts(w *world, changes []machine.Change) {
	for i := range changes {
		if c := &changes[i]; c.Type == machine.ChangeEnded && c.On.Kind == core.Channel && c.Ending != machine.EndAcked {
			m.endAttempt(w, m.state(c.On), c.ID, c.Ending)
		}
	}
}

func (m *logModel) endAttempt(w *world, on *objectState, id core.ID, why machine.Ending) {
	el := on.elementOf(w, id)
	el.heldBy = core.ID{}
	switch {
	case el.removed:
		on.remove(el)
		w.coverage.hit(reachedRemovedDropped)
	case m.attempt.unused && (m.version >= core.VersionOfRequeue || on.hasPolicy()):
		el.attempts--
		w.coverage.hit(reachedUnusedElement)
	case m.wasUnresponsive(on, id, why, el.deliveredAt):
		el.attempts--
		w.coverage.hit(reachedUnresponsive)
	default:
		m.failAttempt(w, on, el, why)
	}
}

func (m *logModel) failAttempt(w *world, on *objectState, el *element, why machine.Ending) {
	policy, attempt, counts := on.policy, el.attempts, m.attempt.permanent || !m.attempt.overLimit
	if el.failed = m.version >= core.VersionOfJobs; !counts {
		el.attempts--
		w.coverage.hit(reachedOverLimit)
	}
	switch {
	case m.attempt.permanent || counts && policy.MaxAttempts > 0 && attempt >= policy.MaxAttempts:
		el.dead = core.DeadLetter{Channel: on.on.Name, Attempts: attempt, Reason: cmp.Or(m.attempt.reason, reasonOf(why))}
		el.aside, el.attempts, el.number, el.id, m.attempt.dead = true, 0, m.nextSend(), channel.ElementID{}, true
		w.coverage.hitIf(m.attempt.permanent, reachedRejected)
		w.coverage.hitIf(why != machine.EndReleased, reachedDeadByCrash)
	case policy.Backoff > 0:
		pause := min(policy.Backoff<<min(attempt-1, 30), cmp.Or(policy.MaxBackoff, int64(core.MaxDelay)))
		el.delayedUntil, el.number = m.clock+core.Clock(pause), m.nextSend()
		w.coverage.hitIf(pause > policy.Backoff, reachedBackoffGrown)
	case attempt > 1 && m.version >= core.VersionOfChannels, !counts: // it goes behind all others
		for _, other := range on.buffer() {
			el.priority = min(el.priority, other.priority)
		}
		el.number = m.nextSend()
	case el.asFresh:
		el.number = m.nextSend()
	}
}

// An attemptEnd is what the op of a step says about the attempt that it ends.
type attemptEnd struct {
	unused, permanent bool
	overLimit         bool
	reason            string
	dead              bool // the element has become a dead letter
}

// reasonOf returns the reason of a dead letter whose receiver gave none.
func reasonOf(why machine.Ending) string {
	return cmp.Or(map[machine.Ending]string{
		machine.EndReleased: "the receiver gave it back",
		machine.EndLeft:     "the receiver closed its session",
		machine.EndRevoked:  "the session of the receiver was revoked",
	}[why], "the receiver died or lost its session")
}

// checkNack handles the answer to a Nack. The hold may be nil.
func (m *logModel) checkNack(w *world, h *holdState, e *machine.Event) {
	code, value := core.Done, int64(machine.NackRetry)
	switch {
	case h == nil:
		code, value = core.NotFound, 0
	case m.attempt.permanent && m.state(h.arms[0].On).policy.DeadLetter == "":
		code, value = core.Invalid, 0
	case m.attempt.dead:
		value = machine.NackDead
	}
	checkAnswer(w, "Nack", e, code, value)
	if code == core.Done {
		m.removeHold(h)
	}
}

func checkAnswer(w *world, op string, e *machine.Event, code core.Code, value int64) {
	if e.Code != code || e.Value != value {
		w.failf("retry: the answer to a %s is %s %d, want %s %d", op, codeText(e.Code), e.Value, codeText(code), value)
	}
}

// endDelays puts the elements whose time has come into the buffer.
func (m *logModel) endDelays(w *world, on *objectState) {
	for _, el := range on.withheld(func(el *element) bool { return el.delayedUntil != 0 && el.delayedUntil <= m.clock }) {
		el.delayedUntil, el.number = 0, m.nextSend()
		w.coverage.hit(reachedDelayOver)
		w.coverage.hitIf(on.closed, reachedDelayedInClosed)
	}
}

// withheld returns some of the elements that are delayed or wait aside, in the order in which they leave.
func (p *channelState) withheld(matches func(*element) bool) []*element {
	out := p.filter(matches)
	slices.SortFunc(out, func(a, b *element) int {
		return cmp.Or(cmp.Compare(a.delayedUntil, b.delayedUntil), cmp.Compare(a.number, b.number))
	})
	return out
}

func (p *channelState) waitingAside() []*element {
	return p.withheld(func(el *element) bool { return el.aside })
}

// openDeadLetter returns the dead-letter channel, which it creates if there is none.
func (m *logModel) openDeadLetter() *objectState {
	dead := m.state(channel.Named(deadLetterName))
	if !dead.channelExists() {
		dead.capacity = core.DefaultCapacity
	}
	dead.resized = dead.resized || !dead.closed
	return dead
}

// moveDeadLetters moves the elements that wait aside, as far as there is room. The machine does this whenever
// no waiter can proceed.
func (m *logModel) moveDeadLetters(w *world) {
	for _, o := range w.objects {
		if o.on.Kind != core.Channel {
			continue
		}
		on := m.state(o.on)
		for _, el := range on.waitingAside() {
			dead := m.openDeadLetter()
			if dead.closed || !dead.hasRoom() {
				el.foundNoRoom = true
				continue
			}
			w.coverage.hitIf(el.foundNoRoom, reachedMovedLater)
			m.move(el, on, dead, el.dead)
		}
	}
}

// moveDeadLettersFor moves dead letters if an arm that was served needs that, because no event tells of a move.
func (m *logModel) moveDeadLettersFor(w *world, a core.Arm) {
	on := m.state(a.On)
	if on.capacity > 0 && (a.Side == core.SideSend && !on.hasRoom() || a.Side == core.SideRecv && len(on.offered(a)) == 0) {
		m.moveDeadLetters(w)
	}
}

// move puts an element into a buffer like a new one.
func (m *logModel) move(el *element, from, to *objectState, dead core.DeadLetter) {
	from.remove(el)
	to.elements = append(to.elements, &element{value: el.value, priority: el.priority, number: m.nextSend(), dead: dead})
}

func (m *logModel) checkSetPolicy(w *world, on *objectState, p core.RetryPolicy, e *machine.Event) {
	if p.DeadLetter != "" && m.openDeadLetter().closed {
		checkAnswer(w, "SetPolicy", e, core.Mismatch, core.DeadLetterUnfit)
		return
	}
	checkAnswer(w, "SetPolicy", e, core.Done, 0)
	if on.policy = p; p.DeadLetter == "" {
		for _, el := range on.waitingAside() {
			m.move(el, on, on, core.DeadLetter{})
		}
	}
}

func (m *logModel) checkRedrive(w *world, on *objectState, n int64, e *machine.Event) {
	switch {
	case e.Code == core.NotFound && !on.channelExists():
		return
	case on.closed:
		checkAnswer(w, "Redrive", e, core.Closed, 0)
		return
	}
	dead := m.state(channel.Named(deadLetterName))
	var letters []*element
	for _, failed := range []bool{true, false} { // those that have failed in the dead-letter channel go first
		letters = append(letters, slices.DeleteFunc(dead.buffer(), func(el *element) bool { return el.dead.Channel != on.on.Name || el.failed != failed })...)
	}
	var moved int64
	for ; moved < min(n, int64(len(letters))) && on.hasRoom(); moved++ {
		m.move(letters[moved], dead, on, core.DeadLetter{})
		w.coverage.hit(reachedRedriven)
	}
	for aside := on.waitingAside(); moved < n && len(aside) > 0; aside = aside[1:] {
		m.move(aside[0], on, on, core.DeadLetter{})
		w.coverage.hit(reachedRedrivenAside)
		moved++
	}
	if moved == 0 && len(letters) > 0 {
		checkAnswer(w, "Redrive", e, core.Busy, 0)
		return
	}
	checkAnswer(w, "Redrive", e, core.Done, moved)
}

// compareElements checks that the channel has neither lost nor gained an element.
func (o *objectState) compareElements(w *world, got core.Properties) {
	delayed, aside := len(o.filter(func(el *element) bool { return el.delayedUntil != 0 })), len(o.waitingAside())
	if got.Held != int64(len(o.elements)) || got.Delayed != int64(delayed) || got.Aside != int64(aside) {
		w.failf("chan: %s has %d elements, %d delayed and %d aside, want %d, %d and %d",
			o.on.Name, got.Held, got.Delayed, got.Aside, len(o.elements), delayed, aside)
	}
}
