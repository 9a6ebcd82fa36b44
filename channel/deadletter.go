package channel

import (
	"cmp"
	"iter"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
)

// A dead letter is an element that is no longer retried. Fail first sets the element aside in its
// original channel. MoveDeadLetters then moves it to the dead-letter channel as soon as that channel
// has space, usually while the same log entry is being applied. Redrive returns the element to its
// original channel.

// A backlog records that a source channel has elements waiting to move to a dead-letter channel. Each
// such source has two backlogs: one with its codec, and one with anyCodec.
type backlog struct{ deadLetter, codec, source string }

// anyCodec is a wildcard codec. It lets the backlogs of a dead-letter channel be listed regardless of their real
// codecs. The value is a control character, so it cannot collide with the name of a real codec.
const anyCodec = "\x00"

func (a backlog) Compare(b backlog) int {
	return cmp.Or(strings.Compare(a.deadLetter, b.deadLetter), strings.Compare(a.codec, b.codec), strings.Compare(a.source, b.source))
}

func backlogsOf(obj core.Object, c channel) [2]backlog {
	return [2]backlog{{c.policy.DeadLetter, anyCodec, obj.Name}, {c.policy.DeadLetter, c.codec, obj.Name}}
}

// setBacklog records whether a channel has elements that are waiting to move to its current
// dead-letter channel.
func (t *Table) setBacklog(obj core.Object, c channel, waits bool) {
	for _, key := range backlogsOf(obj, c) {
		if waits {
			t.backlogs.Put(key, struct{}{})
		} else {
			t.backlogs.Delete(key)
		}
	}
}

// putWithBacklog stores a channel and records whether it has any dead letters set aside.
func (t *Table) putWithBacklog(obj core.Object, c channel) {
	t.channels.Put(obj, c)
	t.setBacklog(obj, c, c.aside > 0)
}

// setAside makes a delivered element a dead letter.
func (t *Table) setAside(obj core.Object, c channel, d delivery, how Attempt) {
	letter := core.DeadLetter{Channel: obj.Name, Attempts: d.attempts}
	if !how.OmitReason {
		letter.Reason = how.Reason
	}
	e := element{value: d.value, owner: d.owner, since: t.wallTime, dead: t.letters.share(letter)}
	t.count(&c, d.element, -1)
	t.count(&c, e, 1)
	c.lastSend++
	c.aside++
	t.withheld.Put(withheldKey{c.number, core.Never, c.lastSend}, withheldElement{rank{priority: d.priority}, e})
	t.putWithBacklog(obj, c)
}

// takeAside removes and returns the channel's first set-aside dead letter. The caller must store the channel.
func (t *Table) takeAside(c *channel) withheldElement {
	_, w := t.takeWithheld(*c, core.Never)
	c.aside--
	t.count(c, w.element, -1)
	return w
}

// reviveAside moves the channel's first set-aside dead letter into the buffer, as a new element. It returns the
// work that this took.
func (t *Table) reviveAside(c *channel) int64 {
	w := t.takeAside(c)
	t.add(c, w.priority, w.revived())
	return w.work()
}

// openDeadLetter returns a dead-letter channel, and reports whether it can accept elements with the given
// codec. If the channel does not exist, openDeadLetter creates it and charges it to owner, even if that
// exceeds owner's quota. A channel that can accept the elements is marked as resized, so that it is not
// removed when it becomes empty.
func (t *Table) openDeadLetter(obj core.Object, codec string, owner quota.Client) (c channel, fits bool) {
	c, exists := t.channels.Get(obj)
	if !exists {
		t.lastNumber++
		c = channel{number: t.lastNumber, capacity: core.DefaultCapacity, codec: codec, owner: owner}
		t.ledger.Add(owner, quota.Channels, 1)
	}
	if !c.mayStore() || c.codec != codec {
		return c, false
	}
	c.resized = true
	t.channels.Put(obj, c)
	return c, true
}

// MoveDeadLetters fills a dead-letter channel with the dead letters that were set aside for it in
// other channels. It moves as many as fit, and returns the channels that they came from. If the
// dead-letter channel was deleted, it is recreated. If there is more than one step's work, the rest move in
// the calls that follow [Table.Resume].
//
// MoveDeadLetters can be slow when the dead-letter channel has almost reached its size limit. The method
// then has to search every source channel for one whose first dead letter is small enough to fit.
func (t *Table) MoveDeadLetters(to core.Object) (sources []core.Object) {
	return t.moveDeadLetters(to, 0)
}

// MoveDeadLettersQuickly is like MoveDeadLetters, but does not search for small elements to fill the
// last of the space. Once the dead-letter channel has no room for a maximum-size element, the
// remaining source channels are skipped. State machine versions 9 and later use this method.
func (t *Table) MoveDeadLettersQuickly(to core.Object) (sources []core.Object) {
	return t.moveDeadLetters(to, MaxElement)
}

