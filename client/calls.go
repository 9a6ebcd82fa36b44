package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/clientsession"
)

// This file implements reads and writes. Calls that acquire a hold are in acquire.go.

// invoke makes a call and waits for its result. op describes the call in errors.
func (s *session) invoke(ctx context.Context, op string, class clientsession.Class, body *coordv1.Op) (*coordv1.Outcome, error) {
	e, err := s.invokeForEvent(ctx, op, class, body)
	if err != nil {
		return nil, err
	}
	return resultOf(op, e)
}

// invokeForEvent is like invoke, but returns the final event without converting a rejection into an error.
func (s *session) invokeForEvent(ctx context.Context, op string, class clientsession.Class, body *coordv1.Op) (clientsession.Event, error) {
	if ctx.Err() != nil {
		return clientsession.Event{}, contextEnded(ctx, op, nil)
	}
	c := &call{done: make(chan clientsession.Event, 1)}
	if err := s.startCall(ctx, class, body, c); err != nil {
		return clientsession.Event{}, opError(op, err)
	}
	return s.awaitEvent(ctx, op, class, c, s.refusal(ctx))
}

// invokeInSession executes a write only in the session that owns the lease l. If that session ends
// before the write takes effect, invokeInSession returns errSessionOver instead of retrying in a new
// session. It is served during Shutdown.
func (s *session) invokeInSession(ctx context.Context, op string, l *lease, body *coordv1.Op) (*coordv1.Outcome, error) {
	if s.refuses(servedUntilClose(ctx)) {
		return nil, errSessionOver
	}
	e, err := s.awaitEvent(ctx, op, clientsession.ClassChange, s.startInSession(l, body), s.closed)
	if err != nil {
		return nil, err
	}
	return resultInSession(op, e)
}

// startInSession starts a write that is valid only in the session that owns the lease l. Unlike other
// calls, it is accepted while Close waits for callbacks.
func (s *session) startInSession(l *lease, body *coordv1.Op) *call {
	c := &call{done: make(chan clientsession.Event, 1)}
	defer s.wakeSender()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lease != l || s.isEnding {
		c.complete(clientsession.Event{Status: clientsession.Lost})
		return c
	}
	c.id = s.protocol.StartInSession(body)
	s.calls[c.id] = c
	s.applyEvents()
	return c
}

// resultInSession is like resultOf, but for a call from startInSession.
func resultInSession(op string, e clientsession.Event) (*coordv1.Outcome, error) {
	if e.Status == clientsession.Lost {
		return nil, errSessionOver
	}
	return resultOf(op, e)
}

// change executes an operation on h and waits for the result. If ctx is done before the operation is
// sent, the operation is cancelled.
func (h *hold) change(ctx context.Context, op string, body *coordv1.Op) error {
	if ctx.Err() != nil {
		return contextEnded(ctx, op, nil)
	}
	s := h.session
	c, err := s.startOnHold(ctx, h, body, false)
	if err != nil {
		return opError(op, err)
	}
	closed := s.refusal(ctx)
	return h.boundByLease(ctx, op, func(ctx context.Context) error {
		e, err := s.awaitEvent(ctx, op, clientsession.ClassChange, c, closed)
		if err == nil {
			_, err = h.resultOf(op, e)
		}
		return err
	})
}

// endWith sends a final operation that releases h and reports the outcome of the holder's work.
// Acknowledging a job is one such operation. Even if ctx is done, endWith sends the operation and
// waits a limited time for the response.
func (h *hold) endWith(ctx context.Context, op string, body *coordv1.Op) (*coordv1.Outcome, error) {
	ctx, stop := h.answerContext(ctx)
	defer stop()
	c, err := h.session.startOnHold(ctx, h, body, true)
	if err != nil {
		return nil, opError(op, err)
	}
	return h.awaitHandBack(ctx, op, c)
}

// resultOf converts the final event of an operation on h into a result or an error.
func (h *hold) resultOf(op string, e clientsession.Event) (*coordv1.Outcome, error) {
	out, err := resultOf(op, e)
	if ended := h.endError(); err != nil && ended != nil {
		if !errors.Is(err, ErrUnknown) || e.Status == clientsession.Lost {
			return nil, opError(op, ended) // the change failed because h has ended
		}
		return nil, errors.Join(err, ended)
	}
	return out, err
}

