package stream

import (
	"sync"
	"sync/atomic"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/protocol"
)

// An attachKey identifies an Attach.
type attachKey struct{ instance, epoch uint64 }

// A stream is what the hub knows of the stream of a session.
type stream struct {
	*outbox

	// bound is closed when the machine has answered the Attach, after session was set.
	bound chan struct{}

	// Guarded by the mutex of the hub until bound is closed.
	key     attachKey
	term    uint64 // in which it was registered; 0 before
	session core.SessionID
}

func newStream(all *backlog) *stream {
	return &stream{outbox: newOutbox(all), bound: make(chan struct{})}
}

// isBound reports whether the machine has accepted the Attach.
func (st *stream) isBound() bool {
	select {
	case <-st.bound:
		return true
	default:
		return false
	}
}

// A Hub passes the events of applied entries to the streams and callers of this node.
type Hub struct {
	mu      sync.Mutex
	closed  bool // accepts no streams and callers
	streams map[*stream]struct{}
	pending map[attachKey]*stream // waiting for the answer to their Attach
	bound   map[core.SessionID]*stream
	callers callers
	touched []*stream              // that Dispatch has to wake; kept to reuse the memory
	backlog backlog                // does not need mu
	waits   *admission.WaiterQuota // does not need mu
}

// NewHub returns a hub that reports to waits which waits have ended.
func NewHub(waits *admission.WaiterQuota) *Hub {
	return &Hub{
		streams: make(map[*stream]struct{}),
		pending: make(map[attachKey]*stream),
		bound:   make(map[core.SessionID]*stream),
		callers: make(callers),
		waits:   waits,
	}
}

// add adds a stream, or returns false if the hub is closed.
func (h *Hub) add(st *stream) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return false
	}
	h.streams[st] = struct{}{}
	return true
}

// NumStreams returns how many streams the node serves.
func (h *Hub) NumStreams() int {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(h.streams)
}

// Close cuts all streams, answers all callers with an error, and accepts no new ones.
func (h *Hub) Close(why func() error) {
	h.mu.Lock()
	h.closed = true
	h.mu.Unlock()
	h.cutAll(why)
	h.ReleaseCallers(0, why)
}

// register has the hub pass the answer to an Attach to st. It returns false if the same Attach is
// registered already, or st has ended.
func (h *Hub) register(st *stream, key attachKey, term uint64) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if _, here := h.streams[st]; !here {
		return false
	}
	if _, taken := h.pending[key]; taken {
		return false
	}
	st.key, st.term = key, term
	h.pending[key] = st
	return true
}

// remove removes a stream whose handler returns.
func (h *Hub) remove(st *stream) {
	h.mu.Lock()
	defer h.mu.Unlock()
	delete(h.streams, st)
	st.discard()
	if h.pending[st.key] == st {
		delete(h.pending, st.key)
	}
	if h.bound[st.session] == st {
		delete(h.bound, st.session)
	}
}

// cutAll cuts all streams.
func (h *Hub) cutAll(why func() error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for st := range h.streams {
		st.cut(why)
	}
}

// Restored cuts all streams and answers all callers with an error, because a snapshot has replaced
// the state of this node. They missed the events between the old state and the new one.
func (h *Hub) Restored() {
	h.waits.Reset()
	h.cutAll(func() error { return apierror.NoLeader("stream", "") })
	h.ReleaseCallers(0, func() error { return apierror.SafeToRetry("call", "this node fell behind") })
}

// CutOtherTerms cuts the streams that were registered in another term.
func (h *Hub) CutOtherTerms(term uint64, why func() error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for st := range h.streams {
		if st.term != 0 && st.term != term {
			st.cut(why)
		}
	}
}

// Dispatch passes events to their streams in order, and then wakes these streams once.
func (h *Hub) Dispatch(events []machine.Event) {
	if len(events) == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.streams) == 0 && len(h.callers) == 0 && h.waits.Empty() {
		return // as on every follower
	}
	for len(events) > 0 {
		run := 1
		for run < len(events) && sameOutbox(&events[0], &events[run]) {
			run++
		}
		h.deliver(events[:run])
		events = events[run:]
	}
	for _, st := range h.touched {
		st.wake()
	}
	clear(h.touched)
	h.touched = h.touched[:0]
}

// sameOutbox reports whether both events are outcomes of the same session.
func sameOutbox(a, b *machine.Event) bool {
	return a.Session == b.Session && a.Type == machine.EventOutcome && b.Type == machine.EventOutcome
}

// deliver passes on one event, or several outcomes of one session.
func (h *Hub) deliver(events []machine.Event) {
	e := &events[0]
	switch e.Type {
	case machine.EventOutcome:
		h.waits.Answered(events)
		if st := h.bound[e.Session]; st != nil {
			h.push(st, events)
		} else {
			h.answerCallers(events)
		}
	case machine.EventAttached:
		h.bind(h.takePending(e), e)
	case machine.EventRefused:
		if st := h.takePending(e); st != nil {
			st.cut(refusedAttach(*e))
		}
	case machine.EventCut:
		if e.Refusal == machine.RefusedOver || e.Refusal == machine.RefusedRevoked {
			h.waits.EndSession(e.Session) // also waits that were proposed after the end
		}
		if st := h.bound[e.Session]; st != nil && st.key.epoch == e.Epoch {
			delete(h.bound, e.Session)
			st.cut(refused(e.Session, e.Refusal))
		}
	case machine.EventEnded:
		h.waits.EndSession(e.Session)
		if st := h.bound[e.Session]; st != nil {
			delete(h.bound, e.Session)
			st.cut(refused(e.Session, e.Refusal))
		} else {
			h.endCallers(e)
		}
	}
}

// push adds outcomes to a stream. If its client reads too slowly, the stream ends.
func (h *Hub) push(st *stream, events []machine.Event) {
	if !st.push(events, len(h.streams)) {
		delete(h.bound, st.session)
		st.drop(func() error {
			return apierror.Overloaded("stream", "the client does not read its outcomes")
		})
		return
	}
	if n := len(h.touched); n == 0 || h.touched[n-1] != st {
		h.touched = append(h.touched, st)
	}
}

// takePending returns the stream that waits for the answer e to its Attach, or nil if the client is
// connected to another node or has left.
func (h *Hub) takePending(e *machine.Event) *stream {
	key := attachKey{e.Instance, e.Epoch}
	st := h.pending[key]
	delete(h.pending, key)
	return st
}

// bind gives a session to st, which is nil if the stream is not on this node. An earlier stream of
// the session has an older epoch, and is cut.
func (h *Hub) bind(st *stream, e *machine.Event) {
	if old := h.bound[e.Session]; old != nil {
		delete(h.bound, e.Session)
		old.cut(refused(e.Session, machine.RefusedOldEpoch))
	}
	if st == nil {
		return
	}
	h.bound[e.Session] = st
	st.session = e.Session
	st.attach(e)
	close(st.bound)
	h.touched = append(h.touched, st)
}

// refusedAttach returns a function that makes the error for a refused Attach.
func refusedAttach(e machine.Event) func() error {
	if e.Refusal == machine.RefusedRestored {
		return func() error { return apierror.Restored("session", e.OpensIn) }
	}
	return refused(e.Session, e.Refusal)
}

// refused returns a function that makes the error for a stream whose session ended. The stream
// calls it in its own goroutine, because thousands of sessions may end in one entry.
func refused(session core.SessionID, r machine.Refusal) func() error {
	return func() error { return apierror.SessionRefused(session, r) }
}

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
