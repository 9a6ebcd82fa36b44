package model

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// This is the model of sessions without a stream (rules A6 and B6). Tests are too small to reach the limit on used IDs.

// maxEndedRequests is how many ended requests a session remembers.
const maxEndedRequests = 128

func (m *Model) reachedUnary(s *Session, state string) {
	if s.unary {
		m.reached[state]++
	}
}

// RequestID returns the request id of a call.
func (s *Session) RequestID(seq core.Seq) string {
	for _, r := range s.requests {
		if r.seq == seq {
			return r.id
		}
	}
	return ""
}

func (s *Session) request(id string) *request {
	for _, r := range s.requests {
		if r.id == id {
			return r
		}
	}
	return nil
}

// addRequest gives a request the next seq.
func (s *Session) addRequest(id string) core.Seq {
	s.Last++
	s.requests = append(s.requests, &request{id: id, seq: s.Last})
	return s.Last
}

// endRequestOf records how a request ended, and forgets the oldest one if there are too many.
func (m *Model) endRequestOf(s *Session, seq core.Seq, result result) {
	if !s.unary || s.HasEnded {
		return
	}
	i := slices.IndexFunc(s.requests, func(r *request) bool { return r.seq == seq })
	r := s.requests[i]
	if r.ended {
		m.record("request %q of session %v ends twice", r.id, s.ID)
	}
	r.ended, r.result = true, result
	s.ended = append(s.ended, r)
	if len(s.ended) > maxEndedRequests {
		oldest := s.ended[0]
		s.ended = s.ended[1:]
		s.requests = slices.DeleteFunc(s.requests, func(r *request) bool { return r == oldest })
		s.forgotten[oldest.id] = true
		m.rememberID(s, oldest.id)
		m.reached["request forgotten"]++
	}
}

func (m *Model) openUnary(o *machine.Open) {
	if o.TTL < 500*ms {
		m.record("opened %+v", machine.OpenResult{Refusal: machine.RefusedInvalid})
		return
	}
	if u := m.exceeded(o.Client, quota.Sessions, 1, 1); u.Limit != 0 {
		m.record("opened %+v", machine.OpenResult{Refusal: machine.RefusedLimit, Limit: u.Encode()})
		return
	}
	if m.Clock < m.opensAt {
		m.record("opened %+v", machine.OpenResult{Refusal: machine.RefusedRestored, OpensIn: m.opensAt - m.Clock})
		return
	}
	s := &Session{
		ID: m.newSessionID(), secret: o.Secret, TTL: o.TTL, RenewedAt: m.Clock, metadata: o.Metadata,
		unary: true, forgotten: map[string]bool{}, usedUntil: map[string]int64{}, client: o.Client,
	}
	m.Sessions = append(m.Sessions, s)
	m.record("opened %+v", machine.OpenResult{Session: s.ID})
}

func (m *Model) applyCall(c *machine.Call) {
	s := m.Session(c.Session)
	var refusal machine.Refusal
	switch {
	case s == nil || s.HasEnded && !s.revoked:
		refusal = machine.RefusedOver
	case s.HasEnded:
		refusal = machine.RefusedRevoked
	case !s.unary || s.secret != c.Secret:
		refusal = machine.RefusedNotYours
	case c.Request == "" && c.Op.Type != machine.OpLeave || len(c.Request) > 128:
		refusal = machine.RefusedInvalid
	}
	if refusal != 0 {
		m.record("called %+v", machine.CallResult{Refusal: refusal})
		return
	}
	switch r := s.request(c.Request); {
	case c.Op.Type == machine.OpLeave:
		m.reached["unary left"]++
		m.record("called %+v", machine.CallResult{Code: core.Done})
		m.endSession(s, machine.EndLeft)
	case c.Op.Type == machine.OpEnd && r != nil && r.code == core.Revoked:
		m.reached["end of a taken request"]++
		m.record("called %+v", machine.CallResult{Code: core.Revoked})
	case c.Op.Type == machine.OpEnd && s.usedUntil[c.Request] != 0:
		m.record("called %+v", machine.CallResult{Code: core.Done})
	case s.usedUntil[c.Request] != 0:
		m.reached["forgotten request refused"]++
		m.record("called %+v", machine.CallResult{Refusal: machine.RefusedForgottenID})
	case c.Op.Type == machine.OpEnd:
		m.record("called %+v", machine.CallResult{Code: core.Done})
		m.endRequest(s, c.Request, r, c.Op.Unused)
	case r != nil && r.effect != "" && r.effect != effectOf(c),
		r != nil && r.effect == "" && !r.ended && !m.repeats(m.Call(s, r.seq), r.wait, c.Op.Wait):
		m.record("called %+v", machine.CallResult{Refusal: machine.RefusedReusedID})
	case r != nil:
		m.record("called %+v", machine.CallResult{})
		m.retryRequest(s, r, c.Op.Wait.Arms)
	case m.Version >= 12 && s.revoked && acquires(c.Op.Wait.Arms):
		m.reached["acquisition in a revoked session"]++
		m.record("called %+v", machine.CallResult{Refusal: machine.RefusedRevoked})
	case c.Op.Type == machine.OpWait && s.revoked && !slices.ContainsFunc(m.Calls, func(o *Call) bool {
		return o.Session == s && (o.State == Parked || o.State == Held) && o.DelayedUntil == 0
	}):
		m.record("called %+v", machine.CallResult{Refusal: machine.RefusedRevoked})
	default:
		m.record("called %+v", machine.CallResult{})
		m.startRequest(s, c)
	}
}

