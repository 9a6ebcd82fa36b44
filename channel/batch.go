package channel

import (
	"coordd.dev/internal/core"
)

// This file implements prefetching: one hold on a batch of elements (rule E16).

// mayPrefetch reports whether an element can be part of a batch. Its receiver might start it without using up an
// attempt, so a policy that allows only one attempt rules that out.
func (c channel) mayPrefetch(at position, e element) bool {
	return !at.lost && e.dead == nil && c.policy.MaxAttempts != 1
}

// firstPrefetchable returns the position of a channel's next element, if it can be part of a batch.
func (t *Table) firstPrefetchable(c channel) (position, bool) {
	at, ok := t.first(c)
	if !ok {
		return at, false
	}
	e, _ := t.buffered.Get(at)
	return at, c.mayPrefetch(at, e)
}

// receiveBatch delivers the elements at the front of the buffer. The first one must be prefetchable.
func (t *Table) receiveBatch(id core.ID, a core.Arm, c channel) core.Result {
	batch, size := make([]core.Prefetched, 0, min(int64(a.Prefetch), c.buffered)), 0
	hasRoom := func() bool { return len(batch) < int(a.Prefetch) && size < core.MaxPrefetchBytes }
	first, more := t.firstPrefetchable(c)
	for ; more && hasRoom(); first, more = t.firstPrefetchable(c) {
		next := first // no other element comes between consecutive send numbers, so these need no search
		for at, e := range t.buffered.Scan(first) {
			if at != next || !c.mayPrefetch(at, e) || !hasRoom() {
				break
			}
			d := t.deliver(deliveryKey{c.number, id, int64(len(batch))}, at, e, true)
			batch, size = append(batch, core.Prefetched{Data: d.value, Attempt: d.attempts}), size+len(d.value)
			next.sendNumber++
		}
		for ; first != next; first.sendNumber++ {
			t.buffered.Delete(first)
		}
	}
	n := int64(len(batch))
	c.buffered, c.unacked, c.prefetched = c.buffered-n, c.unacked+n, c.prefetched+n
	t.countDelivery(id, n)
	t.channels.Put(a.On, c)
	r := core.Result{Code: core.Granted, Batch: &batch}
	if more {
		r.Backlog = int32(c.buffered) // safe: at most core.MaxCapacity
	}
	return r
}

// heldBatch implements Held for a batch. The elements that have left the batch are zero in the result.
func (t *Table) heldBatch(id core.ID, c channel) core.Result {
	var batch []core.Prefetched
	for index, d := range t.deliveriesTo(id, c) {
		batch = append(batch, make([]core.Prefetched, int(index)-len(batch))...)
		batch = append(batch, core.Prefetched{Data: d.value, Attempt: d.attempts})
	}
	return core.Result{Code: core.Granted, Batch: &batch}
}

// Indexes returns the indexes of the elements that a call holds, in ascending order.
func (t *Table) Indexes(id core.ID, obj core.Object) (indexes []int64) {
	c, _ := t.channels.Get(obj)
	for index := range t.deliveriesTo(id, c) {
		indexes = append(indexes, index)
	}
	return indexes
}

// HoldsAny reports whether a call holds any element of a channel.
func (t *Table) HoldsAny(id core.ID, obj core.Object) bool {
	c, _ := t.channels.Get(obj)
	key, ok := t.deliveries.First(deliveryKey{channel: c.number, id: id})
	return ok && key.channel == c.number && key.id == id
}

// HeldBytes returns the total size of some of a call's elements, as in [Table.Delivered]. It returns false unless
// the call holds all of them. The indexes must ascend.
func (t *Table) HeldBytes(id core.ID, obj core.Object, indexes []int64) (n int, ok bool) {
	c, _ := t.channels.Get(obj)
	for key, d := range t.deliveries.Scan(deliveryKey{c.number, id, indexes[0]}) {
		if key.channel != c.number || key.id != id || key.index > indexes[0] {
			break
		}
		if key.index == indexes[0] {
			if n, indexes = n+d.size(), indexes[1:]; len(indexes) == 0 {
				return n, true
			}
		}
	}
	return 0, false
}
