package machine_test

import (
	"fmt"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// This is the model of sessions, with and without a stream.

func (m *model) endSession(s *modelSession, how machine.Ending) {
	for _, c := range m.sessionWaits(s) {
		m.cancelWait(c, "its session's end")
		m.reachedUnary(s, "unary ended with a parked call")
	}
	m.returnBalances(s)
	for _, c := range m.calls {
		if c.s == s && c.state == held {
			m.letGo(c, how)
		}
	}
	if s.key != nil {
		m.forgetKey(s, how)
		return
	}
	s.revoked = s.revoked || how == machine.EndRevoked
	s.hasEnded, s.forgetAt = true, max(m.clock+int64(60e9), m.lastDelay(s)+1)
	s.delayed = s.forgetAt > m.clock+int64(60e9)
	s.isForgotten = how == machine.EndLeft && m.lastDelay(s) == 0
	s.requests, s.ended = nil, nil
	m.record("ended %v revoked %v", s.id, s.revoked)
}

func (m *model) revoke(r *machine.Revoke) {
	s := m.session(r.Session)
	if s == nil || s.hasEnded {
		m.record("revoke %v not found", r.Session)
		return
	}
	m.record("revoke %v done", r.Session)
	if r.Now || s.key != nil && s.key.place {
		m.endSession(s, machine.EndRevoked)
		return
	}
	if m.markRevoked(s); s.key == nil {
		m.recallHolds(s)
	}
}

func (m *model) recallHolds(s *modelSession) {
	for seq := core.Seq(1); seq <= s.last; seq++ {
		if c := m.call(s, seq); c != nil && c.state == held {
			m.answer(s, seq, core.Recalled, 0)
		}
	}
}

func (m *model) refuseAttach(a *machine.Attach, r machine.Refusal) {
	m.record("refused %d/%d: %d", a.Instance, a.Epoch, r)
}

func listed(ranges []machine.Range, seq core.Seq) bool {
	return slices.ContainsFunc(ranges, func(r machine.Range) bool { return r.First <= seq && seq <= r.Last })
}

func (m *model) attach(a *machine.Attach) {
	if a.Session == 0 {
		m.openSession(a)
		return
	}
	s := m.session(a.Session)
	switch {
	case s == nil || s.hasEnded && !s.revoked:
		m.refuseAttach(a, machine.RefusedOver)
		return
	case s.hasEnded:
		m.refuseAttach(a, machine.RefusedRevoked)
		return
	case s.secret != a.Secret || s.instance != a.Instance || s.unary || s.key != nil:
		m.refuseAttach(a, machine.RefusedNotYours)
		return
	case a.Epoch <= s.epoch:
		m.refuseAttach(a, machine.RefusedOldEpoch)
		return
	}
	s.epoch = a.Epoch
	for _, c := range m.sessionWaits(s) {
		if !listed(a.Wanted, c.seq) {
			m.cancelWait(c, "an attach")
		}
	}
	for _, c := range m.calls {
		switch {
		case c.s != s || listed(a.Wanted, c.seq):
		case c.state == held:
			m.letGo(c, machine.EndReleased)
		default:
			c.state = closed
		}
	}
	m.record("attached %v to %d/%d last %d replaced %d gone %v []", s.id, a.Instance, a.Epoch, s.last, 0, false)
	for seq := core.Seq(1); seq <= s.last; seq++ {
		if listed(a.Wanted, seq) {
			m.answerRetry(s, seq)
		}
	}
	if s.revoked {
		m.recallHolds(s)
		return
	}
	for _, c := range m.recalledCalls(s) {
		m.reached["recalled again"]++
		m.answer(s, c.seq, core.Recalled, 0)
	}
}

func (m *model) openSession(a *machine.Attach) {
	old := m.session(a.Replaces)
	if old != nil && (old.secret != a.ReplacesSecret || old.instance != a.Instance || old.unary || old.key != nil) {
		m.refuseAttach(a, machine.RefusedNotYours)
		return
	}
	if m.exceeded(a.Client, quota.Sessions, 1, 1).Limit != 0 {
		if old == nil || old.hasEnded {
			m.refuseAttach(a, machine.RefusedLimit)
			return
		}
		m.reached["replaced a session at the quota"]++
	}
	var left []string
	var last core.Seq
	gone := a.Replaces != 0 && old == nil
	if old != nil {
		left, last = m.replaceSession(old, a.Wanted), old.last
	}
	s := &modelSession{
		id: core.SessionID(len(m.sessions) + 1), secret: a.Secret, instance: a.Instance,
		epoch: a.Epoch, ttl: a.TTL, renewedAt: m.clock, metadata: a.Metadata, client: a.Client,
	}
	m.sessions = append(m.sessions, s)
	m.record("attached %v to %d/%d last %d replaced %d gone %v %v", s.id, a.Instance, a.Epoch, 0, last, gone, left)
}

// replaceSession ends a session, and returns the outcomes of the wanted calls.
func (m *model) replaceSession(old *modelSession, wanted []machine.Range) (left []string) {
	if !old.hasEnded {
		m.endSession(old, machine.EndReplaced)
		if m.lastDelay(old) > 0 {
			m.reached["replaced with a lock-delay"]++
		}
	}
	for seq := core.Seq(1); seq <= old.last; seq++ {
		if !listed(wanted, seq) {
			continue
		}
		r := modelResult{code: core.Over}
		if c := m.call(old, seq); c != nil && c.state == kept {
			r = c.modelResult
		}
		if r.data != "" {
			m.reached["an element for the successor"]++
		}
		if r.arm > 0 {
			m.reached["a result of a wait for the successor"]++
		}
		left = append(left, fmt.Sprintf("%d:%d:%d:%d:%q", seq, r.code, r.value, r.arm, r.data))
	}
	return left
}

func (m *model) answerRetry(s *modelSession, seq core.Seq) {
	switch c := m.call(s, seq); {
	case c == nil:
		m.answer(s, seq, core.Over, 0)
	case c.state == parked:
		m.reached["joined"]++
	case c.state == held:
		m.reached["granted again"]++
		if c.arm > 0 {
			m.reached["granted again, a later arm"]++
		}
		if ch, _ := m.elementOf(c); ch != nil {
			m.reached["a delivery again"]++
		}
		m.recordGrant(c, "")
	case c.state == kept:
		m.reached["result again"]++
		if c.data != "" {
			m.reached["an element again"]++
			if c.value != 0 {
				m.reached["a map's value again"]++
			}
		}
		if c.arm > 0 {
			m.reached["a later arm's result again"]++
		}
		m.answerResult(s, seq, c.modelResult)
		m.events[len(m.events)-1] += expiryText(c.expiresIn)
	}
}

func (m *model) applyFrame(f *machine.Frame) {
	cut := func(r machine.Refusal) { m.record("cut %v epoch %d: %d", f.Session, f.Epoch, r) }
	s := m.session(f.Session)
	switch {
	case s == nil || s.hasEnded && !s.revoked:
		cut(machine.RefusedOver)
		return
	case s.hasEnded:
		cut(machine.RefusedRevoked)
		return
	case s.epoch != f.Epoch || s.unary || s.key != nil:
		cut(machine.RefusedOldEpoch)
		return
	}
	for _, c := range m.calls {
		if c.s == s && c.state == kept && listed(f.Acked, c.seq) {
			c.state = closed
		}
	}
	for i := range f.Ops {
		op := &f.Ops[i]
		switch {
		case s.hasEnded:
			cut(machine.RefusedOver)
			return
		case op.Seq > s.last+1:
			cut(machine.RefusedGap)
			return
		case op.Seq <= s.last:
			m.answerRetry(s, op.Seq)
		case m.needsTakenHold(s, op):
			m.reached["op about a taken hold"]++
			s.last = op.Seq
			m.answer(s, op.Seq, core.Over, 0)
		default:
			s.last = op.Seq
			m.execute(s, op)
			m.serveWaiters()
		}
	}
}

// maxEndedRequests is how many ended requests a session remembers.
const maxEndedRequests = 128

func (m *model) reachedUnary(s *modelSession, state string) {
	if s.unary {
		m.reached[state]++
	}
}

// requestID returns the request id of a call.
func (s *modelSession) requestID(seq core.Seq) string {
	for _, r := range s.requests {
		if r.seq == seq {
			return r.id
		}
	}
	return ""
}

func (s *modelSession) request(id string) *modelRequest {
	for _, r := range s.requests {
		if r.id == id {
			return r
		}
	}
	return nil
}

// addRequest gives a request the next seq.
func (s *modelSession) addRequest(id string) core.Seq {
	s.last++
	s.requests = append(s.requests, &modelRequest{id: id, seq: s.last})
	return s.last
}

// endRequestOf records how a request ended, and forgets the oldest one if there are too many.
func (m *model) endRequestOf(s *modelSession, seq core.Seq, result modelResult) {
	if !s.unary || s.hasEnded {
		return
	}
	i := slices.IndexFunc(s.requests, func(r *modelRequest) bool { return r.seq == seq })
	r := s.requests[i]
	if r.ended {
		m.record("request %q of session %v ends twice", r.id, s.id)
	}
	r.ended, r.modelResult = true, result
	s.ended = append(s.ended, r)
	if len(s.ended) > maxEndedRequests {
		oldest := s.ended[0]
		s.ended = s.ended[1:]
		s.requests = slices.DeleteFunc(s.requests, func(r *modelRequest) bool { return r == oldest })
		s.forgotten[oldest.id] = true
		m.rememberID(s, oldest.id)
		m.reached["request forgotten"]++
	}
}

func (m *model) openUnary(o *machine.Open) {
	if o.TTL < 500*ms {
		m.record("opened %+v", machine.OpenResult{Refusal: machine.RefusedInvalid})
		return
	}
	if u := m.exceeded(o.Client, quota.Sessions, 1, 1); u.Limit != 0 {
		m.record("opened %+v", machine.OpenResult{Refusal: machine.RefusedLimit, Limit: u.Encode()})
		return
	}
	s := &modelSession{
		id: core.SessionID(len(m.sessions) + 1), secret: o.Secret, ttl: o.TTL, renewedAt: m.clock, metadata: o.Metadata,
		unary: true, forgotten: map[string]bool{}, usedUntil: map[string]int64{}, client: o.Client,
	}
	m.sessions = append(m.sessions, s)
	m.record("opened %+v", machine.OpenResult{Session: s.id})
}

func (m *model) applyCall(c *machine.Call) {
	s := m.session(c.Session)
	var refusal machine.Refusal
	switch {
	case s == nil || s.hasEnded && !s.revoked:
		refusal = machine.RefusedOver
	case s.hasEnded:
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
		r != nil && r.effect == "" && !r.ended && !m.repeats(m.call(s, r.seq), r.wait, c.Op.Wait):
		m.record("called %+v", machine.CallResult{Refusal: machine.RefusedReusedID})
	case r != nil:
		m.record("called %+v", machine.CallResult{})
		m.retryRequest(s, r, c.Op.Wait.Arms)
	case m.version >= 12 && s.revoked && acquires(c.Op.Wait.Arms):
		m.reached["acquisition in a revoked session"]++
		m.record("called %+v", machine.CallResult{Refusal: machine.RefusedRevoked})
	case c.Op.Type == machine.OpWait && s.revoked && !slices.ContainsFunc(m.calls, func(o *modelCall) bool {
		return o.s == s && (o.state == parked || o.state == held) && o.delayedUntil == 0
	}):
		m.record("called %+v", machine.CallResult{Refusal: machine.RefusedRevoked})
	default:
		m.record("called %+v", machine.CallResult{})
		m.startRequest(s, c)
	}
}

// startRequest executes a call whose request id is unknown.
func (m *model) startRequest(s *modelSession, c *machine.Call) {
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
	if m.version >= 12 && op.Type != machine.OpRefuse {
		s.request(c.Request).effect = effectOf(c)
	}
	m.execute(s, &op)
}

// repeats reports whether a retry matches the request that started a call. Unlike the machine, the model
// remembers that request.
func (m *model) repeats(c *modelCall, first, retry machine.Wait) bool {
	awaitsSignal := first.Arms[0].On.Kind == core.Cond && !c.woken
	wants := func(w machine.Wait) (arms []core.Arm, all bool) {
		all = w.Commit == core.CommitAll && len(w.Arms) > 1
		for i, a := range w.Arms {
			switch {
			case c.state == held && !all && i != c.arm:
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

func (m *model) retryRequest(s *modelSession, r *modelRequest, arms []core.Arm) {
	c := m.call(s, r.seq)
	switch {
	case r.ended:
		m.reached["request answered again"]++
		if r.code == core.Over {
			m.reached["request after its end"]++
		}
		if r.code == core.Over && r.value == core.DataDropped {
			m.reached["retry of dropped data"]++
		}
		if r.data != "" {
			m.reached["data again"]++
		}
		m.record("%s%s", r.text(s, r.seq), expiryText(m.timeLeft(r, arms)))
	case c.state == held:
		m.reached["request granted again"]++
		m.recordGrant(c, "")
	default:
		m.reached["request joined"]++
	}
}

// endRequest ends a request, or prevents that it begins.
func (m *model) endRequest(s *modelSession, id string, r *modelRequest, unused bool) {
	if r == nil {
		m.reached["end before its request"]++
		m.endRequestOf(s, s.addRequest(id), modelResult{code: core.Over})
		return
	}
	switch c := m.call(s, r.seq); {
	case c == nil:
		m.reached["end after its request's end"]++
	case c.state == held:
		c.unused = unused
		m.letGo(c, machine.EndReleased)
	default:
		m.cancelWait(c, "a cancel")
		m.reached["unary wait cancelled"]++
		m.answer(s, r.seq, core.Over, 0)
	}
}
