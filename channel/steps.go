package channel

import (
	"math"
	"strconv"
	"time"

	"coordd.dev/internal/core"
)

// A single command can affect a million elements: it can delete their channel, make room for them in a dead-letter
// channel, or remove that channel from the policy. That would take a second, so such work is split into steps
// (rule H4). The command takes the first step and pauses. The channel's timer then calls Resume for each further one.

const (
	stepWork     = 8_192 // see element.work
	stepInterval = core.Clock(20 * time.Millisecond)

	// trashPrefix begins the name under which a deleted channel keeps its remaining elements. Valid names have no
	// control characters, so they all sort at or after firstName.
	trashPrefix = "\tdeleted channel "
	firstName   = " "
)

// work returns the cost of moving or deleting the element. The cost grows with the size, because the table hashes
// each record.
func (e element) work() int64 { return 1 + int64(len(e.value))/2048 }

// stepBudget returns the work that one step may do. Before core.VersionOfBacklogs, there is only one step.
func (t *Table) stepBudget() int64 {
	if !t.hasBacklogs() {
		return math.MaxInt64
	}
	return stepWork
}

// pause postpones the channel's remaining work. The caller must store the channel.
func (t *Table) pause(c *channel) { c.resumeAt = t.now + stepInterval }

// Resume takes a channel's next step if it is due, and reports whether it was. The caller must then call
// MoveDeadLetters for the channel.
func (t *Table) Resume(obj core.Object) bool {
	obj, c := t.lookUp(obj)
	if c.resumeAt == 0 || c.resumeAt > t.now {
		return false
	}
	if c.resumeAt = 0; isInTrash(obj) {
		t.discard(obj, c, stepWork)
	} else {
		t.revive(obj, c)
	}
	return true
}

// revive returns a step's worth of dead letters to the buffer if the policy has no channel for them. It stores the
// channel.
func (t *Table) revive(obj core.Object, c channel) {
	for budget := t.stepBudget(); c.isReviving() && c.resumeAt == 0; {
		if budget -= t.reviveAside(&c); budget <= 0 {
			t.pause(&c)
		}
	}
	t.putWithBacklog(obj, c)
}

// Trash returns the object that stands for all deleted channels whose elements are still being discarded. It is
// meaningful only to DueAt and Resume. The time from DueAt can change with each Delete.
func Trash() core.Object { return Named("") }

func isInTrash(obj core.Object) bool { return obj.Name < firstName }

// skipTrash returns the object at which a search from the given one must start in order to skip deleted channels.
func skipTrash(from core.Object) core.Object {
	if first := Named(firstName); from.Compare(first) < 0 {
		return first
	}
	return from
}

// lookUp returns a channel and its key. For Trash, it returns a deleted channel if there is one.
func (t *Table) lookUp(obj core.Object) (core.Object, channel) {
	if obj == Trash() {
		if first, ok := t.channels.First(obj); ok && isInTrash(first) {
			obj = first
		}
	}
	c, _ := t.channels.Get(obj)
	return obj, c
}

// moveToTrash frees a channel's name, and starts to discard its elements.
func (t *Table) moveToTrash(obj core.Object, c channel) {
	t.channels.Delete(obj)
	t.failures.Delete(obj)
	c.policy = core.RetryPolicy{}
	t.discard(Named(trashPrefix+strconv.FormatUint(c.number, 10)), c, stepWork)
}

// discard deletes a channel's elements until it has done the given work. It removes the channel if none are left.
func (t *Table) discard(obj core.Object, c channel, budget int64) {
	for budget > 0 && c.numElements() > 0 {
		var e element
		switch {
		case c.buffered > 0:
			_, e = t.takeFirst(c, false)
			c.buffered--
		case c.delayed > 0:
			_, w := t.takeWithheld(c, 0)
			e, c.delayed = w.element, c.delayed-1
		default:
			_, w := t.takeWithheld(c, core.Never)
			e, c.aside = w.element, c.aside-1
		}
		t.count(&c, e, -1)
		budget -= e.work()
	}
	t.setBacklog(obj, c, c.aside > 0)
	if c.numElements() == 0 {
		t.remove(obj, c)
		return
	}
	t.pause(&c)
	t.channels.Put(obj, c)
}
