package stream

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/protocol"
)

// A Caller waits for the outcome of a call of a session without a stream. A retry of the call adds
// another Caller for it.
type Caller struct {
	session core.SessionID
	request string
	term    uint64      // in which it called
	Answers chan Answer // has room for one answer, the first
}

// An Answer is the outcome of a call, or an error if this node cannot learn the outcome.
type Answer struct {
	protocol.Outcome
	Err func() error // makes the error, in the caller's goroutine; nil if there is an outcome
}

// NewCaller returns a Caller for a call that is made in this term of the node's leadership.
func NewCaller(c *machine.Call, term uint64) *Caller {
	return &Caller{session: c.Session, request: c.Request, term: term, Answers: make(chan Answer, 1)}
}

// Deliver answers the caller. Only the first answer counts. It does not block.
func (c *Caller) Deliver(a Answer) {
	select {
	case c.Answers <- a:
	default:
	}
}

// callers are the waiting callers, by session and request id.
type callers map[core.SessionID]map[string][]*Caller

// AddCaller has the hub answer c. Add the caller before its call is proposed, so that the answer
// cannot come too early. AddCaller returns false if the hub is closed.
func (h *Hub) AddCaller(c *Caller) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return false
	}
	of := h.callers[c.session]
	if of == nil {
		of = make(map[string][]*Caller)
		h.callers[c.session] = of
	}
	of[c.request] = append(of[c.request], c)
	return true
}

// RemoveCaller removes a caller that does not wait any more.
func (h *Hub) RemoveCaller(c *Caller) {
	h.mu.Lock()
	defer h.mu.Unlock()
	of := h.callers[c.session]
	rest := slices.DeleteFunc(of[c.request], func(other *Caller) bool { return other == c })
	if len(rest) > 0 {
		of[c.request] = rest
		return
	}
	delete(of, c.request)
	if len(of) == 0 {
		delete(h.callers, c.session)
	}
}

// answerCallers passes outcomes of one session to their callers. It requires mu.
func (h *Hub) answerCallers(events []machine.Event) {
	of := h.callers[events[0].Session]
	if of == nil {
		return
	}
	for i := range events {
		e := &events[i]
		if e.Code == core.Recalled {
			continue // the call still holds; the client learns the rest from its renewals
		}
		for _, c := range of[e.Request] {
			c.Deliver(Answer{Outcome: protocol.NewOutcome(e)})
		}
	}
}

// endCallers tells the callers of a session that it has ended. It requires mu.
func (h *Hub) endCallers(e *machine.Event) {
	session, why := e.Session, e.Refusal
	// order-free: all get the same answer
	for _, waiting := range h.callers[session] {
		for _, c := range waiting {
			c.Deliver(Answer{Err: func() error { return apierror.CallRefused(session, why) }})
		}
	}
}

// ReleaseCallers answers the callers that called in another term with an error. Their calls
// continue in the cluster.
func (h *Hub) ReleaseCallers(term uint64, why func() error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, of := range h.callers {
		for _, waiting := range of {
			for _, c := range waiting {
				if c.term != term {
					c.Deliver(Answer{Err: why})
				}
			}
		}
	}
}
