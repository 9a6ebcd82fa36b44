package channel

import (
	"iter"
	"slices"

	"coordd.dev/internal/core"
)

// This file has what operators do with the elements of a channel without receiving them.

// An ElementID names an element until it moves to another place. No other element ever gets the same one.
type ElementID struct {
	Channel uint64 // the number of the channel that has it
	Send    uint64 // rises with each element of that channel
}

// LastElement returns the highest id that an element of a channel has had.
func (t *Table) LastElement(obj core.Object) ElementID {
	c, _ := t.channels.Get(obj)
	return ElementID{c.number, c.lastSend}
}

// Purge deletes the elements of a channel whose ids are at most last, except those that receivers hold. With
// onlyDelayed it deletes only those whose time has not come. It stops when it has deleted maxBytes, counted as
// for MaxStored, and returns the number and size of the deleted elements.
func (t *Table) Purge(obj core.Object, last ElementID, onlyDelayed bool, maxBytes int64) (n, bytes int64) {
	return t.PurgeExcept(obj, last, nil, onlyDelayed, maxBytes)
}

// HeldElements returns the sorted send numbers of the elements that receivers hold. An element may keep its number when
// it is given back.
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

// PurgeExcept is like Purge, but also leaves the elements in keep, an earlier result of HeldElements.
func (t *Table) PurgeExcept(obj core.Object, last ElementID, keep []uint64, onlyDelayed bool, maxBytes int64) (n, bytes int64) {
	stays := func(number uint64) bool {
		_, kept := slices.BinarySearch(keep, number)
		return kept || number > last.Send
	}
	c, ok := t.channels.Get(obj)
	if !ok || c.number != last.Channel {
		return 0, 0
	}
	drop := func(counter *int64, e element) {
		*counter--
		t.count(&c, e, -1)
		n, bytes = n+1, bytes+e.storedSize()
	}
	// These go first, because an element whose time comes gets a new id.
	for key, w := range t.withheld.From(withheldKey{channel: c.number}) {
		aside := key.until == core.Never
		if key.channel != c.number || bytes >= maxBytes || aside && onlyDelayed {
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
	for at, e := range t.buffered.From(firstPosition(c.number)) {
		if at.channel != c.number || bytes >= maxBytes || onlyDelayed {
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
	Time  int64 // when it was given up, in unix milliseconds; 0 if that is unknown

	priority int32
}

// Letters yields the dead letters of a channel in the order in which Redrive takes them: those in its
// dead-letter channel, and then those that wait aside. The Table must not change meanwhile.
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
			if key.channel != c.number || !yield(w.letter(position{key.channel, w.priority, key.sendNumber})) {
				return
			}
		}
	}
}

func (e element) letter(at position) Letter {
	return Letter{*e.dead, ElementID{at.channel, at.sendNumber}, e.value, e.since, at.priority}
}

// RedriveLetter returns one of the Letters of a channel to it, like a new element. It returns Done, Busy if
// the channel is full, or NotFound, Closed or Mismatch.
func (t *Table) RedriveLetter(obj core.Object, id ElementID) core.Code {
	var at position
	for l := range t.Letters(obj) {
		if l.ID == id {
			at = position{id.Channel, l.priority, id.Send}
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

// A Queue says how far the receivers of a channel are behind.
type Queue struct {
	Name        string
	Capacity    int64
	Elements    int64 // including the delayed and unacknowledged ones, but no dead letters
	Bytes       int64 // of all elements and dead letters, which MaxBytes limits
	DeadLetters int64 // in the buffer or aside
	Oldest      int64 // since when the oldest element can be received, in unix milliseconds; 0 if there is none or that is unknown
}

// Queues yields the channels that have elements. It reads all buffers. The Table must not change meanwhile.
func (t *Table) Queues() iter.Seq[Queue] {
	return func(yield func(Queue) bool) {
		for obj, c := range t.channels.All() {
			if c.numElements() > 0 && !yield(t.queue(obj, c)) {
				return
			}
		}
	}
}

func (t *Table) queue(obj core.Object, c channel) Queue {
	q := Queue{Name: obj.Name, Capacity: c.capacity, Bytes: c.bytes, DeadLetters: c.aside}
	for at, e := range t.buffered.Scan(firstPosition(c.number)) {
		if at.channel != c.number {
			break
		}
		if e.dead != nil {
			q.DeadLetters++
		} else if e.since != 0 && (q.Oldest == 0 || e.since < q.Oldest) {
			q.Oldest = e.since
		}
	}
	q.Elements = c.numElements() - q.DeadLetters
	return q
}
