package channel

import (
	"cmp"
	"iter"
	"math"

	"coordd.dev/internal/core"
)

// This file lets operators list a channel's elements, and remove single ones.

// A JobState says what an element is waiting for. The values appear in messages and must never be reordered.
type JobState uint8

// The states, in the order in which Jobs yields them.
const (
	Running  JobState = iota + 1 // held by a receiver
	Ready                        // in the buffer
	Delayed                      // not due yet
	SetAside                     // a dead letter that waits for room in the dead-letter channel
)

// A Cursor is a place in the order in which Jobs yields a channel's elements. The zero Cursor is the start.
type Cursor struct {
	State JobState
	Major int64  // the holder's session, the negated priority, or the due time
	Minor uint64 // the holder's seq, or the send number
	Index int64  // the index in the holder's batch
}

// A Job describes an element.
type Job struct {
	Cursor
	ID       ElementID // does not change until the element leaves its channel or becomes a dead letter
	Value    string
	Priority int32
	Attempts int64 // includes the running attempt
	Failed   bool  // an attempt has failed, even if it did not count
	Removed  bool  // a running job that will not be retried; see Remove
	Withheld bool  // a ready suspect that waits for another suspect to finish
	Since    int64 // when it first became ready, or a dead letter, in Unix milliseconds; 0 if unknown
	Dead     *core.DeadLetter
}

// Holder returns the call that holds a running job.
func (j *Job) Holder() core.ID {
	return core.ID{Session: core.SessionID(j.Major), Seq: core.Seq(j.Minor)}
}

// Due returns the time at which a delayed job becomes ready.
func (j *Job) Due() core.Clock { return core.Clock(j.Major) }

// keepID must be called before an element gets a new send number in the same channel.
func (t *Table) keepID(e *element, sendNumber uint64) {
	if t.tracksJobs {
		e.id = e.idAt(sendNumber)
	}
}

func (e element) idAt(sendNumber uint64) uint64 { return cmp.Or(e.id, sendNumber) }

func (e element) job(at Cursor, p position) Job {
	return Job{
		Cursor: at, ID: ElementID{p.channel, e.idAt(p.sendNumber)}, Value: e.value, Priority: p.priority,
		Attempts: e.attempts, Failed: p.failed, Since: e.since, Dead: e.dead,
	}
}

// Jobs yields a channel's elements, starting at a cursor. Ready and delayed elements are in delivery order.
// The table must not be modified during iteration.
func (t *Table) Jobs(obj core.Object, from Cursor) iter.Seq[Job] {
	return func(yield func(Job) bool) {
		c, _ := t.channels.Get(obj)
		_ = t.runningJobs(c, from, yield) && t.readyJobs(c, from, yield) && t.withheldJobs(c, from, yield)
	}
}

// runningJobs, readyJobs and withheldJobs each yield one part of Jobs, and report whether to continue.
func (t *Table) runningJobs(c channel, from Cursor, yield func(Job) bool) bool {
	if from.State > Running {
		return true
	}
	for key, d := range t.deliveries.Scan(deliveryKey{c.number, (&Job{Cursor: from}).Holder(), from.Index}) {
		if key.channel != c.number {
			break
		}
		j := d.job(Cursor{Running, int64(key.id.Session), uint64(key.id.Seq), key.index}, position{c.number, d.rank, d.sendNumber})
		if j.Removed = d.removed; !yield(j) {
			return false
		}
	}
	return true
}

func (t *Table) readyJobs(c channel, from Cursor, yield func(Job) bool) bool {
	start := firstPosition(c.number)
	if from.State > Ready {
		return true
	} else if from.State == Ready && from.Minor != 0 {
		start.priority, start.sendNumber = int32(-from.Major), from.Minor
	}
	for at, ok := t.next(start); ok; at, ok = t.next(start) {
		e, _ := t.buffered.Get(at)
		j := e.job(Cursor{State: Ready, Major: -int64(at.priority), Minor: at.sendNumber}, at)
		if j.Withheld = at.suspect && c.isolation.until != 0; !yield(j) {
			return false
		}
		start.priority, start.sendNumber = at.priority, at.sendNumber+1
	}
	return true
}

func (t *Table) withheldJobs(c channel, from Cursor, yield func(Job) bool) bool {
	start := withheldKey{channel: c.number, until: math.MinInt64}
	if from.State == Delayed {
		start.until, start.sendNumber = core.Clock(from.Major), from.Minor
	} else if from.State == SetAside {
		start.until, start.sendNumber = core.Never, from.Minor
	}
	for key, w := range t.withheld.Scan(start) {
		at := Cursor{State: Delayed, Major: int64(key.until), Minor: key.sendNumber}
		if key.until == core.Never {
			at.State = SetAside
		}
		if key.channel != c.number || !yield(w.job(at, position{c.number, w.rank, key.sendNumber})) {
			return false
		}
	}
	return true
}

// Remove permanently removes the element with an ID from Jobs, and returns the state that it was in, or 0 if
// there is no such element. A running element stays with its receiver, and is removed when its attempt ends.
// Remove may read all of the channel's elements.
func (t *Table) Remove(obj core.Object, id ElementID) JobState {
	c, ok := t.channels.Get(obj)
	if !ok || c.number != id.Channel {
		return 0
	}
	if key, d, ok := find(t.deliveries.Scan(deliveryKey{channel: c.number}), func(key deliveryKey, d delivery) ElementID {
		return ElementID{key.channel, d.idAt(d.sendNumber)}
	}, id); ok {
		d.removed = true
		t.deliveries.Put(key, d)
		return Running
	}
	if at, e, ok := find(t.buffered.Scan(firstPosition(c.number)), func(at position, e element) ElementID {
		return ElementID{at.channel, e.idAt(at.sendNumber)}
	}, id); ok {
		t.buffered.Delete(at)
		c.buffered--
		t.putCounted(obj, c, e, -1)
		return Ready
	}
	key, w, ok := find(t.withheld.Scan(withheldKey{channel: c.number}), func(key withheldKey, w withheldElement) ElementID {
		return ElementID{key.channel, w.idAt(key.sendNumber)}
	}, id)
	if !ok {
		return 0
	}
	state, counter := Delayed, &c.delayed
	if key.until == core.Never {
		state, counter = SetAside, &c.aside
	}
	*counter--
	t.withheld.Delete(key)
	t.count(&c, w.element, -1)
	t.putWithBacklog(obj, c)
	return state
}

// find returns the record with the given ID. It stops at the first record of another channel.
func find[K, V any](records iter.Seq2[K, V], idOf func(K, V) ElementID, id ElementID) (key K, value V, ok bool) {
	for key, value = range records {
		if got := idOf(key, value); got == id || got.Channel != id.Channel {
			return key, value, got == id
		}
	}
	return key, value, false
}
