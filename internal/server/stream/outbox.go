package stream

import (
	"sync"
	"sync/atomic"

	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/server/protocol"
)

// maxOutboxBytes limits the outcomes that wait for a slow client, by estimate. The handler may be
// sending as much again. The limit is above what a session can get at once after an Attach: an
// outcome for each seq that it wants and, if it was revoked, one for each call that holds. Slots count only
// towards maxBacklogBytes, because the holds of one session can have hundreds of thousands of ranges.
const maxOutboxBytes = (machine.MaxWanted+session.MaxOpenCalls)*protocol.OutcomeBytes + 1<<20

// maxBacklogBytes limits all outboxes of a node together. Beyond it, streams that use more than an
// equal share are cut. Otherwise many clients that do not read could fill the memory, each within
// its own limit.
const maxBacklogBytes = 256 << 20

// A backlog is the size of all outboxes of a node.
type backlog struct{ held atomic.Int64 }

// over reports whether an outbox of this size must be given up, if the node has so many streams.
func (b *backlog) over(bytes, streams int) bool {
	return b.held.Load() > maxBacklogBytes && bytes > maxBacklogBytes/max(1, streams)
}

// An outbox has what a stream still has to send, in log order. Apply adds to it and never blocks;
// the handler of the stream empties it.
type outbox struct {
	// ready has a token if there may be something to send.
	ready chan struct{}
	// wakePart wakes the goroutine that writes for all sessions of a connection, or is nil.
	wakePart func()
	// over is closed when the stream is cut.
	over chan struct{}
	all  *backlog // of all streams of the node

	mu       sync.Mutex
	attached *machine.Event // is sent first
	queue    []protocol.Outcome
	bytes    int          // of queue and attached
	slots    int          // the part of bytes that slots take
	sending  int          // of what the handler is sending
	end      func() error // makes the error for the client; nil until the stream is cut
}

func newOutbox(all *backlog) *outbox {
	return &outbox{ready: make(chan struct{}, 1), over: make(chan struct{}), all: all}
}

// count updates the size of the outbox. It requires mu.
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

// attach stores the answer to the Attach, which is sent before everything else. It does not wake
// the handler.
func (o *outbox) attach(e *machine.Event) {
	o.mu.Lock()
	defer o.mu.Unlock()
	kept := *e // the machine reuses the event
	o.attached = &kept
	o.count(o.bytes+len(e.Replaced)*protocol.OutcomeBytes, o.sending)
}

// push adds outcomes and reports whether they fit. streams is how many streams the node has. It
// does not wake the handler, so that the outcomes of one entry are sent together.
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

// cut ends the stream once its outbox is sent. The handler calls why for the error, which is nil if
// the stream ended normally. Only the first cut counts.
func (o *outbox) cut(why func() error) { o.finish(why, false) }

// drop is cut for a client that does not read: it discards the outbox.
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

// contents are what an outbox had.
type contents struct {
	attached *machine.Event
	outcomes []protocol.Outcome
	end      func() error
}

// drain empties the outbox. The next outcomes may use the memory of spare.
func (o *outbox) drain(spare []protocol.Outcome) contents {
	o.mu.Lock()
	defer o.mu.Unlock()
	out := contents{attached: o.attached, outcomes: o.queue, end: o.end}
	o.attached, o.queue, o.slots = nil, spare[:0], 0
	o.count(0, o.bytes) // the handler has sent what it took before
	return out
}

// discard empties the outbox after the handler has returned.
func (o *outbox) discard() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.queue, o.attached = nil, nil
	o.count(0, 0)
}
