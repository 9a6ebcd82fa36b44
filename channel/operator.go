package channel

import (
	"iter"
	"slices"

	"coordd.dev/internal/core"
)

// This file lets operators inspect, purge and redrive elements without receiving them.

// An ElementID identifies an element within a channel. An element gets a new ID when it is moved, for
// example to a dead-letter channel. IDs are never reused.
type ElementID struct {
	Channel uint64 // number of the channel that contains the element
	Send    uint64 // increases with each element in that channel
}

// LastElement returns the highest element ID assigned in a channel so far.
func (t *Table) LastElement(obj core.Object) ElementID {
	c, _ := t.channels.Get(obj)
	return ElementID{c.number, c.lastSend}
}

// skipsPerElement is the number of elements that Purge can skip in the time that it takes to delete one.
const skipsPerElement = 64

// HeldElements returns the send numbers of the elements that receivers currently hold, in ascending
// order. A receiver might return its element to the buffer while a purge is in progress. To keep such
// elements from being deleted, pass the result to Purge.
func (t *Table) HeldElements(obj core.Object) (numbers []uint64) {
	c, _ := t.channels.Get(obj)
	for key, d := range t.deliveries.From(deliveryKey{channel: c.number}) {
		if key.channel != c.number {
			break
		}
		numbers = append(numbers, d.sendNumber)
	}
	slices.Sort(numbers)
	return numbers
}

// Purge deletes a channel's elements with IDs up to and including last, and returns their count and
// total size. It skips elements that are held by receivers, and those in keep, which must come from
// an earlier call to HeldElements. If onlyDelayed is set, it deletes only delayed elements. It stops
// once it has freed maxBytes bytes, counting each element as its length plus Overhead and any
// dead-letter metadata.
//
// Each call has to skip the same elements again. From core.VersionOfBacklogs, a call that skips many also deletes
// more than maxBytes, so that the total time of a purge stays linear.
func (t *Table) Purge(obj core.Object, last ElementID, keep []uint64, onlyDelayed bool, maxBytes int64) (n, bytes int64) {
	c, ok := t.channels.Get(obj)
	if !ok || c.number != last.Channel {
		return 0, 0
	}
	skipped := int64(0)
	enough := func() bool { return bytes-skipped/skipsPerElement*Overhead >= maxBytes }
	stays := func(number uint64) bool {
		if _, kept := slices.BinarySearch(keep, number); !kept && number <= last.Send {
			return false
		}
		if t.hasBacklogs() {
			skipped++
		}
		return true
	}
	drop := func(counter *int64, e element) {
		*counter--
		t.count(&c, e, -1)
		n, bytes = n+1, bytes+e.storedSize()
	}
	// Purge withheld elements first, because an element gets a new ID when its delay ends. The loops read copies,
	// because a table must not change during a scan.
	withheld, buffered := t.withheld.Copy(), t.buffered.Copy()
	for key, w := range withheld.Scan(withheldKey{channel: c.number}) {
		aside := key.until == core.Never
		if key.channel != c.number || enough() || aside && onlyDelayed {
			break
		}
		if stays(key.sendNumber) {
			continue
		}
		if t.withheld.Delete(key); aside {
			drop(&c.aside, w.element)
		} else {
			drop(&c.delayed, w.element)
		}
	}
	for at, e := range buffered.Scan(firstPosition(c.number)) {
		if at.channel != c.number || enough() || onlyDelayed {
			break
		}
		if !stays(at.sendNumber) {
			t.buffered.Delete(at)
			drop(&c.buffered, e)
		}
	}
	t.putWithBacklog(obj, c)
	return n, bytes
}

// A Letter is a dead letter with its content.
type Letter struct {
	core.DeadLetter
	ID    ElementID
	Value string
	Time  int64 // when it became a dead letter, in Unix milliseconds; 0 if unknown

	rank rank
}

// Letters yields a channel's dead letters in redrive order: first the ones in its dead-letter channel,
// then the ones that are set aside. The table must not be modified during iteration.
func (t *Table) Letters(obj core.Object) iter.Seq[Letter] {
	return func(yield func(Letter) bool) {
		c, _ := t.channels.Get(obj)
		dead, _ := t.channels.Get(Named(c.policy.DeadLetter))
		for at, e := range t.buffered.Scan(firstPosition(dead.number)) {
			if at.channel != dead.number {
				break
			}
			if e.dead != nil && e.dead.Channel == obj.Name && !yield(e.letter(at)) {
				return
			}
		}
		for key, w := range t.withheld.Scan(withheldKey{channel: c.number, until: core.Never}) {
			if key.channel != c.number || !yield(w.letter(position{key.channel, w.rank, key.sendNumber})) {
				return
			}
		}
	}
}

func (e element) letter(at position) Letter {
	return Letter{*e.dead, ElementID{at.channel, at.sendNumber}, e.value, e.since, at.rank}
}

// RedriveLetter moves a single dead letter back to its original channel, where it counts as a new
// element. The id comes from Letters. RedriveLetter returns Done on success and Busy if the channel is
// full. The other possible codes are NotFound, Closed and Mismatch.
func (t *Table) RedriveLetter(obj core.Object, id ElementID) core.Code {
	var at position
	for l := range t.Letters(obj) {
		if l.ID == id {
			at = position{id.Channel, l.rank, id.Send}
			break
		}
	}
	c, _ := t.channels.Get(obj)
	from := Named(c.policy.DeadLetter)
	switch dead, _ := t.channels.Get(from); {
	case at == position{}:
		return core.NotFound
	case c.closed:
		return core.Closed
	case at.channel == c.number:
		w, _ := t.withheld.Delete(withheldKey{c.number, core.Never, id.Send})
		c.aside--
		t.count(&c, w.element, -1)
		t.add(&c, w.priority, w.revived())
	case dead.codec != c.codec:
		return core.Mismatch
	case !t.moveBack(at, &c, &dead):
		return core.Busy
	default:
		t.channels.Put(from, dead)
	}
	t.putWithBacklog(obj, c)
	return core.Done
}
