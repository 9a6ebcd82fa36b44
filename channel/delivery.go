package channel

import (
	"iter"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/quota"
)

// This file manages elements that have been received but not yet acknowledged. Each has an index in its hold, which
// is 0 unless the hold is on a batch.

// deliver stores an element that has left the buffer. The caller updates the counts.
func (t *Table) deliver(key deliveryKey, from position, e element, prefetched bool) delivery {
	d := delivery{rank: from.rank, prefetched: prefetched, sendNumber: from.sendNumber, element: e}
	d.failed = d.failed || t.tracksJobs && d.attempts > 0 // it failed before the upgrade to core.VersionOfJobs
	d.attempts++
	if _, holds := t.deliveries.Put(key, d); holds {
		panic("channel: the call holds an element already")
	}
	return d
}

// Held returns the result that Commit originally returned for a hold, without the backlog. It is used to respond to
// retries.
func (t *Table) Held(id core.ID, a core.Arm) core.Result {
	c, _ := t.channels.Get(a.On)
	if a.Prefetch != 0 {
		return t.heldBatch(id, c)
	}
	d, ok := t.deliveries.Get(deliveryKey{channel: c.number, id: id})
	if !ok {
		panic("channel: the call holds no element")
	}
	return d.result()
}

// deliveriesTo yields the elements that a call holds, with their indexes.
func (t *Table) deliveriesTo(id core.ID, c channel) iter.Seq2[int64, delivery] {
	return func(yield func(int64, delivery) bool) {
		for key, d := range t.deliveries.Scan(deliveryKey{channel: c.number, id: id}) {
			if key.channel != c.number || key.id != id || !yield(key.index, d) {
				return
			}
		}
	}
}

// Holders yields the calls that hold elements of a channel, in ID order. The table must not be
// modified during iteration.
func (t *Table) Holders(obj core.Object) iter.Seq[core.ID] {
	return func(yield func(core.ID) bool) {
		c, _ := t.channels.Get(obj)
		key, ok := t.deliveries.First(deliveryKey{channel: c.number})
		for ok && key.channel == c.number && yield(key.id) {
			key, ok = t.deliveries.First(deliveryKey{c.number, key.id, core.MaxBatch})
		}
	}
}

// Delivered yields the holder and the size in bytes of each unacknowledged element. The size includes any
// dead-letter metadata.
func (t *Table) Delivered() iter.Seq2[core.ID, int] {
	return func(yield func(core.ID, int) bool) {
		for key, d := range t.deliveries.All() {
			if !yield(key.id, d.size()) {
				return
			}
		}
	}
}

// NumDelivered returns the number of unacknowledged elements in all channels.
func (t *Table) NumDelivered() int { return t.deliveries.Len() }

// Release ends a hold and returns the element to its original position, regardless of how often it has
// been delivered. State machine versions 4 and later use Fail instead.
func (t *Table) Release(id core.ID, a core.Arm, n int64) {
	if n != 1 {
		panic("channel: a hold is of one element")
	}
	t.settle(id, a.On, []int64{0}, t.putBack)
}

// Ack permanently removes elements that a call holds.
func (t *Table) Ack(id core.ID, obj core.Object, indexes []int64) {
	t.settle(id, obj, indexes, func(c *channel, d delivery) {
		t.recordProgress(c)
		t.count(c, d.element, -1)
	})
}

// Undeliver requeues elements that a call holds. They return to their original positions, and the delivery does not
// count as an attempt. If lost is true, the receiver may have started them, so their next delivery is not prefetched.
func (t *Table) Undeliver(id core.ID, obj core.Object, lost bool, indexes []int64) {
	t.settle(id, obj, indexes, func(c *channel, d delivery) {
		if d.removed {
			t.count(c, d.element, -1)
			return
		}
		d.attempts--
		d.lost = d.lost || lost
		t.putBack(c, d)
	})
}

// settle takes elements out of a call's hold, and passes each of them to f. It then stores the channel.
func (t *Table) settle(id core.ID, obj core.Object, indexes []int64, f func(*channel, delivery)) {
	c, _ := t.channels.Get(obj)
	for _, index := range indexes {
		f(&c, t.takeDelivery(&c, id, index))
	}
	t.countDelivery(id, -int64(len(indexes)))
	t.channels.Put(obj, c)
}

// takeDelivery removes and returns an element that a call holds. The caller stores the channel and calls countDelivery.
func (t *Table) takeDelivery(c *channel, id core.ID, index int64) delivery {
	d, ok := t.deliveries.Delete(deliveryKey{c.number, id, index})
	if !ok {
		panic("channel: the call holds no element")
	}
	if d.prefetched {
		c.prefetched--
	}
	if c.unacked--; c.isolation.sendNumber == d.sendNumber {
		c.isolation = isolation{}
	}
	t.keepID(&d.element, d.sendNumber)
	return d
}

// putBack returns an element to its original position. The caller stores the channel.
func (t *Table) putBack(c *channel, d delivery) {
	t.buffered.Put(position{c.number, d.rank, d.sendNumber}, d.element)
	c.buffered++
}

// recordProgress records that a receiver has finished an element. The caller stores the channel.
func (t *Table) recordProgress(c *channel) {
	if t.tracksJobs {
		c.finished = t.wallTime
	}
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
