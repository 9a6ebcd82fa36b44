package channel

import (
	"math"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
)

// A channel's buffer consists of three sorted ranges: the suspects, the other elements that have failed, and the
// fresh ones. An ordinary receive merges the ranges, whereas a receive with Arm.Fresh reads only the last.

// ranges returns a rank of each range, in the order of the keys.
func ranges() [3]rank { return [...]rank{{failed: true, suspect: true}, {failed: true}, {}} }

// firstIn returns the first position at or after from that is in the same range.
func (t *Table) firstIn(from position) (position, bool) {
	at, ok := t.buffered.First(from)
	return at, ok && at.channel == from.channel && at.rangeIndex() == from.rangeIndex()
}

// next returns the first buffered element of a channel that is not delivered before from. It searches from's range and
// the later ones.
func (t *Table) next(from position) (first position, found bool) {
	ranks := ranges()
	for i := from.rangeIndex(); i < len(ranks); {
		from.failed, from.suspect = ranks[i].failed, ranks[i].suspect
		at, ok := t.buffered.First(from)
		if !ok || at.channel != from.channel {
			break
		}
		if i = at.rangeIndex(); at.compareOrder(from) < 0 { // the start of a later range, which needs its own search
			continue
		}
		if i++; !found || at.compareOrder(first) < 0 {
			first, found = at, true
		}
	}
	return first, found
}

// first returns the element that an ordinary receive would get.
func (t *Table) first(c channel) (position, bool) {
	from := firstPosition(c.number)
	from.suspect = c.isolation.until == 0
	return t.next(from)
}

// offers reports whether a channel's buffer has an element for a receive.
func (t *Table) offers(c channel, a core.Arm) (ok bool) {
	switch {
	case c.buffered == 0:
	case a.Fresh: // with only one attempt, a broken worker would turn the whole buffer into dead letters
		_, ok = t.firstFresh(c)
		return ok && c.policy.MaxAttempts != 1
	case a.Prefetch != 0:
		_, ok = t.firstPrefetchable(c)
	case c.isolation.until != 0:
		_, ok = t.first(c)
	default:
		return true
	}
	return ok
}

// firstFresh returns a channel's first buffered element that has not failed.
func (t *Table) firstFresh(c channel) (position, bool) {
	return t.firstIn(position{channel: c.number, rank: rank{priority: math.MaxInt32}})
}

// takeFirst removes the first element, or the first fresh one, from a channel's buffer. The caller updates the
// channel.
func (t *Table) takeFirst(c channel, fresh bool) (position, element) {
	at, ok := t.first(c)
	if fresh {
		at, ok = t.firstFresh(c)
	}
	if !ok {
		panic("channel: the channel has fewer elements than it counts")
	}
	e, _ := t.buffered.Delete(at)
	return at, e
}

// lowestPriority returns the priority of the last element in a channel's buffer, or the highest priority if
// the buffer is empty.
func (t *Table) lowestPriority(c channel) int32 {
	lowest := int32(math.MaxInt32)
	for _, r := range ranges() {
		r.priority = math.MinInt32
		if last, ok := t.buffered.Last(position{c.number, r, math.MaxUint64}); ok && last.channel == c.number {
			lowest = min(lowest, last.priority)
		}
	}
	return lowest
}

// enqueue puts an element into the buffer, behind all others of its priority. The caller stores the
// channel.
func (t *Table) enqueue(c *channel, r rank, e element) {
	if e.dead == nil && !r.failed {
		e.since = t.wallTime
	}
	c.lastSend++
	t.buffered.Put(position{c.number, r, c.lastSend}, e)
	c.buffered++
}

// add enqueues and counts an element that is new to the channel.
func (t *Table) add(c *channel, priority int32, e element) {
	t.enqueue(c, rank{priority: priority}, e)
	t.count(c, e, 1)
}

// putCounted stores a channel that has gained an element (n is 1) or permanently lost one (n is -1). It
// also updates the channel's byte count and the sender's quota usage.
func (t *Table) putCounted(obj core.Object, c channel, e element, n int64) {
	t.count(&c, e, n)
	t.channels.Put(obj, c)
}

// count is like putCounted, but leaves it to the caller to store the channel.
func (t *Table) count(c *channel, e element, n int64) {
	c.bytes += n * int64(len(e.value))
	t.ledger.Add(e.owner, quota.ChannelBytes, n*e.storedSize())
}
