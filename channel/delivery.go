package channel

import (
	"iter"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/quota"
)

// This file manages elements that have been received but not yet acknowledged.

// Held returns the result that Commit originally returned for a hold. It is used to respond to
// retries.
func (t *Table) Held(id core.ID, a core.Arm) core.Result {
	c, _ := t.channels.Get(a.On)
	d, ok := t.deliveries.Get(deliveryKey{c.number, id})
	if !ok {
		panic("channel: the call holds no element")
	}
	return d.result()
}

// Holders yields the calls that hold elements of a channel, in ID order. The table must not be
// modified during iteration.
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

// Delivered yields each call that holds an element, along with the element's size in bytes. The size
// includes any dead-letter metadata.
func (t *Table) Delivered() iter.Seq2[core.ID, int] {
	return func(yield func(core.ID, int) bool) {
		for key, d := range t.deliveries.All() {
			if !yield(key.id, len(d.value)+d.dead.Size()) {
				return
			}
		}
	}
}

// Release ends a hold and returns the element to its original position, regardless of how often it has
// been delivered. State machine versions 4 and later use Fail instead.
func (t *Table) Release(id core.ID, a core.Arm, n int64) {
	if n != 1 {
		panic("channel: a hold is of one element")
	}
	c, d := t.takeDelivery(id, a.On)
	t.putBack(a.On, c, d)
}

// putBack returns an element to its original position.
func (t *Table) putBack(obj core.Object, c channel, d delivery) {
	t.buffered.Put(position{c.number, d.rank, d.sendNumber}, d.element)
	c.buffered++
	t.channels.Put(obj, c)
}

// Ack ends a hold and permanently removes its element.
func (t *Table) Ack(id core.ID, obj core.Object) {
	c, d := t.takeDelivery(id, obj)
	t.recordProgress(&c)
	t.putCounted(obj, c, d.element, -1)
}

// recordProgress records that a receiver has finished an element. The caller stores the channel.
func (t *Table) recordProgress(c *channel) {
	if t.tracksJobs {
		c.finished = t.wallTime
	}
}

// takeDelivery removes and returns the delivery that a call holds. The caller stores the channel.
func (t *Table) takeDelivery(id core.ID, obj core.Object) (channel, delivery) {
	c, _ := t.channels.Get(obj)
	d, ok := t.deliveries.Delete(deliveryKey{c.number, id})
	if !ok {
		panic("channel: the call holds no element")
	}
	c.unacked--
	t.keepID(&d.element, d.sendNumber)
	t.countDelivery(id, -1)
	return c, d
}

// Deliveries returns the number of unacknowledged elements that a client holds.
func (t *Table) Deliveries(c quota.Client) int64 {
	n, _ := t.holders.Get(c)
	return n
}

// CountDeliveries rebuilds the index that Deliveries uses. Call it if sessions are assigned to their
// clients in the ledger only after Restore.
func (t *Table) CountDeliveries() {
	t.holders = cow.NewIndex[quota.Client, int64]()
	for key := range t.deliveries.All() {
		t.countDelivery(key.id, 1)
	}
}

func (t *Table) countDelivery(to core.ID, n int64) {
	client := t.ledger.ClientOf(to.Session)
	if held, _ := t.holders.Get(client); held+n == 0 {
		t.holders.Delete(client)
	} else {
		t.holders.Put(client, held+n)
	}
}