// startOnHold sends an operation on h. The result arrives on c.done. Set endsHold for operations that
// release h on success.
func (s *session) startOnHold(ctx context.Context, h *hold, body *coordv1.Op, endsHold bool) (c *call, err error) {
	h.checkLease()
	c = &call{done: make(chan clientsession.Event, 1)}
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.wakeSender()
	if nack := body.GetNack(); nack != nil && !nack.GetPermanent() {
		h.requeuePrefetched()
	}
	switch {
	case h.member.reported:
		s.applyEvents()
		return nil, cmp.Or(h.endError(), ErrReleased)
	case h.request.worker && !s.isEnding && endedByClose(h.endError()) && s.calls[h.call.id] != nil:
		s.startEnding(h, body, c) // a job may finish while Close waits for it
	case h.end.Load() != nil:
		if endsHold {
			s.sendEnd(h, true) // the cluster revokes the entire session if a revoked hold is not released
		}
		return nil, h.endError()
	case !endsHold && s.refuses(ctx):
		return nil, ErrClientClosed
	case endsHold:
		s.endUse(h)
		c.endsHold = h
		h.pendingEnds.Add(1)
		s.startEnding(h, body, c)
	default:
		c.id = s.protocol.StartOnHold(h.call.id, body)
	}
	s.calls[c.id] = c
	s.applyEvents()
	return c, nil
}

// startEnding starts a call that releases h on success. The caller must hold s.mu.
func (s *session) startEnding(h *hold, body *coordv1.Op, c *call) {
	if b := h.member.batch; b != nil {
		b.endMemberWith(h, body, c)
	} else {
		c.id = s.protocol.StartEndingHold(h.call.id, body)
	}
}

// startUnawaited sends an operation on h without waiting for the result.
func (s *session) startUnawaited(h *hold, body *coordv1.Op) {
	s.mu.Lock()
	if !s.isEnding {
		s.calls[s.protocol.StartOnHold(h.call.id, body)] = &call{unawaited: &h.request.ref}
		s.applyEvents()
	}
	s.mu.Unlock()
	s.wakeSender()
}

// awaitEvent waits for a call's result. If ctx is done or the client is closing, awaitEvent abandons
// the call.
//
// If the result has already arrived, awaitEvent always returns it. This matters during Shutdown:
// releasing the last hold closes the client, but the release must still report success.
func (s *session) awaitEvent(ctx context.Context, op string, class clientsession.Class, c *call, closed <-chan struct{}) (clientsession.Event, error) {
	select {
	case e := <-c.done:
		return e, nil
	case <-ctx.Done():
	case <-closed:
	}
	if e, ok := s.pollEvent(c); ok {
		return e, nil
	}
	if ctx.Err() == nil {
		return clientsession.Event{}, opError(op, errors.Join(ErrClientClosed, s.abandonCall(class, c)))
	}
	details := s.outage()
	if err := s.abandonCall(class, c); err != nil && details != nil {
		details = fmt.Errorf("%w: %w", err, details)
	} else if err != nil {
		details = err
	}
	return clientsession.Event{}, contextEnded(ctx, op, details)
}

// awaitHandBack waits for the result of a call that releases all or part of h. If ctx is cancelled,
// awaitHandBack stops waiting, but the release continues in the background, as it does for Unlock. The
// returned error then also matches ErrUnknown.
func (h *hold) awaitHandBack(ctx context.Context, op string, c *call) (*coordv1.Outcome, error) {
	var e clientsession.Event
	answered := true
	select {
	case e = <-c.done:
	case <-ctx.Done():
		if e, answered = h.session.pollEvent(c); !answered {
			return nil, contextEnded(ctx, op, ErrUnknown)
		}
	case <-h.session.closed:
		e, answered = h.session.pollEvent(c)
	}
	if !answered {
		return nil, opError(op, fmt.Errorf("%w: %w", ErrClientClosed, ErrUnknown))
	}
	return h.resultOf(op, e)
}

// pollEvent returns c's event if it has arrived.
//
// pollEvent locks s.mu to wait for the response handler to finish. The handler can cancel a hold's
// context just before delivering the event. Without the lock, the caller could wake up on that
// cancellation and miss the event.
func (s *session) pollEvent(c *call) (e clientsession.Event, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case e = <-c.done:
		return e, true
	default:
		return e, false
	}
}

// isOpen reports whether c is still waiting for its final event.
func (s *session) isOpen(c *call) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.calls[c.id] != nil
}

// abandonCall cancels a call. It returns ErrUnknown if the call might already have modified the
// cluster's state, and nil otherwise.
func (s *session) abandonCall(class clientsession.Class, c *call) error {
	s.endCall(c)
	if class != clientsession.ClassChange {
		return nil
	}
	select {
	case e := <-c.done:
		if e.Status == clientsession.Ended || e.Status == clientsession.Refused {
			return nil
		}
	default:
	}
	return ErrUnknown
}

// resultOf converts a call's final event into a result or an error.
func resultOf(op string, e clientsession.Event) (*coordv1.Outcome, error) {
	out, _ := e.Body.(*coordv1.Outcome)
	switch e.Status {
	case clientsession.Done:
		return out, nil
	case clientsession.Refused:
		if err, local := e.Body.(error); local {
			return nil, opError(op, err)
		}
		return nil, opError(op, outcomeError(out))
	case clientsession.Ended: // only Close cancels a call while its caller is still waiting
		return nil, opError(op, ErrClientClosed)
	default:
		return nil, opError(op, ErrUnknown)
	}
}
