package stream

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"

	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/server/protocol"
)

// maxOutboxBytes limits the estimated size of the outcomes queued for a slow client. The limit does
// not include the batch currently being sent, which can itself be as large as a full outbox.
//
// The limit must be high enough for the burst of outcomes that the server sends when a client
// attaches. The burst contains one outcome for every op that the client asks about. If the session was
// revoked, it also contains one for each of the session's holds. The outcomes carry the session's held
// elements and the data of its stored results.
//
// The slot numbers in semaphore outcomes are exempt from this limit, because one session can hold
// hundreds of thousands of slot ranges. They still count against the backlog's limit.
const maxOutboxBytes = (machine.MaxWanted+session.MaxCallsForHold)*protocol.OutcomeBytes + session.MaxHeldBytes + session.MaxDataBytes + 1<<20

// MaxBacklogBytes is the default limit on the total size of a node's outboxes. If the total exceeds the
// limit, the node closes streams that use more than their fair share. With only a per-stream limit, a
// large number of stalled clients could exhaust the node's memory.
const MaxBacklogBytes = 256 << 20

// A backlog tracks the total size of a node's outboxes.
type backlog struct {
	held  atomic.Int64
	limit int64 // 0 means MaxBacklogBytes
}

// over reports whether an outbox must be dropped to free memory. This is the case if the node's
// backlog exceeds its limit and the outbox is using more than an equal share of that limit.
func (b *backlog) over(bytes, streams int) bool {
	limit := max(cmp.Or(b.limit, MaxBacklogBytes), maxOutboxBytes)
	return b.held.Load() > limit && int64(bytes) > limit/int64(max(1, streams))
}

// An outbox queues a stream's unsent messages in log order. Apply adds to it without blocking, and the
// stream's handler drains it.
type outbox struct {
	// ready is signaled when there may be something to send.
	ready chan struct{}
	// wakePart wakes the connection's shared writer. It is nil unless the stream is multiplexed.
	wakePart func()
	// over is closed when the stream is cut.
	over chan struct{}
	// large has an element for each call of awaitRoom since the last drain.
	large chan struct{}
	all   *backlog // shared by all of the node's streams

	mu       sync.Mutex
	attached *machine.Event  // sent before the queue
	renewal  machine.Renewal // also sent before the queue; 0 if there is none
	queue    []protocol.Outcome
	bytes    int          // combined size of o.queue and o.attached
	slots    int          // the part of that size that is used by slot ranges
	sending  int          // size of the batch that the handler is sending
	end      func() error // builds the error for the client; nil until the stream is cut
}

func newOutbox(all *backlog) *outbox {
	return &outbox{ready: make(chan struct{}, 1), over: make(chan struct{}), large: make(chan struct{}, 4), all: all}
}

// count updates the size of the outbox. The caller must hold mu.
func (o *outbox) count(bytes, sending int) {
	o.all.held.Add(int64(bytes + sending - o.bytes - o.sending))
	o.bytes, o.sending = bytes, sending
}

// wake wakes the handler. It does not block.
func (o *outbox) wake() {
	select {
	case o.ready <- struct{}{}:
	default:
	}
	if o.wakePart != nil {
		o.wakePart()
	}
}

// attach stores the result of the Attach command, to be sent as the stream's first message. It does
// not wake the handler.
func (o *outbox) attach(e *machine.Event) {
	o.mu.Lock()
	defer o.mu.Unlock()
	kept := *e // the state machine reuses the event
	o.attached = &kept
	o.count(o.bytes+len(e.Replaced)*protocol.OutcomeBytes, o.sending)
}

// renewed stores the result of a renewal, and wakes the handler.
func (o *outbox) renewed(r machine.Renewal) {
	o.mu.Lock()
	o.renewal = r
	o.mu.Unlock()
	o.wake()
}

// push queues outcomes and reports whether the outbox is still within its size limit, which depends on
// the number of streams on the node. It does not wake the handler, so that all outcomes from one log
// entry can be sent together.
func (o *outbox) push(events []machine.Event, streams int) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.end != nil {
		return true
	}
	bytes := o.bytes
	for i := range events {
		out := protocol.NewOutcome(&events[i])
		bytes += out.Size()
		o.slots += len(out.Slots) * protocol.SlotRangeBytes
		o.queue = append(o.queue, out)
	}
	o.count(bytes, o.sending)
	return o.bytes-o.slots <= maxOutboxBytes && !o.all.over(o.bytes+o.sending, streams)
}

// awaitRoom blocks while the outbox has several large outcomes. Call it before pushing another. It returns false if ctx
// is cancelled first.
func (o *outbox) awaitRoom(ctx context.Context) bool {
	select {
	case o.large <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

// cut closes the stream after the remaining messages have been sent. The handler then calls the given
// function and returns the resulting error. A nil error means that the stream ended normally.
// Subsequent calls to cut have no effect.
func (o *outbox) cut(why func() error) { o.finish(why, false) }

// drop is like cut, but discards the outbox. It is for clients that have stopped reading.
func (o *outbox) drop(why func() error) { o.finish(why, true) }

func (o *outbox) finish(why func() error, forget bool) {
	o.mu.Lock()
	first := o.end == nil
	if first {
		o.end = why
	}
	if forget {
		o.queue, o.attached = nil, nil
		o.count(0, o.sending)
	}
	o.mu.Unlock()
	if first {
		close(o.over)
	}
	o.wake()
}

// A contents value holds the messages that were drained from an outbox.
type contents struct {
	attached *machine.Event
	renewal  machine.Renewal
	outcomes []protocol.Outcome
	end      func() error
}

func (c *contents) hasMessage() bool { return c.renewal != 0 || len(c.outcomes) > 0 }

// drain empties the outbox and returns its contents. The outbox reuses the given slice as its next
// buffer.
func (o *outbox) drain(spare []protocol.Outcome) contents {
	o.mu.Lock()
	defer o.mu.Unlock()
	out := contents{attached: o.attached, renewal: o.renewal, outcomes: o.queue, end: o.end}
	o.attached, o.renewal, o.queue, o.slots = nil, 0, spare[:0], 0
	o.count(0, o.bytes) // the handler has sent the previous batch
	for range len(o.large) {
		<-o.large // never blocks, because only the handler receives
	}
	return out
}

// discard empties the outbox after the handler has returned.
func (o *outbox) discard() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.queue, o.attached = nil, nil
	o.count(0, 0)
}
