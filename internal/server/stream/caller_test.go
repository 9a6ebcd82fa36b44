package stream

import (
	"testing"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/rpc/rpcerror"
	"coordd.dev/internal/server/apierror"
)

// newTestCaller adds an accepted caller to the hub.
func newTestCaller(t *testing.T, h *Hub, session core.SessionID, request string, term uint64) *Caller {
	t.Helper()
	c := NewCaller(&machine.Call{Session: session, Request: request}, term)
	if !h.AddCaller(c) {
		t.Fatal("the hub is closed")
	}
	c.Accept()
	return c
}

// answered returns the answer for the caller, if there is one.
func (c *Caller) answered() (Answer, bool) {
	select {
	case a := <-c.Answers:
		return a, true
	default:
		return Answer{}, false
	}
}

// Only callers that wait for the same call get its outcome, and each gets one.
func TestCallersGetOutcome(t *testing.T) {
	h := NewHub(0)
	one, two := newTestCaller(t, h, 1, "a", 5), newTestCaller(t, h, 1, "a", 5)
	other, stranger := newTestCaller(t, h, 1, "b", 5), newTestCaller(t, h, 2, "a", 5)
	h.Dispatch([]machine.Event{
		{Type: machine.EventOutcome, Session: 1, Request: "a", Code: core.Recalled},
		{Type: machine.EventOutcome, Session: 1, Request: "a", Code: core.Granted, Token: 7},
		{Type: machine.EventOutcome, Session: 1, Request: "a", Code: core.Over}, // after the outcome
	})
	for _, c := range []*Caller{one, two} {
		if a, ok := c.answered(); !ok || a.Code != core.Granted || a.Token != 7 {
			t.Errorf("the caller got %+v, %t, want GRANTED with token 7", a, ok)
		}
		h.RemoveCaller(c)
	}
	for _, c := range []*Caller{other, stranger} {
		if a, ok := c.answered(); ok {
			t.Errorf("the caller of another call got %+v", a)
		}
	}
	h.Dispatch([]machine.Event{{Type: machine.EventEnded, Session: 2, Refusal: machine.RefusedRevoked}})
	if a, ok := stranger.answered(); !ok || rpcerror.ReasonOf(a.Err()) != coordv1.Reason_REASON_SESSION_OVER {
		t.Errorf("after the end of its session the caller got %+v, %t", a, ok)
	}
	if _, ok := other.answered(); ok {
		t.Error("a caller got an answer when another session ended")
	}
	h.RemoveCaller(stranger)
	h.RemoveCaller(other)
	h.RemoveCaller(other)
	if len(h.callers) != 0 {
		t.Errorf("the hub still has the callers %v", h.callers)
	}
}

func TestCallersOfOtherTermsAreReleased(t *testing.T) {
	h := NewHub(0)
	old, present := newTestCaller(t, h, 1, "a", 5), newTestCaller(t, h, 1, "a", 6)
	h.ReleaseCallers(6, func() error { return apierror.Stopping() })
	if _, ok := old.answered(); !ok {
		t.Error("the caller of an old term still waits")
	}
	if _, ok := present.answered(); ok {
		t.Error("the caller of the present term was released")
	}
	h.Close(func() error { return apierror.Stopping() })
	if _, ok := present.answered(); !ok {
		t.Error("the caller still waits after Close")
	}
	if h.AddCaller(NewCaller(&machine.Call{}, 6)) {
		t.Error("a closed hub accepts a caller")
	}
}

func TestOutcomesAreWithheldUntilAccept(t *testing.T) {
	for first, want := range map[core.Code]core.Code{core.Done: core.Done, core.Granted: core.Over} {
		h, c := NewHub(0), NewCaller(&machine.Call{Session: 1, Request: "a"}, 5)
		h.AddCaller(c)
		h.Dispatch([]machine.Event{
			{Type: machine.EventOutcome, Session: 1, Request: "a", Code: first},
			{Type: machine.EventOutcome, Session: 1, Request: "a", Code: core.Over},
			{Type: machine.EventEnded, Session: 1, Refusal: machine.RefusedOver},
		})
		if a, ok := c.answered(); ok {
			t.Errorf("before Accept, the caller got %+v", a)
		}
		c.Accept()
		if a, _ := c.answered(); a.Code != want {
			t.Errorf("after code %d, the caller got %+v, want code %d", first, a, want)
		}
	}
}
