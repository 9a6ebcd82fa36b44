package stream

import (
	"slices"
	"sync"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
	"coordd.dev/internal/server/protocol"
)

// A Caller waits for the outcome of a unary call. Each retry of the call has its own Caller.
type Caller struct {
	session core.SessionID
	request string
	term    uint64      // leadership term in which the call was made
	Answers chan Answer // buffers the first Answer

	mu       sync.Mutex
	accepted bool
	early    Answer // the Answer received before Accept, if any
}

// An Answer is the outcome of a call, or an error if this node cannot learn the outcome.
type Answer struct {
	protocol.Outcome
	Err func() error // builds the error on the caller's goroutine; nil if there is an outcome
}

// NewCaller returns a Caller for a call made in the given leadership term.
func NewCaller(c *machine.Call, term uint64) *Caller {
	return &Caller{session: c.Session, request: c.Request, term: term, Answers: make(chan Answer, 1)}
}

// Deliver sends an Answer to the caller without blocking. Only the first Answer is used.
func (c *Caller) Deliver(a Answer) {
	select {
	case c.Answers <- a:
	default:
	}
}

// Accept reports that the state machine has accepted the call. Until then, outcomes are withheld,
// because they might belong to a different call with the same request ID.
func (c *Caller) Accept() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.accepted = true
	if !c.early.isZero() {
		c.Deliver(c.early)
	}
}

// offer delivers an Answer from the log. Until Accept is called, offer saves the first Answer instead of delivering
// it. If the saved Answer is a grant, a later outcome that ends the hold overwrites it. This is necessary because,
// once the hold has ended, the state machine might accept a different call with the same request id, and that call
// must not receive the old grant.
func (c *Caller) offer(a Answer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.accepted:
		c.Deliver(a)
	case c.early.isZero(), c.early.Code == core.Granted && a.Code != core.Granted:
		c.early = a
	}
}

func (a *Answer) isZero() bool { return a.Code == 0 && a.Err == nil }

// callers indexes the waiting callers by session and request id.
type callers map[core.SessionID]map[string][]*Caller

// AddCaller registers c to receive its call's outcome. Register before proposing the call, or the
// outcome may be missed. AddCaller returns false if the hub is closed.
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

// RemoveCaller unregisters a caller that is no longer waiting.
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

// answerCallers delivers one session's outcomes to their callers. h.mu must be held.
func (h *Hub) answerCallers(events []machine.Event) {
	of := h.callers[events[0].Session]
	if of == nil {
		return
	}
	for i := range events {
		e := &events[i]
		if e.Code == core.Recalled {
			continue // the hold is still valid; the client learns of the revocation when it renews
		}
		for _, c := range of[e.Request] {
			c.offer(Answer{Outcome: protocol.NewOutcome(e)})
		}
	}
}

// endCallers notifies a session's callers that the session has ended. h.mu must be held.
func (h *Hub) endCallers(e *machine.Event) {
	session, why := e.Session, e.Refusal
	// order-free: all get the same answer
	for _, waiting := range h.callers[session] {
		for _, c := range waiting {
			c.offer(Answer{Err: func() error { return apierror.CallRefused(session, why) }})
		}
	}
}

// ReleaseCallers unblocks, with an error, every caller that did not register in the given term. It
// does not cancel their calls, which remain active in the cluster.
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
