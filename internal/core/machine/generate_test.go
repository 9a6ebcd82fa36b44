package machine_test

import (
	"fmt"
	"slices"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/testenv/model"
)

// The clients of a history draw random commands. Most are plausible, and some must be refused.

func (h *history) drawCommand() machine.Command {
	if len(h.clients) == 0 {
		return h.drawOpen()
	}
	c := h.clients[h.intn(len(h.clients))]
	switch n := h.intn(144); {
	case n < 25:
		r := &machine.Renew{}
		for _, c := range h.callers {
			if h.intn(4) > 0 {
				r.Sessions = append(r.Sessions, c.id)
			}
		}
		for _, c := range h.clients {
			if h.intn(4) > 0 {
				r.Sessions = append(r.Sessions, c.id)
			}
		}
		return r
	case n < 30:
		return h.drawOpen()
	case n < 36:
		return h.drawAttach(c)
	case n < 38:
		return &machine.Revoke{Session: h.anySession(), Now: h.intn(2) == 0}
	case n < 40:
		return &machine.Sessions{}
	case n < 43:
		return h.drawOpenUnary()
	case n < 75:
		return h.drawCall()
	case n < 78:
		return &machine.Describe{On: h.drawObject(h.drawKind())}
	case n < 81:
		return h.drawList()
	case n < 85:
		return h.drawRead()
	default:
		return h.drawFrame(c)
	}
}

func (h *history) drawOpen() machine.Command {
	c := &fakeClient{instance: uint64(1 + h.intn(2)), epoch: 1, ttl: (500 + int64(h.intn(3000))) * ms}
	c.secret[0] = byte(h.intn(200))
	a := &machine.Attach{Secret: c.secret, Instance: c.instance, Epoch: c.epoch, TTL: c.ttl, Metadata: fmt.Sprint("host-", h.intn(9))}
	a.Client = []quota.Client{teamA, teamB, quota.Nobody}[h.index%3]
	if old := h.anyClient(); old != nil && old.id != 0 && h.intn(2) == 0 {
		a.Replaces, a.ReplacesSecret, a.Instance = old.id, old.secret, old.instance
		c.instance, c.epoch = old.instance, old.epoch+1
		a.Epoch = c.epoch
		a.Wanted = h.drawRanges(old.last)
		if h.intn(8) == 0 {
			a.ReplacesSecret[0]++
		}
	}
	h.clients = append(h.clients, c)
	if len(h.clients) > 6 {
		h.clients = h.clients[1:]
	}
	return a
}

func (h *history) anyClient() *fakeClient {
	if len(h.clients) == 0 {
		return nil
	}
	return h.clients[h.intn(len(h.clients))]
}

func (h *history) drawAttach(c *fakeClient) machine.Command {
	if c.id == 0 {
		return nil // its Attach was refused, or is part of this entry
	}
	a := &machine.Attach{
		Session: c.id, Secret: c.secret, Instance: c.instance, Epoch: c.epoch + 1,
		Wanted: h.drawRanges(c.last + 2),
	}
	switch h.intn(8) {
	case 0:
		a.Secret[0]++
	case 1:
		a.Epoch = c.epoch
	case 2:
		a.Instance++
	default:
		c.epoch++
	}
	return a
}

// drawRanges returns random ranges between 1 and last.
func (h *history) drawRanges(last core.Seq) (out []machine.Range) {
	for seq := core.Seq(1); seq <= last; seq += core.Seq(1 + h.intn(3)) {
		r := machine.Range{First: seq, Last: seq + core.Seq(h.intn(6))}
		out = append(out, r)
		seq = r.Last + 1
	}
	return out
}

