package stream

import (
	"sync"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/admission"
	"coordd.dev/internal/server/apierror"
)

// An attachKey identifies an Attach command by the client's instance and epoch.
type attachKey struct{ instance, epoch uint64 }

// A stream is the hub's view of a session stream.
type stream struct {
	*outbox

	admission *admission.Controller
	caller    *admission.Caller

	// bound is closed once the state machine has accepted the Attach command and the session field has
	// been set.
	bound chan struct{}

	// These fields are guarded by Hub.mu until the bound channel is closed.
	key     attachKey
	term    uint64 // leadership term at registration; 0 until then
	session core.SessionID
}

func newStream(all *backlog) *stream {
	return &stream{outbox: newOutbox(all), bound: make(chan struct{})}
}

// isBound reports whether the state machine has accepted the stream's Attach command.
func (st *stream) isBound() bool {
	select {
	case <-st.bound:
		return true
	default:
		return false
	}
}

// A Hub routes events from applied log entries to this node's streams and callers.
type Hub struct {
	mu      sync.Mutex
	closed  bool // if set, the hub rejects new streams and callers
	streams map[*stream]struct{}
	pending map[attachKey]*stream // waiting for the result of their Attach
	bound   map[core.SessionID]*stream
	callers callers
	touched []*stream // streams that Dispatch must wake; reused between calls
	backlog backlog   // not guarded by mu
}

// NewHub returns an empty hub. backlogBytes limits the total size of its streams' outboxes; 0 means
// MaxBacklogBytes.
func NewHub(backlogBytes int64) *Hub {
	return &Hub{
		backlog: backlog{limit: backlogBytes},
		streams: make(map[*stream]struct{}),
		pending: make(map[attachKey]*stream),
		bound:   make(map[core.SessionID]*stream),
		callers: make(callers),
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

// Close closes all streams and returns an error to all waiting callers. A closed hub rejects new
// registrations.
func (h *Hub) Close(why func() error) {
	h.mu.Lock()
	h.closed = true
	h.mu.Unlock()
	h.cutAll(why)
	h.ReleaseCallers(0, why)
}

// register arranges for st to receive the result of an Attach command. It returns false if st has
// ended or if a stream is already registered for the same command.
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

// remove unregisters a stream when its handler returns.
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

// cutAll closes all streams with the error that the given function builds.
func (h *Hub) cutAll(why func() error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for st := range h.streams {
		st.cut(why)
	}
}

// Restored is called after a snapshot has replaced this node's state. It closes all streams and
// returns an error to all waiting callers, because they have missed the events leading up to the
// snapshot.
func (h *Hub) Restored() {
	h.cutAll(func() error { return apierror.NoLeader("stream", "") })
	h.ReleaseCallers(0, func() error { return apierror.SafeToRetry("call", "this node fell behind") })
}

// CutOtherTerms closes every stream that was registered in a term other than the given one.
func (h *Hub) CutOtherTerms(term uint64, why func() error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for st := range h.streams {
		if st.term != 0 && st.term != term {
			st.cut(why)
		}
	}
}

// Dispatch delivers events to their streams in order, then wakes the affected streams.
func (h *Hub) Dispatch(events []machine.Event) {
	if len(events) == 0 {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.streams) == 0 && len(h.callers) == 0 {
		return // the usual case on a follower
	}
	for len(events) > 0 {
		run := 1
		for run < len(events) && sameOutbox(&events[0], &events[run]) {
			run++
		}
		h.deliver(events[:run])
		events = events[run:]
	}
	h.wakeTouched()
}

// answer delivers outcomes that do not come from the log. It returns false if st has ended or has been replaced.
func (h *Hub) answer(st *stream, events []machine.Event) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.bound[st.session] != st {
		return false
	}
	h.push(st, events)
	h.wakeTouched()
	return true
}

func (h *Hub) wakeTouched() {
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

// deliver routes either a single event or several consecutive outcomes for the same session.
func (h *Hub) deliver(events []machine.Event) {
	e := &events[0]
	switch e.Type {
	case machine.EventOutcome:
		if st := h.bound[e.Session]; st != nil {
			h.push(st, events)
		} else {
			h.answerCallers(events)
		}
	case machine.EventAttached:
		h.bind(h.takePending(e), e)
	case machine.EventRefused:
		if st := h.takePending(e); st != nil {
			st.cut(st.refusedAttach(*e))
		}
	case machine.EventCut:
		if st := h.bound[e.Session]; st != nil && st.key.epoch == e.Epoch {
			delete(h.bound, e.Session)
			st.cut(refused(e.Session, e.Refusal))
		}
	case machine.EventEnded:
		if st := h.bound[e.Session]; st != nil {
			delete(h.bound, e.Session)
			st.cut(refused(e.Session, e.Refusal))
		} else {
			h.endCallers(e)
		}
	}
}

// push adds outcomes to a stream. If its client reads too slowly, push closes the stream.
func (h *Hub) push(st *stream, events []machine.Event) {
	if !st.push(events, len(h.streams)) {
		delete(h.bound, st.session)
		st.drop(func() error {
			return apierror.Overloaded("stream", "the client is not reading its outcomes")
		})
		return
	}
	if onlyLimits(events) {
		if d := st.admission.RefusalDelay(st.caller, len(events)); d > 0 {
			// Delay the rejections. If another outcome arrives first, it wakes the stream early, so
			// other outcomes are never held up.
			time.AfterFunc(d, st.wake)
			return
		}
	}
	if n := len(h.touched); n == 0 || h.touched[n-1] != st {
		h.touched = append(h.touched, st)
	}
}

// onlyLimits reports whether all of the events are for ops that were rejected for exceeding a limit.
func onlyLimits(events []machine.Event) bool {
	for i := range events {
		if events[i].Code != core.Limit {
			return false
		}
	}
	return true
}

// takePending removes and returns the stream that is waiting for the given Attach result. It returns
// nil if the client has disconnected or is connected to another node.
func (h *Hub) takePending(e *machine.Event) *stream {
	key := attachKey{e.Instance, e.Epoch}
	st := h.pending[key]
	delete(h.pending, key)
	return st
}

// bind makes st the session's current stream and closes the previous stream, which has an older epoch.
// If the new stream is on another node, st is nil.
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

// refusedAttach returns a function that builds the error for a rejected Attach command.
func (st *stream) refusedAttach(e machine.Event) func() error {
	if e.Refusal == machine.RefusedLimit {
		return func() error { return st.admission.TooManySessions(st.caller, "attach", e.Data) }
	}
	if e.Refusal == machine.RefusedRestored {
		return func() error { return apierror.Restored("session", e.OpensIn) }
	}
	return refused(e.Session, e.Refusal)
}

// refused returns a function that builds the error for a stream whose session has ended. A single log
// entry can end thousands of sessions, so the work of building each error is deferred to the stream's
// own goroutine.
func refused(session core.SessionID, r machine.Refusal) func() error {
	return func() error { return apierror.SessionRefused(session, r) }
}
