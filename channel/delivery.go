package channel

import (
	"iter"

	"coordd.dev/internal/core"
)

// This file has the elements that calls hold until they acknowledge them.

// Held returns the result that Commit returned for a hold, for a caller that asks again.
func (t *Table) Held(id core.ID, a core.Arm) core.Result {
	c, _ := t.channels.Get(a.On)
	d, ok := t.deliveries.Get(deliveryKey{c.number, id})
	if !ok {
		panic("channel: the call holds no element")
	}
	return d.result()
}

// Holders yields the calls that hold elements of a channel, in the order of their ids. The Table must not
// change meanwhile.
func (t *Table) Holders(obj core.Object) iter.Seq[core.ID] {
	return func(yield func(core.ID) bool) {
		c, _ := t.channels.Get(obj)
		for key := range t.deliveries.Keys(deliveryKey{channel: c.number}) {
			if key.channel != c.number || !yield(key.id) {
				return
			}
		}
	}
}

// Delivered yields each call that holds an element, and the length of the element and its DeadLetter
// in bytes.
func (t *Table) Delivered() iter.Seq2[core.ID, int] {
	return func(yield func(core.ID, int) bool) {
		for key, d := range t.deliveries.All() {
			if !yield(key.id, len(d.value)+d.dead.Size()) {
				return
			}
		}
	}
}

// Release ends a hold and returns its element to its old place, after any number of deliveries. The
// machine uses Fail instead from its version 4 on.
func (t *Table) Release(id core.ID, a core.Arm, n int64) {
	if n != 1 {
		panic("channel: a hold is of one element")
	}
	c, d := t.takeDelivery(id, a.On)
	t.putBack(a.On, c, d)
}

// GiveBack ends a hold and returns its element to the buffer. After its first delivery the element
// gets its old place. After a later one it goes behind all buffered elements, so that an element
// that nobody can process does not block the others. For this it gets a new send number and, if
// that is lower than its own, the priority of the last buffered element.
func (t *Table) GiveBack(id core.ID, obj core.Object) {
	c, d := t.takeDelivery(id, obj)
	t.requeue(obj, c, d)
}

// requeue returns an element to the buffer as GiveBack says.
func (t *Table) requeue(obj core.Object, c channel, d delivery) {
	if d.attempts > 1 {
		c.lastSend++
		d.sendNumber = c.lastSend
		if last, ok := t.buffered.Last(lastPosition(c.number)); ok && last.channel == c.number {
			d.priority = min(d.priority, last.priority)
		}
	}
	t.putBack(obj, c, d)
}

func (t *Table) putBack(obj core.Object, c channel, d delivery) {
	t.buffered.Put(position{c.number, d.priority, d.sendNumber}, d.element)
	c.buffered++
	t.channels.Put(obj, c)
}

// Ack ends a hold and removes its element for good.
func (t *Table) Ack(id core.ID, obj core.Object) {
	c, d := t.takeDelivery(id, obj)
	t.putCounted(obj, c, d.element, -1)
}

// takeDelivery removes the element that a call holds from the deliveries. The caller stores the
// channel.
func (t *Table) takeDelivery(id core.ID, obj core.Object) (channel, delivery) {
	c, _ := t.channels.Get(obj)
	d, ok := t.deliveries.Delete(deliveryKey{c.number, id})
	if !ok {
		panic("channel: the call holds no element")
	}
	c.unacked--
	return c, d
}