// startRequest executes a call whose request id is unknown.
func (m *Model) startRequest(s *Session, c *machine.Call) {
	op := c.Op
	op.Target = 0
	if target := s.request(c.Target); target != nil {
		op.Target = target.seq
	}
	if s.forgotten[c.Request] {
		m.reached["forgotten request repeated"]++
	}
	if s.forgotten[c.Target] {
		m.reached["target forgotten"]++
	}
	op.Seq = s.addRequest(c.Request)
	s.request(c.Request).wait = machine.Wait{Arms: slices.Clone(op.Wait.Arms), Commit: op.Wait.Commit}
	if m.Version >= 12 && op.Type != machine.OpRefuse {
		s.request(c.Request).effect = effectOf(c)
	}
	m.execute(s, &op)
}

// repeats reports whether a retry matches the request that started a call. Unlike the machine, the model
// remembers that request.
func (m *Model) repeats(c *Call, first, retry machine.Wait) bool {
	awaitsSignal := first.Arms[0].On.Kind == core.Cond && !c.woken
	wants := func(w machine.Wait) (arms []core.Arm, all bool) {
		all = w.Commit == core.CommitAll && len(w.Arms) > 1
		for i, a := range w.Arms {
			switch {
			case c.State == Held && !all && i != c.arm:
			case a.On.Kind != core.Cond:
				arms = append(arms, core.Arm{On: a.On, Side: a.Side, Shared: a.Shared})
			case awaitsSignal:
				arms = append(arms, core.Arm{On: a.On, Value: a.Value})
			default:
				arms = append(arms, core.Arm{On: core.Object{Kind: core.Lock, Name: a.Value}})
			}
		}
		return arms, all
	}
	a, allOfA := wants(first)
	b, allOfB := wants(retry)
	return slices.Equal(a, b) && allOfA == allOfB
}

func (m *Model) retryRequest(s *Session, r *request, arms []core.Arm) {
	c := m.Call(s, r.seq)
	switch {
	case r.ended:
		m.reached["request answered again"]++
		m.reachedIf(r.endedEarly, "request overtaken by its end")
		if r.code == core.Over {
			m.reached["request after its end"]++
		}
		if r.code == core.Over && r.value == core.DataDropped {
			m.reached["retry of dropped data"]++
		}
		if r.data != "" {
			m.reached["data again"]++
		}
		m.record("%s%s", r.text(s, r.seq), timeLeftText(m.timeLeft(r, arms)))
	case c.State == Held:
		m.reached["request granted again"]++
		m.recordGrant(c, "")
	default:
		m.reached["request joined"]++
	}
}

// endRequest ends a request, or prevents that it begins.
func (m *Model) endRequest(s *Session, id string, r *request, unused bool) {
	if r == nil {
		m.reached["end before its request"]++
		m.endRequestOf(s, s.addRequest(id), result{code: core.Over})
		s.request(id).endedEarly = true
		return
	}
	switch c := m.Call(s, r.seq); {
	case c == nil:
		m.reached["end after its request's end"]++
	case c.State == Held:
		c.unused = unused
		m.letGo(c, machine.EndReleased)
	default:
		m.cancelWait(c, "a cancel")
		m.reached["unary wait cancelled"]++
		m.answer(s, r.seq, core.Over, 0)
	}
}

// effectOf describes the parts of a call that a retry must repeat.
func effectOf(c *machine.Call) string {
	op, arms := c.Op, slices.Clone(c.Op.Wait.Arms)
	for i := range arms {
		a := &arms[i]
		a.Delegated, a.Notify, a.Limit, a.Rate, a.After, a.Codec = false, false, 0, 0, 0, ""
	}
	all := len(arms) > 1 && op.Wait.Commit == core.CommitAll
	op.Wait, op.Keep, op.IdleTimeout, op.OverLimit, op.OmitReason = machine.Wait{}, 0, 0, false, false
	if op.Batch != nil {
		op.Batch = &machine.Batch{Channel: op.Batch.Channel, Elements: op.Batch.Elements}
	}
	text, err := json.Marshal(op) // follows the pointers
	return fmt.Sprintf("%q %s %v %#v %v", c.Target, text, err, arms, all)
}

// rememberID refuses a forgotten ID for one TTL from now, along with the remembered IDs that are consecutive with it.
func (m *Model) rememberID(s *Session, id string) {
	if m.Version < 12 {
		return
	}
	until := m.Clock + s.TTL
	s.usedUntil[id] = until
	stem := strings.TrimRight(id, "0123456789")
	n, _ := strconv.Atoi(id[len(stem):])
	for _, step := range []int{-1, 1} {
		for k := n + step; n > 0 && k > 0 && s.usedUntil[fmt.Sprint(stem, k)] != 0; k += step {
			s.usedUntil[fmt.Sprint(stem, k)] = until
		}
	}
}

func (m *Model) expireUsedIDs() {
	for _, s := range m.Sessions {
		maps.DeleteFunc(s.usedUntil, func(_ string, until int64) bool { return until < m.Clock })
	}
}

// markRevoked revokes a session. If it has no stream, its calls stop waiting for holds.
func (m *Model) markRevoked(s *Session) {
	s.revoked = true
	for seq := core.Seq(1); m.Version >= 12 && s.unary && seq <= s.Last; seq++ {
		if c := m.Call(s, seq); c != nil && c.State == Parked && acquires(c.Arms) {
			m.reached["wait of a revoked session"]++
			m.cancelWait(c, "a revocation")
			m.answer(s, seq, core.Over, core.SessionRevoked)
		}
	}
}

func acquires(arms []core.Arm) bool {
	return slices.ContainsFunc(arms, func(a core.Arm) bool {
		return a.Ack || a.On.Kind == core.Once && a.Side == core.SideNone ||
			slices.Contains([]core.Kind{core.Lock, core.Semaphore, core.Election, core.Cond}, a.On.Kind)
	})
}
