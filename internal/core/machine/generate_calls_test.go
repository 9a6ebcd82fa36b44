package machine_test

import (
	"fmt"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/internal/testenv/model"
)

// A fakeCaller has a session without a stream. It remembers its calls, so that it can repeat them.
type fakeCaller struct {
	id         core.SessionID
	secret     machine.Secret
	calls      []machine.Call
	endedEarly string // an id that was ended and is to be asked for yet
}

func (h *history) drawOpenUnary() machine.Command {
	c := &fakeCaller{}
	c.secret[0] = byte(1 + h.intn(200))
	h.openingCallers = append(h.openingCallers, c)
	o := &machine.Open{Secret: c.secret, TTL: (500 + int64(h.intn(8000))) * ms, Metadata: fmt.Sprint("caller-", h.intn(9)), Client: teamA}
	if h.intn(40) == 0 {
		o.TTL = 1
	}
	return o
}

// drawCall returns a new call, a retry, or an End.
func (h *history) drawCall() machine.Command {
	if len(h.callers) == 0 {
		return h.drawOpenUnary()
	}
	c := h.callers[h.intn(len(h.callers))]
	out := &machine.Call{Session: c.id, Secret: c.secret}
	switch n := h.intn(20); {
	case n < 3 && len(c.calls) > 0:
		*out = c.recent(h, 30)
	case n == 3 && len(c.calls) > 0:
		*out = c.recent(h, 300) // the session may have forgotten it
	case n < 10 && len(c.calls) > 0:
		out.Request, out.Op.Type = c.recent(h, 12).Request, machine.OpEnd
	case n == 10 && c.endedEarly == "":
		c.endedEarly = fmt.Sprint("early ", len(c.calls))
		out.Request, out.Op.Type = c.endedEarly, machine.OpEnd
	case n == 12 && len(c.calls) > 0:
		*out = c.recent(h, 8)
		out.Request = c.recent(h, 8).Request // usually the ID of a different call
	case n == 11 && h.intn(8) == 0:
		out.Op.Type = machine.OpLeave
	default:
		*out = h.drawNewCall(c)
	}
	h.makeInvalid(out)
	return out
}

// recent returns one of the last calls.
func (c *fakeCaller) recent(h *history, among int) machine.Call {
	return c.calls[len(c.calls)-1-h.intn(min(among, len(c.calls)))]
}

func (h *history) drawNewCall(c *fakeCaller) machine.Call {
	out := machine.Call{Session: c.id, Secret: c.secret, Request: fmt.Sprint("r ", len(c.calls))}
	if c.endedEarly != "" && h.intn(2) == 0 {
		out.Request, c.endedEarly = c.endedEarly, ""
	}
	if len(c.calls) > 0 {
		out.Target = c.recent(h, 8).Request
		if h.intn(8) == 0 {
			out.Target = c.recent(h, 400).Request // the session may have forgotten it
		}
	}
	kinds := 28
	if h.onlyOldKinds {
		kinds = 22
	}
	switch n := h.intn(kinds); {
	case h.drawsOnFocus():
		out.Op = h.drawFocusedOp(c.id)
	case n < 12:
		out.Op = machine.Op{Type: machine.OpWait, Wait: h.drawWait()}
		if h.intn(10) > 0 { // else it is refused
			out.Op.Wait.Arms[0].Delegated = false
		}
		out.Op.Wait.Lineage = h.drawLineage(c.id)
	case n < 14:
		out.Op = machine.Op{Type: machine.OpRelease, N: int64(h.intn(3))}
	case n < 15:
		out.Op = machine.Op{Type: machine.OpResize, On: h.drawObject(core.Semaphore), N: int64(1 + h.intn(4))}
	case n < 16:
		out.Op = machine.Op{Type: machine.OpDescribe, On: h.drawObject(h.drawKind())}
	case n < 17:
		out.Op = machine.Op{Type: machine.OpNoop}
	default:
		if out.Op = h.drawLeaderOp(c.id, 0, 0); n >= 22 {
			out.Op = h.drawOtherOp(c.id, 0, 0)
		}
	}
	if s := h.model.Session(c.id); s != nil {
		if name := s.RequestID(out.Op.Target); name != "" {
			out.Target = name
		}
	}
	if out.Op.Target = 0; out.Op.Type == machine.OpEnd {
		out.Request = out.Target
	}
	c.calls = append(c.calls, out)
	return out
}

// makeInvalid sometimes changes a call so that it must be refused.
func (h *history) makeInvalid(c *machine.Call) {
	switch h.intn(80) {
	case 0:
		c.Secret[0]++
	case 1:
		c.Request = ""
	case 2:
		c.Request = strings.Repeat("r", 129)
	case 3:
		c.Target = "unknown"
	case 4:
		c.Session = h.anySession()
	}
}

// drawManyCalls returns more short calls of one session than the machine remembers.
func (h *history) drawManyCalls() (out []machine.Command) {
	if len(h.callers) == 0 {
		return nil
	}
	c := h.callers[h.intn(len(h.callers))]
	for range 100 + h.intn(60) {
		call := machine.Call{
			Session: c.id, Secret: c.secret, Request: fmt.Sprint("r ", len(c.calls)), Op: machine.Op{Type: machine.OpNoop},
		}
		c.calls = append(c.calls, call)
		out = append(out, &call)
	}
	return out
}

// drawLineage returns a lineage, mostly with holds of the same session.
func (h *history) drawLineage(s core.SessionID) *waitqueue.Lineage {
	if h.intn(3) == 0 {
		return nil
	}
	l := &waitqueue.Lineage{}
	if h.intn(2) == 0 {
		l.Site = fmt.Sprint("a.go:", h.intn(99))
	}
	for _, c := range h.model.Calls {
		if c.State == model.Held && (c.Session.ID == s && h.intn(8) > 0 || h.intn(20) == 0) {
			l.Holds = append(l.Holds, waitqueue.NamedHold{ID: c.ID(), Site: fmt.Sprint("b.go:", h.intn(99))})
		}
	}
	switch h.intn(60) {
	case 0:
		l.Holds = append(l.Holds, waitqueue.NamedHold{ID: core.ID{Session: s, Seq: core.Seq(h.intn(9))}})
	case 1:
		l.Site = strings.Repeat("s", 257)
	case 2:
		for n := range 65 - h.intn(2) {
			l.Holds = append(l.Holds, waitqueue.NamedHold{ID: core.ID{Session: 1 << 40, Seq: core.Seq(n + 1)}})
		}
	}
	if l.Empty() {
		return nil
	}
	return l
}
