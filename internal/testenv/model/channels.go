package model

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

// A Channel is a channel with all its elements, including those that cannot be received.
type Channel struct {
	On       core.Object
	Capacity int64
	Codec    string
	Closed   bool
	resized  bool
	Policy   core.RetryPolicy
	Elements []*Element
	owner    quota.Client
	failure  channel.Failure
	finished int64

	isolated      *Element // the running suspect that the others wait for
	isolatedUntil int64
}

// An Element is a value that was sent to a channel.
type Element struct {
	prio     int32
	Value    string
	attempts int64
	holder   *Call // the call that has not acknowledged it yet
	index    int64 // in the batch of that call
	due      int64 // 0 unless it is delayed
	aside    bool
	waited   bool // aside, for room in the dead-letter channel
	Dead     *core.DeadLetter
	owner    quota.Client
	failed   bool
	lost     bool // its last delivery was
	suspect  bool
	removed  bool              // by an operator, while it was held
	since    int64             // wall-clock time
	ID       channel.ElementID // as the machine has listed it; zero until then
}

func isChan(k core.Kind) bool { return k == core.Channel }

// FindChannel returns a channel, or nil.
func (m *Model) FindChannel(on core.Object) *Channel {
	for _, ch := range m.Channels {
		if ch.On == on {
			return ch
		}
	}
	return nil
}

// next returns the index of the element that an arm would receive, or -1.
func (ch *Channel) next(a core.Arm) int {
	best := -1
	for i, e := range ch.Elements {
		if a.Fresh && (e.failed || ch.Policy.MaxAttempts == 1) || ch.withholds(e) {
			continue
		}
		if e.buffered() && (best < 0 || e.prio > ch.Elements[best].prio) {
			best = i
		}
	}
	return best
}

func (ch *Channel) bytes() (n int64) {
	for _, e := range ch.Elements {
		n += int64(len(e.Value))
	}
	return n
}

func (ch *Channel) unacked() (n int64) {
	for _, e := range ch.Elements {
		if e.holder != nil {
			n++
		}
	}
	return n
}

// admitChan checks whether a call may ask for an arm on a channel. The first arm that says a
// capacity creates the channel.
func (m *Model) admitChan(commit core.Commit, a core.Arm) (core.Code, int64) {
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
	if m.FindChannel(a.On) == nil && a.Limit >= 0 {
		m.createChannel(&Channel{On: a.On, Capacity: a.Limit, Codec: a.Codec, owner: m.caller})
	}
	return 0, 0
}

