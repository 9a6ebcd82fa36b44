package machine_test

import (
	"fmt"
	"slices"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// This is the model of channels. Each is a list of elements in the order in which they were sent,
// and every receive searches all of it.

type modelChan struct {
	on       core.Object
	capacity int64
	codec    string
	closed   bool
	resized  bool
	policy   core.RetryPolicy
	elements []*modelElement
	owner    quota.Client
	failure  channel.Failure
	finished int64
}

type modelElement struct {
	prio     int32
	value    string
	attempts int64
	holder   *modelCall // the call that has not acknowledged it yet
	due      int64      // 0 unless it is delayed
	aside    bool
	dead     *core.DeadLetter
	owner    quota.Client
	failed   bool
	removed  bool              // by an operator, while it was held
	since    int64             // wall-clock time
	id       channel.ElementID // as the machine has listed it; zero until then
}

func isChan(k core.Kind) bool { return k == core.Channel }

func (m *model) findChannel(on core.Object) *modelChan {
	for _, ch := range m.allChannels {
		if ch.on == on {
			return ch
		}
	}
	return nil
}

// next returns the index of the element that an arm would receive, or -1.
func (ch *modelChan) next(a core.Arm) int {
	best := -1
	for i, e := range ch.elements {
		if a.Fresh && (e.failed || ch.policy.MaxAttempts == 1) {
			continue
		}
		if e.buffered() && (best < 0 || e.prio > ch.elements[best].prio) {
			best = i
		}
	}
	return best
}

func (ch *modelChan) bytes() (n int64) {
	for _, e := range ch.elements {
		n += int64(len(e.value))
	}
	return n
}

func (ch *modelChan) unacked() (n int64) {
	for _, e := range ch.elements {
		if e.holder != nil {
			n++
		}
	}
	return n
}

// admitChan checks whether a call may ask for an arm on a channel. The first arm that says a
// capacity creates the channel.
func (m *model) admitChan(commit core.Commit, a core.Arm) (core.Code, int64) {
	switch {
	case commit == core.CommitAll:
		m.reached["a channel in a LockAll refused"]++
		return core.Invalid, 0
	case a.On.Name == "":
		return core.Invalid, 256
	case a.Side != core.SideSend && a.Side != core.SideRecv, a.Shared, a.N != 1,
		a.Side == core.SideSend && a.Ack, a.Side == core.SideRecv && a.Value != "":
		m.reached["a channel's arm refused"]++
		return core.Invalid, 1
	case a.Limit < -1 || a.Limit > m.maxCapacity():
		return core.Invalid, m.maxCapacity()
	case a.After < 0:
		return core.Invalid, year
	case len(a.Value) > 65536:
		m.reached["an element too long"]++
		return core.Invalid, 65536
	}
	if code, value := m.mismatch(a); code != 0 {
		return code, value
	}
	if limit := m.lacksForChannel(a); limit != 0 {
		return core.Limit, limit
	}
	if m.findChannel(a.On) == nil && a.Limit >= 0 {
		m.createChannel(&modelChan{on: a.On, capacity: a.Limit, codec: a.Codec, owner: m.caller})
	}
	return 0, 0
}

// mismatches checks all arms of a wait again. A later arm may have created a channel that does not
// fit an earlier one.
func (m *model) mismatches(arms []core.Arm) (core.Code, int64) {
	for _, a := range arms {
		if !isChan(a.On.Kind) {
			continue
		}
		if code, value := m.mismatch(a); code != 0 {
			m.reached["refused by its own new channel"]++
			return code, value
		}
	}
	return 0, 0
}

// mismatch returns why an arm does not fit the existing channel, or 0.
func (m *model) mismatch(a core.Arm) (core.Code, int64) {
	ch := m.findChannel(a.On)
	if ch == nil {
		if (a.Ack || a.After > 0) && a.Limit == 0 {
			return core.Invalid, 1
		}
		return 0, 0
	}
	switch {
	case a.Limit == 0 && ch.capacity != 0, a.Limit > 0 && a.Limit != ch.capacity && !ch.resized:
		return core.Mismatch, ch.capacity
	case a.Codec != "" && a.Codec != ch.codec:
		m.reached["another codec"]++
		return core.Mismatch, -2
	case (a.Ack || a.After > 0) && ch.capacity == 0:
		m.reached["a delivery of a rendezvous refused"]++
		return core.Invalid, 1
	}
	return 0, 0
}

func (m *model) createChannel(ch *modelChan) {
	m.allChannels = append(m.allChannels, ch)
	for _, c := range m.queues(ch.on) {
		if c.state != parked {
			continue // the call waits on both sides
		}
		m.reached["created while calls wait"]++
		for _, a := range c.arms {
			if a.On != ch.on {
				continue
			}
			if code, value := m.mismatch(a); code != 0 {
				m.reached["refused by a new channel"]++
				m.cancelWait(c, "a new channel")
				m.answer(c.s, c.seq, code, value)
				break
			}
		}
	}
}

// queueOfSide returns the waiters on one side of a channel, in the order of service.
func (m *model) queueOfSide(on core.Object, side core.Side) (q []*modelCall) {
	for _, c := range m.calls {
		if c.state == parked && slices.ContainsFunc(c.arms, func(a core.Arm) bool { return a.On == on && a.Side == side }) {
			q = append(q, c)
		}
	}
	slices.SortFunc(q, func(a, b *modelCall) int { return beforeAt(on, a, b) })
	return q
}

func otherSide(side core.Side) core.Side {
	return core.SideSend + core.SideRecv - side
}

// partner returns the call that an arm would meet at a rendezvous.
func (m *model) partner(c *modelCall, a core.Arm) *modelCall {
	for _, o := range m.queueOfSide(a.On, otherSide(a.Side)) {
		if o != c {
			return o
		}
	}
	return nil
}

// chanReady reports whether an arm on a channel could proceed now.
func (m *model) chanReady(c *modelCall, a core.Arm) bool {
	ch := m.findChannel(a.On)
	if ch == nil {
		return false
	}
	var meets *modelCall
	switch {
	case ch.closed && (a.Side == core.SideSend || ch.drained()):
	case ch.capacity == 0:
		if meets = m.partner(c, a); meets == nil {
			return false
		}
	case a.Side == core.SideSend && ch.full():
		return false
	case a.Side == core.SideRecv && ch.next(a) < 0:
		m.reachedIf(len(ch.buffer()) > 0, fmt.Sprintf("nothing fresh, one attempt %v", ch.policy.MaxAttempts == 1))
		return false
	}
	for _, o := range m.queueOfSide(a.On, a.Side) {
		if o != c && o != meets && beforeAt(a.On, o, c) < 0 {
			return false
		}
		m.reachedIf(o != c && before(o, c) < 0 && o.wantsFresh(), "overtook a receive of fresh elements")
	}
	if meets != nil && slices.Contains(m.queueOfSide(a.On, a.Side), meets) && before(meets, c) < 0 {
		m.reached["overtook the call that it met"]++
	}
	return true
}

// commitChannelArm commits an arm on a channel. It returns false for all other arms.
func (m *model) commitChannelArm(c *modelCall, arm int) bool {
	a, waited := c.arms[arm], c.state == parked
	if !isChan(a.On.Kind) {
		return false
	}
	ch := m.findChannel(a.On)
	switch i := ch.next(a); {
	case ch.closed && (a.Side == core.SideSend || ch.drained()):
		m.reachedWait(fmt.Sprintf("closed, side %d", a.Side), waited, len(c.arms) > 1)
		c.state = closed
		m.answerResult(c.s, c.seq, modelResult{code: core.Closed, arm: arm})
	case ch.capacity == 0:
		m.rendezvous(c, arm)
	case a.Side == core.SideSend:
		m.reachedWait("sent", waited, len(c.arms) > 1)
		m.addElement(ch, c, a)
		m.finish(c, arm, "")
	case a.Ack:
		m.reachedWait("delivered", waited, len(c.arms) > 1)
		e := ch.elements[i]
		if e.attempts++; e.attempts > 1 {
			m.reached["delivered again"]++
			m.reachedIf(a.Fresh, "fresh after a failure before the upgrade")
			e.failed = m.version >= 12
		}
		m.reachedIf(i != ch.next(core.Arm{}), "skipped a failed element")
		m.countOrder(ch, i)
		e.holder = c
		m.keepArm(c, arm)
		m.grant(c, c.since)
	default:
		m.reachedWait("received", waited, len(c.arms) > 1)
		e := ch.elements[i]
		if m.countOrder(ch, i); e.attempts > 0 {
			m.reached["received a returned element"]++
		}
		ch.elements = slices.Delete(ch.elements, i, i+1)
		m.recordProgress(ch)
		m.reachedUnary(c.s, "unary received")
		m.finish(c, arm, e.value)
	}
	return true
}

// addElement appends the element that a call sends.
func (m *model) addElement(ch *modelChan, c *modelCall, a core.Arm) {
	e := &modelElement{prio: c.prio, value: a.Value, owner: c.s.client, since: m.wallTime()}
	if a.After > 0 {
		e.due, e.since = m.clock+a.After, 0
	}
	ch.elements = append(ch.elements, e)
}

func (m *model) countOrder(ch *modelChan, i int) {
	switch {
	case i > 0 && ch.elements[i].prio > ch.elements[0].prio:
		m.reached["received by priority"]++
	case ch.closed:
		m.reached["received after the close"]++
	}
}

func (m *model) finish(c *modelCall, arm int, value string) {
	c.state = closed
	m.storeResult(c.s, c.seq, modelResult{code: core.Done, arm: arm, data: value})
}

// rendezvous commits an arm together with the first arm of its partner that is on the opposite
// side.
func (m *model) rendezvous(c *modelCall, arm int) {
	a := c.arms[arm]
	p := m.partner(c, a)
	its := slices.IndexFunc(p.arms, func(b core.Arm) bool { return b.On == a.On && b.Side == otherSide(a.Side) })
	m.reachedWait("met", c.state == parked, len(c.arms) > 1)
	for state, is := range map[string]bool{
		"two selects met":                     len(c.arms) > 1 && len(p.arms) > 1,
		"met a session's own":                 c.s == p.s,
		"met another arm than 0":              its > 0,
		"unary met a stream":                  c.s.unary && !p.s.unary,
		"met a call of lower priority":        c.prio > p.prio,
		"met a select of other kinds":         slices.ContainsFunc(p.arms, func(b core.Arm) bool { return !isChan(b.On.Kind) }),
		"met a call that waits on both sides": slices.Contains(m.queueOfSide(a.On, a.Side), p),
	} {
		if is {
			m.reached[state]++
		}
	}
	m.leaveGroups(p)
	c.state, p.state = closed, closed
	sent := a.Value + p.arms[its].Value // one of the two arms receives, and has no value
	gets := func(side core.Side) string {
		if side == core.SideRecv {
			return sent
		}
		return ""
	}
	m.finish(p, its, gets(otherSide(a.Side)))
	m.finish(c, arm, gets(a.Side))
}

// elementOf returns the element that a call holds, and its channel.
func (m *model) elementOf(c *modelCall) (*modelChan, int) {
	for _, ch := range m.allChannels {
		if i := slices.IndexFunc(ch.elements, func(e *modelElement) bool { return e.holder == c }); i >= 0 {
			return ch, i
		}
	}
	return nil, 0
}

// elementText formats the element of a grant, if there is one.
func (m *model) elementText(c *modelCall) string {
	ch, i := m.elementOf(c)
	if ch == nil {
		return ""
	}
	return formatElement(ch.elements[i].attempts, ch.elements[i].value) + deadLetterText(ch.elements[i].dead)
}

func (m *model) ack(s *modelSession, op *machine.Op) {
	c := m.call(s, op.Target)
	switch {
	case c == nil || c.state != held:
		m.reached["acknowledged without a hold"]++
		m.answer(s, op.Seq, core.NotFound, 0)
		return
	case !isChan(c.arms[0].On.Kind):
		m.reached["acknowledged another kind"]++
		m.answer(s, op.Seq, core.Invalid, 0)
		return
	}
	m.reached["acknowledged"]++
	m.reachedUnary(s, "unary acknowledged")
	m.release(c, machine.EndAcked)
	m.answerAndStore(s, op.Seq, core.Done, 0)
}

func (m *model) closeChan(s *modelSession, op *machine.Op) {
	a := core.Arm{On: op.On, Limit: op.N, Codec: op.Codec}
	ch := m.findChannel(op.On)
	refused := func(code core.Code, value int64) { m.answer(s, op.Seq, code, value) }
	code, value := m.mismatch(a)
	switch {
	case op.On.Name == "":
		refused(core.Invalid, 256)
		return
	case !isChan(op.On.Kind):
		refused(core.Invalid, 1)
		return
	case op.N < -1 || op.N > m.maxCapacity():
		refused(core.Invalid, m.maxCapacity())
		return
	case code != 0:
		m.reached["close with other properties"]++
		refused(code, value)
		return
	case ch == nil && op.N < 0:
		m.reached["close of a missing channel"]++
		refused(core.NotFound, 0)
		return
	case m.rejectedBy(s, op, m.lacksForChannel(a)):
		return
	case ch == nil:
		m.reached["created by a close"]++
		m.createChannel(&modelChan{on: op.On, capacity: op.N, codec: op.Codec, closed: true, owner: m.caller})
	case ch.closed:
		m.reached["closed twice"]++
		refused(core.Closed, 0)
		return
	default:
		m.reached["closed"]++
		ch.closed = true
	}
	m.reachedUnary(s, "unary closed")
	m.addChange(&modelCall{s: s, seq: op.Seq}, core.Arm{On: op.On}, machine.Change{Type: machine.ChangeClosed})
	m.answerAndStore(s, op.Seq, core.Done, 0)
}

func (m *model) resizeChan(s *modelSession, op *machine.Op) {
	ch := m.findChannel(op.On)
	switch {
	case op.On.Name == "":
		m.answer(s, op.Seq, core.Invalid, 256)
		return
	case op.N < 1 || op.N > m.maxCapacity():
		m.answer(s, op.Seq, core.Invalid, m.maxCapacity())
		return
	case ch == nil:
		m.reached["no channel resized"]++
		m.answer(s, op.Seq, core.NotFound, 0)
		return
	case ch.capacity == 0:
		m.reached["a rendezvous resized"]++
		m.answer(s, op.Seq, core.Mismatch, 0)
		return
	}
	ch.capacity, ch.resized = op.N, true
	if int64(len(ch.elements)) > op.N {
		m.reached["a channel has more than its capacity"]++
	}
	m.addChange(&modelCall{s: s, seq: op.Seq}, core.Arm{On: op.On}, machine.Change{Type: machine.ChangeResized, N: op.N})
	m.answerAndStore(s, op.Seq, core.Done, op.N)
	before := len(m.events)
	if m.serveWaiters(); len(m.events) > before {
		m.reached["sent because of a resize"]++
	}
}
