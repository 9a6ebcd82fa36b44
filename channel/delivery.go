package channel

import (
	"iter"

	"coordd.dev/internal/core"
)

// This file has the elements that calls hold until they acknowledge them.

// Held returns the result that Commit returned for a hold, for a caller that asks again.
func (r *Room) Held(id core.ID, a core.Arm) core.Result {
	c, _ := r.channels.Get(a.On)
	d, ok := r.deliveries.Get(deliveryKey{c.number, id})
	if !ok {
		panic("channel: the call holds no element")
	}
	return d.result()
}

// Holders yields the calls that hold elements of a channel, in the order of their ids. The Room must not
// change meanwhile.
func (r *Room) Holders(obj core.Object) iter.Seq[core.ID] {
	return func(yield func(core.ID) bool) {
		c, _ := r.channels.Get(obj)
		for key := range r.deliveries.Keys(deliveryKey{channel: c.number}) {
			if key.channel != c.number || !yield(key.id) {
				return
			}
		}
	}
}

// Delivered yields each call that holds an element, and the length of the element and its DeadLetter
// in bytes.
func (r *Room) Delivered() iter.Seq2[core.ID, int] {
	return func(yield func(core.ID, int) bool) {
		for key, d := range r.deliveries.All() {
			if !yield(key.id, len(d.value)+d.dead.Size()) {
				return
			}
		}
	}
}

// Release ends a hold and returns its element to its old place, after any number of deliveries. The
// machine uses Fail instead from its version 4 on.
func (r *Room) Release(id core.ID, a core.Arm, n int64) {
	if n != 1 {
		panic("channel: a hold is of one element")
	}
	c, d := r.takeDelivery(id, a.On)
	r.putBack(a.On, c, d)
}

// GiveBack ends a hold and returns its element to the buffer. After its first delivery the element
// gets its old place. After a later one it goes behind all buffered elements, so that an element
// that nobody can process does not block the others. For this it gets a new send number and, if
// that is lower than its own, the priority of the last buffered element.
func (r *Room) GiveBack(id core.ID, obj core.Object) {
	c, d := r.takeDelivery(id, obj)
	r.requeue(obj, c, d)
}

// requeue returns an element to the buffer as GiveBack says.
func (r *Room) requeue(obj core.Object, c channel, d delivery) {
	if d.attempts > 1 {
		c.lastSend++
		d.sendNumber = c.lastSend
		if last, ok := r.buffered.Last(lastPosition(c.number)); ok && last.channel == c.number {
			d.priority = min(d.priority, last.priority)
		}
	}
	r.putBack(obj, c, d)
}

func (r *Room) putBack(obj core.Object, c channel, d delivery) {
	r.buffered.Put(position{c.number, d.priority, d.sendNumber}, d.element)
	c.buffered++
	r.channels.Put(obj, c)
}

// Ack ends a hold and removes its element for good.
func (r *Room) Ack(id core.ID, obj core.Object) {
	c, d := r.takeDelivery(id, obj)
	r.putCounted(obj, c, d.element, -1)
}

// takeDelivery removes the element that a call holds from the deliveries. The caller stores the
// channel.
func (r *Room) takeDelivery(id core.ID, obj core.Object) (channel, delivery) {
	c, _ := r.channels.Get(obj)
	d, ok := r.deliveries.Delete(deliveryKey{c.number, id})
	if !ok {
		panic("channel: the call holds no element")
	}
	c.unacked--
	return c, d
}