func (h *history) drawFrame(c *fakeClient) machine.Command {
	f := &machine.Frame{Session: c.id, Epoch: c.epoch}
	if h.intn(20) == 0 && c.epoch > 0 {
		f.Epoch--
		h.reached["old epoch"]++
	}
	if h.intn(6) == 0 {
		f.Acked = h.drawRanges(c.last)
	}
	for range 1 + h.intn(4) {
		seq := c.last + 1
		switch h.intn(30) {
		case 0:
			seq = 1 + core.Seq(h.intn(int(c.last)+1))
		case 1:
			seq = c.last + 2
		}
		f.Ops = append(f.Ops, h.drawOp(seq, c))
		if seq == c.last+1 && f.Epoch == c.epoch {
			c.last++
		}
	}
	return f
}

func (h *history) drawOp(seq core.Seq, c *fakeClient) machine.Op {
	if h.drawsOnFocus() {
		op := h.drawFocusedOp(c.id)
		op.Seq = seq
		return op
	}
	op := machine.Op{Seq: seq}
	recent := func() core.Seq {
		return seq - min(seq, core.Seq(h.intn(8)))
	}
	kinds := 62
	if h.onlyOldKinds {
		kinds = 46
	}
	switch n := h.intn(kinds); {
	case n < 22:
		op.Type = machine.OpWait
		op.Wait = h.drawWait()
		op.Wait.Lineage = h.drawLineage(c.id)
	case n >= 46:
		op = h.drawOtherOp(c.id, seq, recent())
	case n >= 40:
		op = h.drawLeaderOp(c.id, seq, recent())
	case n < 33:
		op.Type, op.Target = machine.OpEnd, recent()
	case n < 35:
		op.Type, op.Target, op.N = machine.OpRelease, recent(), int64(h.intn(3))
	case n < 37:
		op.Type, op.On, op.N = machine.OpResize, h.drawObject(core.Semaphore), int64(1+h.intn(4))
	case n < 38:
		op.Type, op.On = machine.OpDescribe, h.drawObject(h.drawKind())
	case n < 39:
		op.Type, op.N = machine.OpRefuse, int64(h.intn(2))
	default:
		op.Type = machine.OpNoop
		if h.intn(4) == 0 {
			op.Type = machine.OpLeave
		}
	}
	return op
}

func (h *history) drawObject(kind core.Kind) core.Object {
	return core.Object{Kind: kind, Name: string(rune('a' + h.intn(3)))}
}

func (h *history) drawWait() machine.Wait {
	w := machine.Wait{Commit: core.CommitAny, Try: h.intn(6) == 0}
	arms := 1
	if h.intn(4) == 0 {
		arms = 1 + h.intn(4)
		w.Commit = core.Commit(1 + h.intn(3))
	}
	for range arms {
		if (w.Commit != core.CommitAll || h.intn(20) == 0) && h.drawsChannel() {
			w.Arms = append(w.Arms, h.drawChannelArm())
			continue
		}
		if !h.onlyOldKinds && (w.Commit != core.CommitAll && h.intn(4) == 0 || h.intn(50) == 0) {
			w.Arms = append(w.Arms, h.drawLatchArm())
			continue
		}
		a := core.Arm{On: h.drawObject(core.Lock), N: 1}
		if n := h.intn(9); n < 2 {
			a = core.Arm{On: h.drawObject(core.Election), N: 1, Value: h.drawValue()}
			if h.intn(30) == 0 {
				a.N++
			}
		} else if n < 5 {
			a = core.Arm{On: h.drawObject(core.Semaphore), N: int64(1 + h.intn(3)), Limit: 3}
			if h.intn(10) == 0 {
				a.Limit = int64(h.intn(4))
			}
		} else {
			a.Shared = h.intn(3) == 0
		}
		if h.intn(60) == 0 {
			a.On.Name = ""
		}
		if h.intn(60) == 0 {
			a.Value = h.drawValue()
		}
		if h.intn(120) == 0 {
			a.On.Kind = []core.Kind{core.Cond, core.Map}[h.intn(2)]
		}
		w.Arms = append(w.Arms, a)
	}
	if w.Commit == core.CommitAll && h.intn(10) > 0 {
		slices.SortFunc(w.Arms, func(a, b core.Arm) int { return a.On.Compare(b.On) })
		w.Arms = slices.CompactFunc(w.Arms, func(a, b core.Arm) bool { return a.On == b.On })
	}
	if h.intn(4) == 0 {
		w.Note = fmt.Sprint("note ", h.intn(9))
	}
	if h.intn(2) == 0 {
		w.Trace = fmt.Sprint("trace ", h.intn(1000))
		if h.intn(100) == 0 {
			w.Trace = strings.Repeat("t", 65)
		}
	}
	if h.intn(8) == 0 {
		w.Priority = int32(h.intn(5)) - 2
	}
	if h.intn(6) == 0 {
		w.TimeLimit = int64(h.intn(3000)) * ms
	}
	if h.intn(6) == 0 {
		w.LockDelay = int64(h.intn(5000)) * ms
		if h.intn(4) == 0 {
			w.LockDelay = int64(h.intn(90_000)) * ms
		}
	}
	h.delegateSome(&w)
	return w
}