// mismatches checks all arms of a wait again. A later arm may have created a channel that does not
// fit an earlier one.
func (m *Model) mismatches(arms []core.Arm) (core.Code, int64) {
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
func (m *Model) mismatch(a core.Arm) (core.Code, int64) {
	ch := m.FindChannel(a.On)
	if ch == nil {
		if (a.Ack || a.After > 0) && a.Limit == 0 {
			return core.Invalid, 1
		}
		return 0, 0
	}
	switch {
	case a.Limit == 0 && ch.Capacity != 0, a.Limit > 0 && a.Limit != ch.Capacity && !ch.resized:
		return core.Mismatch, ch.Capacity
	case a.Codec != "" && a.Codec != ch.Codec:
		m.reached["another codec"]++
		return core.Mismatch, -2
	case (a.Ack || a.After > 0) && ch.Capacity == 0:
		m.reached["a delivery of a rendezvous refused"]++
		return core.Invalid, 1
	}
	return 0, 0
}

func (m *Model) createChannel(ch *Channel) {
	m.Channels = append(m.Channels, ch)
	for _, c := range m.queues(ch.On) {
		if c.State != Parked {
			continue // the call waits on both sides
		}
		m.reached["created while calls wait"]++
		for _, a := range c.Arms {
			if a.On != ch.On {
				continue
			}
			if code, value := m.mismatch(a); code != 0 {
				m.reached["refused by a new channel"]++
				m.cancelWait(c, "a new channel")
				m.answer(c.Session, c.Seq, code, value)
				break
			}
		}
	}
}

// queueOfSide returns the waiters on one side of a channel, in the order of service.
func (m *Model) queueOfSide(on core.Object, side core.Side) (q []*Call) {
	for _, c := range m.Calls {
		if c.State == Parked && slices.ContainsFunc(c.Arms, func(a core.Arm) bool { return a.On == on && a.Side == side }) {
			q = append(q, c)
		}
	}
	slices.SortFunc(q, func(a, b *Call) int { return beforeAt(on, a, b) })
	return q
}

func otherSide(side core.Side) core.Side {
	return core.SideSend + core.SideRecv - side
}

// partner returns the call that an arm would meet at a rendezvous.
func (m *Model) partner(c *Call, a core.Arm) *Call {
	for _, o := range m.queueOfSide(a.On, otherSide(a.Side)) {
		if o != c {
			return o
		}
	}
	return nil
}

// chanReady reports whether an arm on a channel could proceed now.
func (m *Model) chanReady(c *Call, a core.Arm) bool {
	ch := m.FindChannel(a.On)
	if ch == nil {
		return false
	}
	var meets *Call
	switch {
	case ch.Closed && (a.Side == core.SideSend || ch.drained()):
	case ch.Capacity == 0:
		if meets = m.partner(c, a); meets == nil {
			return false
		}
	case a.Side == core.SideSend && ch.full():
		return false
	case isPrefetch(a) && len(ch.prefetchable()) == 0:
		m.reachedIf(len(ch.Buffer()) > 0, "nothing to prefetch in a buffer")
		return false
	case a.Side == core.SideRecv && ch.next(a) < 0:
		m.reachedIf(slices.ContainsFunc(ch.Elements, ch.withholds), "only suspects are left")
		m.reachedIf(len(ch.Buffer()) > 0, fmt.Sprintf("nothing fresh, one attempt %v", ch.Policy.MaxAttempts == 1))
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
func (m *Model) commitChannelArm(c *Call, arm int) bool {
	a, waited := c.Arms[arm], c.State == Parked
	if !isChan(a.On.Kind) {
		return false
	}
	ch := m.FindChannel(a.On)
	switch i := ch.next(a); {
	case ch.Closed && (a.Side == core.SideSend || ch.drained()):
		m.reachedWait(fmt.Sprintf("closed, side %d", a.Side), waited, len(c.Arms) > 1)
		c.State = Closed
		m.answerResult(c.Session, c.Seq, result{code: core.Closed, arm: arm})
	case m.holdsTooMuch(c.Session, a):
		c.State = Closed
		m.answer(c.Session, c.Seq, core.Full, 4<<20)
	case ch.Capacity == 0:
		m.rendezvous(c, arm)
	case a.Side == core.SideSend:
		m.reachedWait("sent", waited, len(c.Arms) > 1)
		m.addElement(ch, c, a)
		m.finish(c, arm, "")
	case isPrefetch(a):
		m.deliverBatch(ch, c, arm)
	case a.Ack:
		m.reachedWait("delivered", waited, len(c.Arms) > 1)
		e := ch.Elements[i]
		if e.attempts++; e.attempts > 1 {
			m.reached["delivered again"]++
			m.reachedIf(a.Fresh, "fresh after a failure before the upgrade")
			e.failed = m.Version >= 12
		}
		m.reachedIf(e.Dead != nil, "delivered a dead letter")
		m.reachedIf(i != ch.next(core.Arm{}), "skipped a failed element")
		m.countOrder(ch, i)
		if e.holder, e.index = c, 0; e.suspect {
			m.reached["delivered a suspect"]++
			ch.isolated, ch.isolatedUntil = e, m.Clock+c.Session.TTL
		}
		if m.Version >= 12 && ch.mayPrefetch(e) {
			c.backlog = len(ch.Buffer())
		}
		m.keepArm(c, arm)
		m.grant(c, c.since)
	default:
		m.reachedWait("received", waited, len(c.Arms) > 1)
		e := ch.Elements[i]
		if m.countOrder(ch, i); e.attempts > 0 {
			m.reached["received a returned element"]++
		}
		ch.Elements = slices.Delete(ch.Elements, i, i+1)
		m.recordProgress(ch)
		m.reachedUnary(c.Session, "unary received")
		m.finish(c, arm, e.Value)
	}
	return true
}

// addElement appends the element that a call sends.
func (m *Model) addElement(ch *Channel, c *Call, a core.Arm) {
	e := &Element{prio: c.prio, Value: a.Value, owner: c.Session.client, since: m.wallTime()}
	if a.After > 0 {
		e.due, e.since = m.Clock+a.After, 0
	}
	ch.Elements = append(ch.Elements, e)
}

func (m *Model) countOrder(ch *Channel, i int) {
	switch {
	case i > 0 && ch.Elements[i].prio > ch.Elements[0].prio:
		m.reached["received by priority"]++
	case ch.Closed:
		m.reached["received after the close"]++
	}
}

func (m *Model) finish(c *Call, arm int, value string) {
	c.State = Closed
	m.storeResult(c.Session, c.Seq, result{code: core.Done, arm: arm, data: value})
}

// rendezvous commits an arm together with the first arm of its partner that is on the opposite
// side.
func (m *Model) rendezvous(c *Call, arm int) {
	a := c.Arms[arm]
	p := m.partner(c, a)
	its := slices.IndexFunc(p.Arms, func(b core.Arm) bool { return b.On == a.On && b.Side == otherSide(a.Side) })
	m.reachedWait("met", c.State == Parked, len(c.Arms) > 1)
	for state, is := range map[string]bool{
		"two selects met":                     len(c.Arms) > 1 && len(p.Arms) > 1,
		"met a waiting select":                len(p.Arms) > 1,
		"met a session's own":                 c.Session == p.Session,
		"met another arm than 0":              its > 0,
		"unary met a stream":                  c.Session.unary && !p.Session.unary,
		"met a call of lower priority":        c.prio > p.prio,
		"met a select of other kinds":         slices.ContainsFunc(p.Arms, func(b core.Arm) bool { return !isChan(b.On.Kind) }),
		"met a call that waits on both sides": slices.Contains(m.queueOfSide(a.On, a.Side), p),
	} {
		if is {
			m.reached[state]++
		}
	}
	m.leaveGroups(p)
	c.State, p.State = Closed, Closed
	sent := a.Value + p.Arms[its].Value // one of the two arms receives, and has no value
	gets := func(side core.Side) string {
		if side == core.SideRecv {
			return sent
		}
		return ""
	}
	m.finish(p, its, gets(otherSide(a.Side)))
	m.finish(c, arm, gets(a.Side))
}

func (m *Model) closeChan(s *Session, op *machine.Op) {
	a := core.Arm{On: op.On, Limit: op.N, Codec: op.Codec}
	ch := m.FindChannel(op.On)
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
		m.createChannel(&Channel{On: op.On, Capacity: op.N, Codec: op.Codec, Closed: true, owner: m.caller})
	case ch.Closed:
		m.reached["closed twice"]++
		refused(core.Closed, 0)
		return
	default:
		m.reached["closed"]++
		ch.Closed = true
	}
	m.reachedUnary(s, "unary closed")
	m.addChange(&Call{Session: s, Seq: op.Seq}, core.Arm{On: op.On}, machine.Change{Type: machine.ChangeClosed})
	m.answerAndStore(s, op.Seq, core.Done, 0)
}

func (m *Model) resizeChan(s *Session, op *machine.Op) {
	ch := m.FindChannel(op.On)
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
	case ch.Capacity == 0:
		m.reached["a rendezvous resized"]++
		m.answer(s, op.Seq, core.Mismatch, 0)
		return
	}
	ch.Capacity, ch.resized = op.N, true
	if int64(len(ch.Elements)) > op.N {
		m.reached["a channel has more than its capacity"]++
	}
	m.addChange(&Call{Session: s, Seq: op.Seq}, core.Arm{On: op.On}, machine.Change{Type: machine.ChangeResized, N: op.N})
	m.answerAndStore(s, op.Seq, core.Done, op.N)
	before := len(m.events)
	if m.serveWaiters(); len(m.events) > before {
		m.reached["sent because of a resize"]++
	}
}
