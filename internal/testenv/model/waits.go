package model

import (
	"cmp"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This is the model of waits and grants, and of ops on elections.

// Queue returns the waiters of an object, in the order of service.
func (m *Model) Queue(on core.Object) []*Call {
	var q []*Call
	for _, c := range m.Calls {
		if c.State == Parked && slices.ContainsFunc(c.Arms, func(a core.Arm) bool { return a.On == on }) {
			q = append(q, c)
		}
	}
	slices.SortFunc(q, func(a, b *Call) int { return beforeAt(on, a, b) })
	return q
}

func before(a, b *Call) int {
	return cmp.Or(cmp.Compare(b.prio, a.prio), cmp.Compare(a.ticket, b.ticket))
}

func (m *Model) wait(s *Session, op *machine.Op) {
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
	rejection, overQuota := m.admitWait(s, &op.Wait)
	if rejection.code != 0 && overQuota == nil {
		m.answerResult(s, op.Seq, rejection)
		return
	}
	m.Ticket++
	c := &Call{
		Session: s, Seq: op.Seq, State: Closed, Arms: op.Wait.Arms, Commit: op.Wait.Commit,
		prio: op.Wait.Priority, ticket: m.Ticket, since: m.Clock, LockDelay: op.Wait.LockDelay, note: op.Wait.Note,
		trace: op.Wait.Trace, group: op.Wait.Group, minHold: op.Wait.MinHold, overQuota: overQuota,
	}
	m.assignRounds(c)
	m.Calls = append(m.Calls, c)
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
func (m *Model) block(s *Session, op *machine.Op, c *Call) {
	if op.Wait.Try {
		arm := slices.IndexFunc(c.Arms, func(a core.Arm) bool { return !m.ready(c, a) })
		m.answerDescription(s, op.Seq, core.Busy, arm, m.description(c.Arms[arm].On, 8, 0))
		m.withdraw(c, "withdrawn by a try")
		return
	}
	if op.Wait.FailFast && op.Wait.TimeLimit > 0 && m.expectedWait(c) > op.Wait.TimeLimit {
		m.reached["failed fast"]++
		m.answer(s, op.Seq, core.TimedOut, 0)
		return
	}
	c.namedHolds = m.liveHolds(op.Wait.Lineage)
	if m.rejectedBy(s, op, m.lacksToPark(c.Arms, c.namedHolds)) {
		return
	}
	c.State = Parked
	if m.refuseDeadlock(c) {
		return
	}
	if op.Wait.TimeLimit > 0 {
		c.deadline = m.Clock + op.Wait.TimeLimit
	}
	m.withdraw(c, "withdrawn by a wait")
}

func isDelegated(a core.Arm) bool { return a.Delegated }

// withdraw ends the delegation of all holds that are in the way of a call.
func (m *Model) withdraw(c *Call, reached string) {
	for _, a := range c.Arms {
		for _, h := range m.Calls {
			if h.State == Held && h.Arms[0].On == a.On && h.Arms[0].Notify && h.DelayedUntil == 0 {
				h.Arms = []core.Arm{{On: a.On, N: 1}}
				m.reached["notified"]++
				m.recordGrant(h, "")
			}
			if h.State == Held && h.Arms[0].On == a.On && h.Arms[0].Delegated {
				h.Arms = []core.Arm{{On: a.On, N: 1}}
				m.reached[reached]++
				m.recordGrant(h, "")
			}
		}
	}
}

// ready reports whether an arm can be granted now: no earlier waiter wants the object, and the
// holds of other calls leave room.
func (m *Model) ready(c *Call, a core.Arm) bool {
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
	for _, o := range m.Calls {
		for _, b := range o.Arms {
			if b.On != a.On || o == c {
				continue
			}
			switch {
			case o.State == Parked && beforeAt(a.On, o, c) < 0:
				return false
			case o.State == Held && a.On.Kind == core.Lock && !(a.Shared && b.Shared):
				return false
			case o.State == Held && a.On.Kind == core.Election:
				return false
			case o.State == Held:
				sum += b.N
			}
		}
	}
	return a.On.Kind != core.Semaphore || sum+a.N <= m.Semaphores[a.On].limit
}

// keepArm leaves a waiter only the arm that it is granted.
func (m *Model) keepArm(c *Call, arm int) {
	if len(c.Arms) > 1 && c.Arms[arm].On.Kind == core.Election {
		m.reached["led with a select"]++
	}
	c.Arms, c.arm = c.Arms[arm:arm+1], arm
}

func (m *Model) tryGrant(c *Call) bool {
	var ready []int
	for i, a := range c.Arms {
		if !slices.Contains(c.overQuota, i) && m.ready(c, a) {
			ready = append(ready, i)
		}
	}
	arm := 0
	switch {
	case len(ready) == 0, c.Commit == core.CommitAll && len(ready) < len(c.Arms):
		return false
	case c.Commit == core.CommitAll:
	case c.Commit == core.CommitFirst || len(ready) == 1:
		arm = ready[0]
	default:
		arm = m.answerTo(c).Arm
		if !slices.Contains(ready, arm) {
			m.record("the machine granted arm %d of %v, but only %v are ready", arm, c.Arms, ready)
			arm = ready[0]
		}
	}
	m.countGrant(c, arm)
	if c.State == Parked {
		m.leaveGroups(c)
	}
	if m.takeTokens(c, arm) || m.finishLatchWait(c, arm) || m.commitChannelArm(c, arm) {
		return true
	}
	if c.Commit != core.CommitAll {
		m.keepArm(c, arm)
	} else if len(c.Arms) > 1 && slices.ContainsFunc(c.Arms, func(a core.Arm) bool { return a.On.Kind == core.Election }) {
		m.reached["led with a LockAll"]++
	}
	m.grant(c, c.since)
	return true
}

// countGrant counts the interesting ways in which a call can proceed.
func (m *Model) countGrant(c *Call, arm int) {
	m.reachedIf(c.Commit == core.CommitAll && len(c.Arms) > 1, "LockAll granted")
	m.reachedIf(c.Commit == core.CommitFirst && arm > 0, "SelectOrdered took a later arm")
	for _, o := range m.queueOfSide(c.Arms[arm].On, c.Arms[arm].Side) {
		m.reachedIf(o.ticket < c.ticket && o.prio < c.prio, "went first by priority")
		m.reachedIf(o.ticket < c.ticket && o.prio == c.prio && isSemaphore(c.Arms[arm]), "went first by turn")
	}
}

// grant gives a call the arms that it still has.
func (m *Model) grant(c *Call, waitedSince int64) {
	alone := func(a core.Arm) bool {
		return a.On.Kind == core.Election || a.On.Kind == core.Once || a.Ack || a.On.Kind == core.Lock && !a.Shared
	}
	waited := c.waitedFor(m.reached)
	m.countWoken(c)
	c.State, c.deadline, c.since, c.releasesSeen = Held, 0, m.Clock, nil
	if c.Arms[0].Notify && len(m.Queue(c.Arms[0].On)) > 0 {
		m.reached["wanted at the grant"]++
		c.Arms = []core.Arm{{On: c.Arms[0].On, N: 1}}
	}
	if c.Arms[0].Delegated {
		m.reached["delegated"]++
		if len(m.Queue(c.Arms[0].On)) > 0 {
			m.reached["granted while others wait, not delegated"]++
			c.Arms = []core.Arm{{On: c.Arms[0].On, N: 1}}
		}
	}
	if slices.ContainsFunc(c.Arms, alone) {
		m.Token++
		c.Token = m.Token
		m.Token += core.Token(max(len(m.Indexes(c))-1, 0))
	}
	for _, a := range c.Arms {
		m.addChange(c, a, machine.Change{Type: machine.ChangeGranted, N: a.N, Waited: m.Clock - waitedSince})
		if a.On.Kind == core.Election {
			m.reached["led"]++
		}
	}
	if c.Session.Key != nil {
		m.grantKey(c.Session)
		return
	}
	m.grantPermits(c)
	m.recordGrant(c, waited)
	if c.Session.revoked {
		m.reached["recalled when granted"]++
		m.reachedUnary(c.Session, "unary recalled")
		m.answer(c.Session, c.Seq, core.Recalled, 0)
	}
}

// waitedFor returns the trace of the hold for which a call waited: of those that ended in this
// entry, the last one. For each object only the last hold counts.
func (c *Call) waitedFor(seen map[string]int) string {
	checked := map[core.Object]bool{}
	for _, f := range slices.Backward(c.releasesSeen) {
		if checked[f.on] || !slices.ContainsFunc(c.Arms, func(a core.Arm) bool { return a.On == f.on }) {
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
func (m *Model) grantWaiters() {
	for {
		m.moveUp()
		var waiting []*Call
		for _, c := range m.Calls {
			if c.State == Parked {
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
func (m *Model) serveWaiters() {
	for {
		m.grantWaiters()
		if m.removeIdleChannels(); !m.moveDeadLetters() {
			break
		}
	}
	m.removeIdleLimiters()
	m.Calls = slices.DeleteFunc(m.Calls, func(c *Call) bool { return c.State == Closed })
}

func (m *Model) answerAndStore(s *Session, seq core.Seq, code core.Code, value int64) {
	m.storeResult(s, seq, result{code: code, value: value})
}

func (m *Model) storeResult(s *Session, seq core.Seq, r result) {
	if !s.unary {
		m.Calls = append(m.Calls, &Call{Session: s, Seq: seq, State: Kept, result: r})
	}
	m.answerResult(s, seq, r)
}

// leadershipOf returns the leadership that an op is about, or refuses the op.
func (m *Model) leadershipOf(s *Session, op *machine.Op) *Call {
	c := m.Call(s, op.Target)
	switch {
	case c == nil || c.State != Held:
		m.answer(s, op.Seq, core.NotFound, 0)
		return nil
	case len(c.Arms) > 1 || c.Arms[0].On.Kind != core.Election:
		if len(c.Arms) > 1 {
			m.reached["a leadership in a LockAll refused"]++
		}
		m.answer(s, op.Seq, core.Invalid, 0)
		return nil
	}
	return c
}

func (m *Model) proclaim(s *Session, op *machine.Op) {
	if len(op.Value) > 4096 {
		m.answer(s, op.Seq, core.Invalid, 4096)
		return
	}
	c := m.leadershipOf(s, op)
	if c == nil {
		return
	}
	a := c.Arms[0]
	a.Value = op.Value
	c.Arms = []core.Arm{a}
	m.reached["proclaimed"]++
	m.reachedUnary(s, "unary proclaimed")
	m.addChange(c, a, machine.Change{Type: machine.ChangeProclaimed, N: 1})
	m.answerAndStore(s, op.Seq, core.Done, 0)
}

// transfer gives a leadership to the first candidate of the given session that waits for nothing
// else.
func (m *Model) transfer(s *Session, op *machine.Op) {
	c := m.leadershipOf(s, op)
	if c == nil {
		return
	}
	on := c.Arms[0].On
	var candidates []*Call
	for _, w := range m.Queue(on) {
		switch {
		case w.Session.ID != op.NewLeader:
		case w.Commit == core.CommitAll && len(w.Arms) > 1:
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
	m.countTransfer(s, heir, len(candidates), m.Queue(on)[0] != heir)
	m.release(c, machine.EndTransferred)
	m.leaveGroups(heir)
	since := heir.since
	if heir.Commit != core.CommitAll {
		m.keepArm(heir, slices.IndexFunc(heir.Arms, func(a core.Arm) bool { return a.On == on }))
	}
	m.grant(heir, since)
	m.answerAndStore(s, op.Seq, core.Done, 0)
}

// countTransfer counts which cases of a transfer were reached.
func (m *Model) countTransfer(s *Session, heir *Call, candidates int, past bool) {
	m.reached["transferred"]++
	for state, is := range map[string]bool{
		"transferred to one of several candidacies": candidates > 1,
		"transferred within a session":              heir.Session == s,
		"transferred to a revoked session":          heir.Session.revoked,
		"transferred to a select":                   len(heir.Arms) > 1,
		"transferred past others":                   past,
		"transferred from unary to stream":          s.unary && !heir.Session.unary,
		"transferred from stream to unary":          !s.unary && heir.Session.unary,
	} {
		if is {
			m.reached[state]++
		}
	}
}

func isElection(a core.Arm) bool { return a.On.Kind == core.Election }