// delegateSome asks for many locks as delegated, and for a few other objects, which is refused.
func (h *history) delegateSome(w *machine.Wait) {
	a := &w.Arms[h.intn(len(w.Arms))]
	switch {
	case h.batches && (a.On.Kind == core.Lock && !a.Shared && h.intn(5) == 0 || h.intn(100) == 0):
		a.Notify = true
	case h.intn(100) == 0:
		a.Delegated = true
	case len(w.Arms) == 1 && w.Commit != core.CommitAll && a.On.Kind == core.Lock && !a.Shared && w.LockDelay == 0:
		a.Delegated = h.intn(2) == 0
	}
}

// drawValue returns the value of a candidate.
func (h *history) drawValue() string {
	switch h.intn(40) {
	case 0:
		return ""
	case 1:
		return strings.Repeat("v", 4097)
	}
	return fmt.Sprint("host-", h.intn(9), ":80")
}

// anySession returns a random session, mostly a live one.
func (h *history) anySession() core.SessionID {
	n := h.intn(len(h.clients) + len(h.callers))
	if n < len(h.clients) {
		return h.clients[n].id
	}
	return h.callers[n-len(h.clients)].id
}

// drawLeaderOp returns a proclamation or a transfer. If the session leads and other sessions wait,
// it is mostly about them.
func (h *history) drawLeaderOp(s core.SessionID, seq, target core.Seq) machine.Op {
	op := machine.Op{Seq: seq, Type: machine.OpProclaim, Target: target, Value: h.drawValue()}
	if h.intn(3) > 0 {
		op.Type, op.Value, op.NewLeader = machine.OpTransfer, "", h.anySession()
	}
	isElection := func(a core.Arm) bool { return a.On.Kind == core.Election }
	var led []*model.Call
	for _, c := range h.model.Calls {
		if c.Session.ID == s && c.State == model.Held && slices.ContainsFunc(c.Arms, isElection) {
			led = append(led, c)
		}
	}
	if len(led) == 0 || h.intn(4) == 0 {
		return op
	}
	c := led[h.intn(len(led))]
	op.Target = c.Seq
	i := slices.IndexFunc(c.Arms, isElection)
	if q := h.model.Queue(c.Arms[i].On); len(q) > 0 && op.Type == machine.OpTransfer && h.intn(4) > 0 {
		op.NewLeader = q[h.intn(len(q))].Session.ID
	}
	return op
}

// drawList lists objects from a random one on.
func (h *history) drawList() machine.Command {
	l := &machine.List{Kind: h.drawKind() * core.Kind(h.intn(2)), Max: int64(h.intn(6))}
	if h.intn(2) == 0 {
		l.After = h.drawObject(h.drawKind())
	}
	if h.intn(4) == 0 {
		l.Prefix = string(rune('a' + h.intn(3)))
	}
	if h.intn(4) == 0 {
		l.Max = 1000
	}
	return l
}
