package channel

import (
	"cmp"
	"math"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/wire"
)

// This file defines the records that store elements.

// A rank selects an element's place in the buffer, together with its send number. Its flags are always false before
// core.VersionOfJobs.
type rank struct {
	priority int32
	failed   bool // an attempt has failed
	suspect  bool // see suspect.go; implies failed and lost
	lost     bool // the last delivery ended with a lost session; this does not affect the order
}

// rangeIndex returns the index of the rank's range in ranges.
func (r rank) rangeIndex() int {
	switch {
	case r.suspect:
		return 0
	case r.failed:
		return 1
	}
	return 2
}

// A position is the key of a buffered element. See buffer.go for the order of the keys.
type position struct {
	channel uint64
	rank
	sendNumber uint64
}

// Compare orders positions by channel, then by range, and then in delivery order.
func (a position) Compare(b position) int {
	if c := cmp.Compare(a.channel, b.channel); c != 0 {
		return c
	}
	if a.failed == b.failed && a.suspect == b.suspect {
		return a.compareOrder(b)
	}
	return cmp.Compare(a.rangeIndex(), b.rangeIndex())
}

// compareOrder orders a channel's positions for delivery: by descending priority, then by send number.
func (a position) compareOrder(b position) int {
	if c := cmp.Compare(b.priority, a.priority); c != 0 {
		return c
	}
	return cmp.Compare(a.sendNumber, b.sendNumber)
}

// firstPosition returns the lower bound of a channel's positions.
func firstPosition(channel uint64) position {
	return position{channel: channel, rank: rank{priority: math.MaxInt32, failed: true, suspect: true}}
}

// An element is a value that was sent on a channel.
type element struct {
	attempts int64 // number of deliveries that required an acknowledgement
	value    string
	dead     *core.DeadLetter // nil unless the element is a dead letter
	owner    quota.Client     // the client that sent the element
	since    int64            // when it entered the buffer or became a dead letter, in Unix ms; 0 if unknown
	id       uint64           // its first send number in this channel; may be 0 while that is still its send number
}

// storedSize returns the number of bytes that an element counts against MaxStored.
func storedSize(value string) int64 { return int64(len(value)) + Overhead }

func (e element) storedSize() int64 { return storedSize(e.value) + int64(e.dead.Size()) }

// A withheldKey is the key of an element that cannot be received yet. Within a channel, delayed elements
// sort first, by due time. Dead letters that are set aside sort last, because their due time is Never.
type withheldKey struct {
	channel    uint64
	until      core.Clock
	sendNumber uint64
}

// Compare orders keys by channel, time and send number.
func (a withheldKey) Compare(b withheldKey) int {
	return cmp.Or(cmp.Compare(a.channel, b.channel), cmp.Compare(a.until, b.until), cmp.Compare(a.sendNumber, b.sendNumber))
}

// A withheldElement is an element with the rank that it will have in a buffer.
type withheldElement struct {
	rank
	element
}

// A deliveryKey identifies an unacknowledged element by its channel and the call that holds it.
type deliveryKey struct {
	channel uint64
	id      core.ID
	index   int64 // 0 unless the call holds a batch
}

// Compare orders keys by channel, call and index.
func (a deliveryKey) Compare(b deliveryKey) int {
	if c := cmp.Compare(a.channel, b.channel); c != 0 {
		return c
	}
	if a.id != b.id {
		return a.id.Compare(b.id)
	}
	return cmp.Compare(a.index, b.index)
}

// A delivery is an unacknowledged element and its position in the channel.
type delivery struct {
	rank
	removed    bool // an operator has removed the element, so it must not return to the channel
	prefetched bool // the hold is on a batch
	sendNumber uint64
	element
}

func (d delivery) size() int { return len(d.value) + d.dead.Size() }

func (d delivery) result() core.Result {
	return core.Result{Code: core.Granted, Value: d.attempts, Data: d.value, DeadLetter: d.dead}
}

// These flags are added to an encoded priority, which has 32 bits.
const (
	flagFailed = 1 << (32 + iota)
	flagRemoved
	flagSuspect
	flagLost
	flagPrefetched
)

func (r rank) encode() int64 {
	n := int64(r.priority)
	if r.failed {
		n += flagFailed
	}
	if r.suspect {
		n += flagSuspect
	}
	if r.lost {
		n += flagLost
	}
	return n
}

