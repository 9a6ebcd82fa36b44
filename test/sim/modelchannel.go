package main

import (
	"cmp"
	"math"
	"slices"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// A channelState is the state of a channel.
type channelState struct {
	capacity int64      // from the calls, which all name the same, unless it is resized
	elements []*element // that were sent and not yet received for good
	closed   bool
	resized  bool // or named by a retry policy
	policy   core.RetryPolicy
}

// An element is a value that was sent, with its place among the others.
type element struct {
	value    string
	attempts int64
	priority int32
	number   int               // orders the elements of a priority
	dead     core.DeadLetter   // zero unless a channel has given it up
	id       channel.ElementID // as the machine has listed it; zero until then
	failed   bool

	// These fields describe the last delivery.
	deliveredAt core.Clock
	asFresh     bool // to a receive of fresh elements
	removed     bool // by an operator

	// The element is in the buffer if these are zero.
	heldBy       core.ID // the call that must acknowledge it, as the changes name it
	delayedUntil core.Clock
	aside        bool
	foundNoRoom  bool // in the dead-letter channel, while it was aside
}

// A rendezvousHalf is the first of the two events of a rendezvous.
type rendezvousHalf struct {
	x *waiter
	a core.Arm
	e *machine.Event
}

// checkElementMoved handles an element that was sent, or received for good.
func (m *logModel) checkElementMoved(w *world, on *objectState, x *waiter, a core.Arm, e *machine.Event) {
	switch {
	case on.closed && a.Side == core.SideSend:
		w.failf("chan: call %v sends on %s, which is closed", x.id, a.On.Name)
	case on.capacity == 0 && m.firstHalf.x == nil:
		m.firstHalf = rendezvousHalf{x, a, e}
	case on.capacity == 0:
		m.checkRendezvous(w, x, a, e)
	case a.Side == core.SideSend:
		m.checkQueueOrder(w, x, a, nil)
		on.send(w, m, x, a)
	default:
		m.checkQueueOrder(w, x, a, nil)
		on.remove(on.checkReceived(w, x, e))
	}
}

// checkRendezvous handles the second event of a rendezvous.
func (m *logModel) checkRendezvous(w *world, x *waiter, a core.Arm, e *machine.Event) {
	h := m.firstHalf
	m.firstHalf = rendezvousHalf{}
	sent, got := a.Value, h.e.Data
	if a.Side == core.SideRecv {
		sent, got = h.a.Value, e.Data
	}
	if h.x == x || h.a.On != a.On || h.a.Side == a.Side || sent != got {
		w.failf("chan: calls %v and %v are matched, but are no sender and receiver, or %q was sent and %q received", h.x.id, x.id, sent, got)
		return
	}
	if len(h.x.wait.Arms) > 1 && h.x.cameStep < m.step {
		w.coverage.hit(reachedMetSelect)
	}
	w.coverage.hit(reachedMet)
	m.checkQueueOrder(w, h.x, h.a, x)
	m.checkQueueOrder(w, x, a, h.x)
}

func (p *channelState) send(w *world, m *logModel, x *waiter, a core.Arm) {
	prio := x.wait.Priority
	if slices.ContainsFunc(p.elements, func(el *element) bool { return el.priority < prio }) {
		w.coverage.hit(reachedSentAhead)
	}
	el := &element{value: a.Value, priority: prio, number: m.nextSend()}
	if a.After > 0 {
		el.delayedUntil = m.clock + core.Clock(a.After)
	}
	p.elements = append(p.elements, el)
	if int64(len(p.elements)) > p.capacity {
		w.failf("chan: %s has %d elements, more than its capacity of %d", a.On.Name, len(p.elements), p.capacity)
	}
}

// checkReceived returns the element that was received, and checks that it was the first one in the buffer.
func (p *channelState) checkReceived(w *world, x *waiter, e *machine.Event) *element {
	switch buffer := p.offered(x.wait.Arms[e.Arm]); {
	case len(buffer) == 0:
		w.failf("chan: call %v receives %q, but the buffer is empty", x.id, abbreviate(e.Data))
	case buffer[0].value != e.Data:
		w.failf("chan: call %v receives %q, but %q is first", x.id, abbreviate(e.Data), abbreviate(buffer[0].value))
	default:
		w.coverage.hitIf(buffer[0] != p.buffer()[0], reachedFailedSkipped)
		return buffer[0]
	}
	return &element{}
}

// deliver handles a receive whose element must be acknowledged.
func (p *channelState) deliver(w *world, m *logModel, x *waiter, e *machine.Event) {
	el := p.checkReceived(w, x, e)
	if el.attempts++; el.attempts != e.Value {
		w.failf("chan: call %v receives %q as delivery %d, want %d", x.id, e.Data, e.Value, el.attempts)
	}
	if el.attempts > 1 {
		el.failed = m.version >= core.VersionOfJobs
		w.coverage.hit(reachedRedelivered)
	}
	if got := *cmp.Or(e.DeadLetter, &core.DeadLetter{}); got != el.dead {
		w.failf("retry: call %v receives %q as the dead letter %+v, want %+v", x.id, e.Data, got, el.dead)
	}
	w.coverage.hitIf(e.DeadLetter != nil, reachedDeadLetter)
	el.heldBy, el.deliveredAt, el.asFresh = core.ID{Session: e.Session, Seq: e.Seq}, m.clock, x.wait.Arms[e.Arm].Fresh
}

// elementOf returns the element of a hold that ends.
func (p *channelState) elementOf(w *world, id core.ID) *element {
	i := slices.IndexFunc(p.elements, func(el *element) bool { return el.heldBy == id })
	if i < 0 {
		w.failf("chan: the hold of call %v ends, but has no element", id)
		return &element{}
	}
	return p.elements[i]
}

func (p *channelState) ack(w *world, id core.ID) {
	p.remove(p.elementOf(w, id))
	w.coverage.hit(reachedAcked)
}

// checkClosed checks that a call may get the answer that the channel is closed.
func (p *channelState) checkClosed(w *world, x *waiter, a core.Arm) {
	if !p.closed || a.Side == core.SideRecv && !p.isDrained() {
		w.failf("chan: call %v gets the answer that %s is closed, but closed is %v, with %d elements", x.id, a.On.Name, p.closed, len(p.elements))
	}
	if a.Side == core.SideRecv {
		w.coverage.hit(reachedDrained)
	}
}

func (o *objectState) closeChannel(w *world, id core.ID) {
	if o.closed {
		w.failf("chan: call %v closes %s, which is closed already", id, o.on.Name)
	}
	o.closed = true
	if len(o.queues[core.SideSend]) > 0 {
		w.coverage.hit(reachedClosedOnSenders)
	}
	if len(o.queues[core.SideRecv]) > 0 {
		w.coverage.hit(reachedClosedOnReceivers)
	}
}

// channelReady reports whether a wait could send or receive now. For an unbuffered channel it also returns
// the peer.
func (o *objectState) channelReady(x *waiter, a core.Arm) (ready bool, peer *waiter) {
	switch {
	case o.closed && (a.Side == core.SideSend || o.isDrained()):
		return true, nil
	case o.capacity == 0 && o.channelExists():
		side := core.SideSend
		if a.Side == core.SideSend {
			side = core.SideRecv
		}
		peer = o.firstExcept(side, x)
		return peer != nil, peer
	case a.Side == core.SideSend:
		return o.hasRoom() && o.channelExists(), nil
	}
	return slices.ContainsFunc(o.elements, o.offersTo(a)), nil
}

// channelExists reports whether the channel must stay, or a waiter has named a capacity. Otherwise it
// may not exist.
func (o *objectState) channelExists() bool { return o.channelExistedAt(math.MaxInt) }

// channelExistedAt is channelExists for the waiters that came up to a step.
func (o *objectState) channelExistedAt(step int) bool {
	for _, q := range o.queues {
		for _, x := range q {
			if x.cameStep > step {
				continue
			}
			for _, a := range x.wait.Arms {
				if a.On == o.on && a.Limit != core.AnyCapacity {
					return true
				}
			}
		}
	}
	return o.mustStay()
}

// nameCapacity records the capacity that a call names.
func (p *channelState) nameCapacity(n int64) {
	if !p.resized {
		p.capacity = max(p.capacity, n)
	}
}

func (p *channelState) hasRoom() bool { return int64(len(p.elements)) < p.capacity }

func (p *channelState) hasPolicy() bool { return p.policy != core.RetryPolicy{} }

// isDrained reports whether no element is left that a receiver may still get.
func (p *channelState) isDrained() bool { return len(p.elements) == len(p.waitingAside()) }

func (el *element) isBuffered() bool {
	return el.heldBy == core.ID{} && el.delayedUntil == 0 && !el.aside
}

func (p *channelState) filter(matches func(*element) bool) (out []*element) {
	for _, el := range p.elements {
		if matches(el) {
			out = append(out, el)
		}
	}
	return out
}

// buffer returns the elements that can be received, in their order.
func (p *channelState) buffer() []*element {
	out := p.filter((*element).isBuffered)
	slices.SortFunc(out, func(a, b *element) int {
		return cmp.Or(cmp.Compare(b.priority, a.priority), cmp.Compare(a.number, b.number))
	})
	return out
}

func (p *channelState) remove(el *element) {
	p.elements = slices.DeleteFunc(p.elements, func(other *element) bool { return other == el })
}

// nextSend returns the number of a place behind all others.
func (m *logModel) nextSend() int {
	m.numSends++
	return m.numSends
}