// moveDeadLetters turns to the next source channel only if the dead-letter channel has room for an element of
// the given length.
func (t *Table) moveDeadLetters(to core.Object, length int) (sources []core.Object) {
	first, _, ok := t.backlogs.First(backlog{deadLetter: to.Name, codec: anyCodec})
	if !ok || first.deadLetter != to.Name || to == Trash() {
		return nil
	}
	c, _ := t.channels.Get(Named(first.source))
	dead, _ := t.openDeadLetter(to, c.codec, c.owner)
	budget := t.stepBudget()
	// Unlike Scan, From allows the loop to modify the index.
	for key := range t.backlogs.From(backlog{deadLetter: to.Name, codec: dead.codec}) {
		if key.deadLetter != to.Name || key.codec != dead.codec || !dead.mayStore() || !t.hasRoom(dead, length) || dead.resumeAt != 0 {
			break
		}
		c, _ = t.channels.Get(Named(key.source))
		dead, _ = t.openDeadLetter(to, c.codec, c.owner)
		aside := c.aside
		for c.aside > 0 && dead.resumeAt == 0 && t.hasRoom(dead, len(t.firstAside(c).value)) {
			w := t.takeAside(&c)
			t.add(&dead, w.priority, w.element)
			if budget -= w.work(); budget <= 0 {
				t.pause(&dead)
			}
		}
		if c.aside < aside {
			t.channels.Put(to, dead)
			t.putWithBacklog(Named(key.source), c)
			sources = append(sources, Named(key.source))
		}
	}
	return sources
}

// Awaited returns the dead-letter channels for which elements are set aside.
func (t *Table) Awaited() (channels []core.Object) {
	for key, _, ok := t.backlogs.First(backlog{}); ok; key, _, ok = t.backlogs.First(backlog{deadLetter: key.deadLetter + "\x00"}) {
		channels = append(channels, Named(key.deadLetter))
	}
	return channels
}

func (t *Table) firstAside(c channel) withheldElement {
	key, _ := t.withheld.First(withheldKey{channel: c.number, until: core.Never})
	w, _ := t.withheld.Get(key)
	return w
}

// Redrive requeues up to n dead letters in their original channel, obj, as new elements. It first
// moves as many as fit out of the buffer of the dead-letter channel, from. It then requeues any dead
// letters that never reached the dead-letter channel and are still set aside in obj.
//
// Redrive returns Done and the number of elements moved, or Busy if none of them fit. The other
// possible codes are Invalid, NotFound, Closed and Mismatch.
func (t *Table) Redrive(obj, from core.Object, n int64) (core.Code, int64) {
	c, exists := t.channels.Get(obj)
	dead, hasDead := t.channels.Get(from)
	switch {
	case !core.ValidName(obj.Name) || !core.ValidName(from.Name):
		return core.Invalid, core.MaxName
	case n < 1 || n > core.MaxRedrive || obj == from:
		return core.Invalid, core.MaxRedrive
	case !exists:
		return core.NotFound, 0
	case c.closed:
		return core.Closed, 0
	case dead.buffered > 0 && dead.codec != c.codec:
		return core.Mismatch, core.CodecDiffers
	}
	moved, full := t.takeBack(obj, &c, &dead, n)
	for ; moved < n && c.aside > 0; moved++ {
		t.reviveAside(&c)
	}
	if moved == 0 && full {
		return core.Busy, 0
	}
	if hasDead {
		t.channels.Put(from, dead)
	}
	t.putWithBacklog(obj, c)
	return core.Done, moved
}

// takeBack moves up to n of c's dead letters from the dead-letter channel's buffer back to c's buffer. It
// also reports whether it stopped because a dead letter did not fit. The caller must store both channels.
func (t *Table) takeBack(obj core.Object, c, dead *channel, n int64) (moved int64, full bool) {
	var letters []position
	for at, e := range t.buffered.Scan(firstPosition(dead.number)) {
		if at.channel != dead.number || int64(len(letters)) == n {
			break
		}
		if e.dead == nil || e.dead.Channel != obj.Name {
			continue
		}
		letters = append(letters, at)
	}
	for _, at := range letters {
		if !t.moveBack(at, c, dead) {
			return moved, true
		}
		moved++
	}
	return moved, false
}

// moveBack moves one dead letter from dead's buffer to c's buffer. It returns false if there is no room.
func (t *Table) moveBack(at position, c, dead *channel) bool {
	e, _ := t.buffered.Get(at)
	if !t.hasRoom(*c, len(e.value)) {
		return false
	}
	t.buffered.Delete(at)
	dead.buffered--
	t.count(dead, e, -1)
	t.add(c, at.priority, e.revived())
	return true
}

// revived converts a dead letter into a new element. The element still counts against the original
// sender's quota.
func (e element) revived() element { return element{value: e.value, owner: e.owner} }

// DeadLetters returns the dead letters among the first n buffered elements of a channel.
func (t *Table) DeadLetters(obj core.Object, n int) (letters []core.DeadLetter) {
	c, _ := t.channels.Get(obj)
	for at, e := range t.buffered.From(firstPosition(c.number)) {
		if n--; n < 0 || at.channel != c.number {
			break
		}
		if e.dead != nil {
			letters = append(letters, *e.dead)
		}
	}
	return letters
}

// BufferedDeadLetters yields the dead letters in a channel's buffer. The table must not be modified during
// iteration.
func (t *Table) BufferedDeadLetters(obj core.Object) iter.Seq[*core.DeadLetter] {
	return func(yield func(*core.DeadLetter) bool) {
		c, _ := t.channels.Get(obj)
		for at, e := range t.buffered.Scan(firstPosition(c.number)) {
			if at.channel != c.number || e.dead != nil && !yield(e.dead) {
				return
			}
		}
	}
}