// decodeRank decodes a rank, and returns the flags that were added to it. It accepts the rank's own flags and the
// given ones.
func decodeRank(d *wire.Decoder, allowed int64) (r rank, flags int64) {
	n := d.Int()
	r.priority = int32(n)
	if flags = n - int64(r.priority); flags&^(allowed|flagFailed|flagSuspect|flagLost) != 0 {
		d.Fail("a priority is out of range")
	}
	if r.failed, r.suspect, r.lost = flags&flagFailed != 0, flags&flagSuspect != 0, flags&flagLost != 0; r.suspect && !r.failed {
		d.Fail("a suspect that has not failed")
	}
	return r, flags
}

// Append appends the encoding of the position to b.
func (a position) Append(b []byte) []byte {
	return wire.AppendUint(wire.AppendInt(wire.AppendUint(b, a.channel), a.encode()), a.sendNumber)
}

func decodePosition(d *wire.Decoder) position {
	channel := d.Uint(math.MaxUint64)
	r, _ := decodeRank(d, 0)
	return position{channel, r, d.Uint(math.MaxUint64)}
}

// An encoded element begins with its attempt count, or with one of these markers if optional fields precede the
// count.
const (
	idFollows     = -2
	originFollows = -1 // the owner and the timestamp
)

func (e element) hasOrigin() bool { return e.owner != quota.Nobody || e.since != 0 }

// Append appends the encoding of the element to b. It must be the last field of its record.
func (e element) Append(b []byte) []byte {
	if e.id != 0 {
		b = wire.AppendUint(wire.AppendInt(b, idFollows), e.id)
	}
	if e.hasOrigin() {
		b = wire.AppendInt(e.owner.Append(wire.AppendInt(b, originFollows)), e.since)
	}
	b = wire.AppendString(wire.AppendInt(b, e.attempts), e.value)
	if e.dead == nil {
		return b
	}
	return wire.AppendString(wire.AppendInt(wire.AppendString(b, e.dead.Channel), e.dead.Attempts), e.dead.Reason)
}

func (t *Table) decodeElement(d *wire.Decoder) element {
	e := element{attempts: d.Int()}
	if e.attempts == idFollows {
		if e.id, e.attempts = d.Uint(math.MaxUint64), d.Int(); e.id == 0 {
			d.Fail("an element without the ID that it announces")
		}
	}
	if e.attempts == originFollows {
		if e.owner, e.since, e.attempts = quota.DecodeClient(d), d.Int(), d.Int(); !e.hasOrigin() {
			d.Fail("an element without the fields that it announces")
		}
	}
	e.value = d.String()
	if d.More() {
		e.dead = t.letters.share(core.DeadLetter{Channel: d.Text(), Attempts: d.Int(), Reason: d.String()})
	}
	return e
}

// Append appends the encoding of the key to b.
func (a withheldKey) Append(b []byte) []byte {
	return wire.AppendUint(wire.AppendInt(wire.AppendUint(b, a.channel), a.until), a.sendNumber)
}

// Append appends the encoding of the element to b.
func (w withheldElement) Append(b []byte) []byte {
	return w.element.Append(wire.AppendInt(b, w.encode()))
}

// indexFollows begins the encoding of a deliveryKey whose index is not 0. No channel has this number.
const indexFollows uint64 = 0

// Append appends the encoding of the key to b.
func (a deliveryKey) Append(b []byte) []byte {
	if a.index != 0 {
		b = wire.AppendUint(wire.AppendUint(b, indexFollows), uint64(a.index))
	}
	return a.id.Append(wire.AppendUint(b, a.channel))
}

func decodeDeliveryKey(d *wire.Decoder) deliveryKey {
	key := deliveryKey{channel: d.Uint(math.MaxUint64)}
	if key.channel == indexFollows {
		if key.index, key.channel = int64(d.Uint(core.MaxBatch-1)), d.Uint(math.MaxUint64); key.index == 0 {
			d.Fail("a delivery without the index that it announces")
		}
	}
	key.id = core.DecodeID(d)
	return key
}

// Append appends the encoding of the delivery to b.
func (d delivery) Append(b []byte) []byte {
	n := d.encode()
	if d.removed {
		n += flagRemoved
	}
	if d.prefetched {
		n += flagPrefetched
	}
	return d.element.Append(wire.AppendUint(wire.AppendInt(b, n), d.sendNumber))
}
