package machine_test

import (
	"cmp"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This is the model of waits and grants, and of ops on elections.

// queue returns the waiters of an object, in the order of service.
func (m *model) queue(on core.Object) []*modelCall {
	var q []*modelCall
	for _, c := range m.calls {
		if c.state == parked && slices.ContainsFunc(c.arms, func(a core.Arm) bool { return a.On == on }) {
			q = append(q, c)
		}
	}
	slices.SortFunc(q, func(a, b *modelCall) int { return beforeAt(on, a, b) })
	return q
}

func before(a, b *modelCall) int {
	return cmp.Or(cmp.Compare(b.prio, a.prio), cmp.Compare(a.ticket, b.ticket))
}

func (m *model) wait(s *modelSession, op *machine.Op) {
	if slices.ContainsFunc(op.Wait.Arms, isDelegated) {
		a := op.Wait.Arms[0]
		if s.unary || len(op.Wait.Arms) > 1 || op.Wait.Commit == core.CommitAll || a.On.Kind != core.Lock || a.Shared ||
			op.Wait.LockDelay > 0 || op.Wait.MinHold != 0 {
			m.reached["delegation refused"]++
			m.answer(s, op.Seq, core.Invalid, 0)
			return
		}
	}
	for _, a := range op.Wait.Arms {
		if a.Notify && (s.unary || op.Wait.Commit == core.CommitAll || a.On.Kind != core.Lock || a.Shared || a.Delegated) {
			m.reached["notification refused"]++
			m.answer(s, op.Seq, core.Invalid, 0)
			return
		}
	}
	rejection, overQuota := m.admitWait(&op.Wait)
	if rejection.code != 0 && overQuota == nil {
		m.answerResult(s, op.Seq, rejection)
		return
	}
	m.ticket++
	c := &modelCall{
		s: s, seq: op.Seq, state: closed, arms: op.Wait.Arms, commit: op.Wait.Commit,
		prio: op.Wait.Priority, ticket: m.ticket, since: m.clock, delay: op.Wait.LockDelay, note: op.Wait.Note,
		trace: op.Wait.Trace, group: op.Wait.Group, minHold: op.Wait.MinHold, overQuota: overQuota,
	}
	m.assignRounds(c)
	m.calls = append(m.calls, c)
	switch {
	case m.tryGrant(c):
		m.countImmediate(c)
	case overQuota != nil:
		m.answerResult(s, op.Seq, rejection)
	default:
		m.block(s, op, c)
	}
}

// block parks or rejects a call that cannot proceed.
func (m *model) block(s *modelSession, op *machine.Op, c *modelCall) {
	if op.Wait.Try {
		arm := slices.IndexFunc(c.arms, func(a core.Arm) bool { return !m.ready(c, a) })
		m.answerDescription(s, op.Seq, core.Busy, arm, m.description(c.arms[arm].On, 8, 0))
		m.withdraw(c, "withdrawn by a try")
		return
	}
	if op.Wait.FailFast && op.Wait.TimeLimit > 0 && m.expectedWait(c) > op.Wait.TimeLimit {
		m.reached["failed fast"]++
		m.answer(s, op.Seq, core.TimedOut, 0)
		return
	}
	c.namedHolds = m.liveHolds(op.Wait.Lineage)
	if m.rejectedBy(s, op, m.lacksToPark(c.arms, c.namedHolds)) {
		return
	}
	c.state = parked
	if m.refuseDeadlock(c) {
		return
	}
	if op.Wait.TimeLimit > 0 {
		c.deadline = m.clock + op.Wait.TimeLimit
	}
	m.withdraw(c, "withdrawn by a wait")
}

func isDelegated(a core.Arm) bool { return a.Delegated }

// withdraw ends the delegation of all holds that are in the way of a call.
func (m *model) withdraw(c *modelCall, reached string) {
	for _, a := range c.arms {
		for _, h := range m.calls {
			if h.state == held && h.arms[0].On == a.On && h.arms[0].Notify && h.delayedUntil == 0 {
				h.arms = []core.Arm{{On: a.On, N: 1}}
				m.reached["notified"]++
				m.recordGrant(h, "")
			}
			if h.state == held && h.arms[0].On == a.On && h.arms[0].Delegated {
				h.arms = []core.Arm{{On: a.On, N: 1}}
				m.reached[reached]++
				m.recordGrant(h, "")
			}
		}
	}
}

// ready reports whether an arm can be granted now: no earlier waiter wants the object, and the
// holds of other calls leave room.
func (m *model) ready(c *modelCall, a core.Arm) bool {
	if isLatch(a.On.Kind) {
		return m.latchReady(c, a)
	}
	if isChan(a.On.Kind) {
		return m.chanReady(c, a)
	}
	if a.On.Kind == core.Cond {
		return false
	}
	if isLimiter(a) {
		return m.tokensReady(c, a)
	}
	sum := int64(0)
	for _, o := range m.calls {
		for _, b := range o.arms {
			if b.On != a.On || o == c {
				continue
			}
			switch {
			case o.state == parked && beforeAt(a.On, o, c) < 0:
				return false
			case o.state == held && a.On.Kind == core.Lock && !(a.Shared && b.Shared):
				return false
			case o.state == held && a.On.Kind == core.Election:
				return false
			case o.state == held:
				sum += b.N
			}
		}
	}
	return a.On.Kind != core.Semaphore || sum+a.N <= m.limits[a.On].limit
}

// keepArm leaves a waiter only the arm that it is granted.
func (m *model) keepArm(c *modelCall, arm int) {
	if len(c.arms) > 1 && c.arms[arm].On.Kind == core.Election {
		m.reached["led with a select"]++
	}
	c.arms, c.arm = c.arms[arm:arm+1], arm
}

func (m *model) tryGrant(c *modelCall) bool {
	var ready []int
	for i, a := range c.arms {
		if !slices.Contains(c.overQuota, i) && m.ready(c, a) {
			ready = append(ready, i)
		}
	}
	arm := 0
	switch {
	case len(ready) == 0, c.commit == core.CommitAll && len(ready) < len(c.arms):
		return false
	case c.commit == core.CommitAll:
	case c.commit == core.CommitFirst || len(ready) == 1:
		arm = ready[0]
	default:
		arm = m.choice(core.ID{Session: c.s.id, Seq: c.seq})
		if !slices.Contains(ready, arm) {
			m.record("the machine granted arm %d of %v, but only %v are ready", arm, c.arms, ready)
			arm = ready[0]
		}
	}
	if c.state == parked {
		m.leaveGroups(c)
	}
	if m.takeTokens(c, arm) || m.finishLatchWait(c, arm) || m.commitChannelArm(c, arm) {
		return true
	}
	if c.commit != core.CommitAll {
		m.keepArm(c, arm)
	} else if len(c.arms) > 1 && slices.ContainsFunc(c.arms, func(a core.Arm) bool { return a.On.Kind == core.Election }) {
		m.reached["led with a LockAll"]++
	}
	m.grant(c, c.since)
	return true
}

// grant gives a call the arms that it still has.
func (m *model) grant(c *modelCall, waitedSince int64) {
	alone := func(a core.Arm) bool {
		return a.On.Kind == core.Election || a.On.Kind == core.Once || a.Ack || a.On.Kind == core.Lock && !a.Shared
	}
	waited := c.waitedFor(m.reached)
	m.countWoken(c)
	c.state, c.deadline, c.since, c.releasesSeen = held, 0, m.clock, nil
	if c.arms[0].Notify && len(m.queue(c.arms[0].On)) > 0 {
		m.reached["wanted at the grant"]++
		c.arms = []core.Arm{{On: c.arms[0].On, N: 1}}
	}
	if c.arms[0].Delegated {
		m.reached["delegated"]++
		if len(m.queue(c.arms[0].On)) > 0 {
			m.reached["granted while others wait, not delegated"]++
			c.arms = []core.Arm{{On: c.arms[0].On, N: 1}}
		}
	}
	if slices.ContainsFunc(c.arms, alone) {
		m.token++
		c.token = m.token
	}
	for _, a := range c.arms {
		m.addChange(c, a, machine.Change{Type: machine.ChangeGranted, N: a.N, Waited: m.clock - waitedSince})
		if a.On.Kind == core.Election {
			m.reached["led"]++
		}
	}
	if c.s.key != nil {
		m.grantKey(c.s)
		return
	}
	m.grantPermits(c)
	m.recordGrant(c, waited)
	if c.s.revoked {
		m.reached["recalled when granted"]++
		m.reachedUnary(c.s, "unary recalled")
		m.answer(c.s, c.seq, core.Recalled, 0)
	}
}

// waitedFor returns the trace of the hold for which a call waited: of those that ended in this
// entry, the last one. For each object only the last hold counts.
func (c *modelCall) waitedFor(seen map[string]int) string {
	checked := map[core.Object]bool{}
	for _, f := range slices.Backward(c.releasesSeen) {
		if checked[f.on] || !slices.ContainsFunc(c.arms, func(a core.Arm) bool { return a.On == f.on }) {
			continue
		}
		if f.trace != "" {
			seen["waited"]++
			return f.trace
		}
		checked[f.on] = true
		seen["waited for a hold without a trace"]++
	}
	return ""
}

// grantWaiters grants something to the first waiter that can proceed, until none can.
func (m *model) grantWaiters() {
	for {
		m.moveUp()
		var waiting []*modelCall
		for _, c := range m.calls {
			if c.state == parked {
				waiting = append(waiting, c)
			}
		}
		slices.SortFunc(waiting, before)
		if !slices.ContainsFunc(waiting, m.tryGrant) {
			return
		}
	}
}

// serveWaiters is like grantWaiters, but also moves dead letters and removes unused objects.
func (m *model) serveWaiters() {
	for {
		m.grantWaiters()
		if m.removeIdleChannels(); !m.moveDeadLetters() {
			break
		}
	}
	m.removeIdleLimiters()
	m.calls = slices.DeleteFunc(m.calls, func(c *modelCall) bool { return c.state == closed })
}

func (m *model) answerAndStore(s *modelSession, seq core.Seq, code core.Code, value int64) {
	m.storeResult(s, seq, modelResult{code: code, value: value})
}

func (m *model) storeResult(s *modelSession, seq core.Seq, r modelResult) {
	if !s.unary {
		m.calls = append(m.calls, &modelCall{s: s, seq: seq, state: kept, modelResult: r})
	}
	m.answerResult(s, seq, r)
}

// leadershipOf returns the leadership that an op is about, or refuses the op.
func (m *model) leadershipOf(s *modelSession, op *machine.Op) *modelCall {
	c := m.call(s, op.Target)
	switch {
	case c == nil || c.state != held:
		m.answer(s, op.Seq, core.NotFound, 0)
		return nil
	case len(c.arms) > 1 || c.arms[0].On.Kind != core.Election:
		if len(c.arms) > 1 {
			m.reached["a leadership in a LockAll refused"]++
		}
		m.answer(s, op.Seq, core.Invalid, 0)
		return nil
	}
	return c
}

func (m *model) proclaim(s *modelSession, op *machine.Op) {
	if len(op.Value) > 4096 {
		m.answer(s, op.Seq, core.Invalid, 4096)
		return
	}
	c := m.leadershipOf(s, op)
	if c == nil {
		return
	}
	a := c.arms[0]
	a.Value = op.Value
	c.arms = []core.Arm{a}
	m.reached["proclaimed"]++
	m.reachedUnary(s, "unary proclaimed")
	m.addChange(c, a, machine.Change{Type: machine.ChangeProclaimed, N: 1})
	m.answerAndStore(s, op.Seq, core.Done, 0)
}

// transfer gives a leadership to the first candidate of the given session that waits for nothing
// else.
func (m *model) transfer(s *modelSession, op *machine.Op) {
	c := m.leadershipOf(s, op)
	if c == nil {
		return
	}
	on := c.arms[0].On
	var candidates []*modelCall
	for _, w := range m.queue(on) {
		switch {
		case w.s.id != op.NewLeader:
		case w.commit == core.CommitAll && len(w.arms) > 1:
			m.reached["transfer past a LockAll"]++
		default:
			candidates = append(candidates, w)
		}
	}
	if len(candidates) == 0 {
		m.reached["transfer without a candidate"]++
		m.answer(s, op.Seq, core.NotFound, 0)
		return
	}
	heir := candidates[0]
	m.countTransfer(s, heir, len(candidates), m.queue(on)[0] != heir)
	m.release(c, machine.EndTransferred)
	m.leaveGroups(heir)
	since := heir.since
	if heir.commit != core.CommitAll {
		m.keepArm(heir, slices.IndexFunc(heir.arms, func(a core.Arm) bool { return a.On == on }))
	}
	m.grant(heir, since)
	m.answerAndStore(s, op.Seq, core.Done, 0)
}

// countTransfer counts which cases of a transfer were reached.
func (m *model) countTransfer(s *modelSession, heir *modelCall, candidates int, past bool) {
	m.reached["transferred"]++
	for state, is := range map[string]bool{
		"transferred to one of several candidacies": candidates > 1,
		"transferred within a session":              heir.s == s,
		"transferred to a revoked session":          heir.s.revoked,
		"transferred to a select":                   len(heir.arms) > 1,
		"transferred past others":                   past,
		"transferred from unary to stream":          s.unary && !heir.s.unary,
		"transferred from stream to unary":          !s.unary && heir.s.unary,
	} {
		if is {
			m.reached[state]++
		}
	}
}
