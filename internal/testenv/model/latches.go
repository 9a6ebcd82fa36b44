package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// This is the model of wait groups and onces. It keeps one element for each count of a wait group,
// and a list of the onces that are done.

type latches struct {
	added       []task
	cutGroups   map[core.Object]quota.Client // with the client that is charged
	numAdds     int                          // number of Adds so far
	doneOnces   []onceResult
	failedOnces map[core.Object]bool // onces that were run in vain
}

// A task is one count of a wait group. since numbers the Add by which its session began to
// have counts.
type task struct {
	on    core.Object
	s     *Session
	since int
}

type onceResult struct {
	on      core.Object
	how     int64
	data    string
	expires int64
	owner   quota.Client
}

func isLatch(k core.Kind) bool { return k == core.WaitGroup || k == core.Once }

// Count returns the counter of a wait group.
func (l *latches) Count(on core.Object) (n int64) {
	for _, a := range l.added {
		if a.on == on {
			n++
		}
	}
	return n
}

func (l *latches) isCut(on core.Object) bool {
	_, cut := l.cutGroups[on]
	return cut
}

func (l *latches) uncut(on core.Object) { delete(l.cutGroups, on) }

func (l *latches) resultOf(on core.Object) *onceResult {
	for i := range l.doneOnces {
		if l.doneOnces[i].on == on {
			return &l.doneOnces[i]
		}
	}
	return nil
}

func (m *Model) holderOf(on core.Object) *Call {
	for _, c := range m.Calls {
		if c.State == Held && slices.ContainsFunc(c.Arms, func(a core.Arm) bool { return a.On == on }) {
			return c
		}
	}
	return nil
}

func (m *Model) admitLatch(commit core.Commit, a core.Arm) (core.Code, int64) {
	plain := core.Arm{On: a.On, N: 1}
	reads := plain
	reads.Side = core.SideRecv
	switch {
	case commit == core.CommitAll:
		m.reached["a latch in a LockAll refused"]++
		return core.Invalid, 0
	case a.On.Name == "":
		return core.Invalid, 256
	case a == plain && a.On.Kind == core.Once:
		return limited(m.lacksToRun(a.On))
	case a == plain, a == reads && a.On.Kind == core.Once:
		return 0, 0
	}
	m.reached["a latch's arm refused"]++
	return core.Invalid, 1
}

// latchReady reports whether a wait for a wait group or a once could proceed now. All waiters of a
// wait group proceed together, and a call that only reads a once blocks no other.
func (m *Model) latchReady(c *Call, a core.Arm) bool {
	if a.On.Kind == core.WaitGroup {
		return m.Count(a.On) == 0
	}
	if m.resultOf(a.On) != nil {
		return true
	}
	first := !slices.ContainsFunc(m.Calls, func(o *Call) bool {
		return o != c && o.State == Parked && before(o, c) < 0 && slices.ContainsFunc(o.Arms, func(b core.Arm) bool {
			return b.On == a.On && b.Side == core.SideNone
		})
	})
	return a.Side == core.SideNone && m.holderOf(a.On) == nil && first
}

// finishLatchWait ends a wait that leaves no hold: for a wait group, or for a once that is done.
func (m *Model) finishLatchWait(c *Call, arm int) bool {
	a, waited, several := c.Arms[arm], c.State == Parked, len(c.Arms) > 1
	switch done := m.resultOf(a.On); {
	case a.On.Kind == core.WaitGroup && m.isCut(a.On):
		m.reachedWait("cut short", waited, several)
		c.State = Closed
		m.answerResult(c.Session, c.Seq, result{code: core.CutShort, arm: arm})
	case a.On.Kind == core.WaitGroup:
		m.reachedWait("at zero", waited, several)
		c.State = Closed
		m.storeResult(c.Session, c.Seq, result{code: core.Done, arm: arm})
	case a.On.Kind == core.Once && done != nil:
		m.reachedWait("read", waited, several)
		if waited && a.Side == core.SideNone {
			m.reached["read instead of running"]++
		}
		c.State = Closed
		r := result{code: core.Done, value: done.how, arm: arm, data: done.data}
		if waited && a.Side == core.SideNone && m.until(done.expires) != 0 {
			r.expiresIn = 1
			m.storeResult(c.Session, c.Seq, r)
		} else {
			m.answerResult(c.Session, c.Seq, r)
		}
		m.events[len(m.events)-1] += timeLeftText(m.until(done.expires))
	default:
		if a.On.Kind == core.Once {
			m.reachedWait("ran", waited, several)
			if m.failedOnces[a.On] {
				m.reached["ran after a failed run"]++
			}
		}
		return false
	}
	return true
}

func (m *Model) reachedWait(state string, waited, several bool) {
	m.reached[state]++
	if waited {
		m.reached[state+", waited"]++
	}
	if several {
		m.reached[state+", in a select"]++
	}
}

func (m *Model) add(s *Session, op *machine.Op) {
	const most = 1<<31 - 1
	count, n := m.Count(op.On), op.N
	switch {
	case op.On.Name == "":
		m.answer(s, op.Seq, core.Invalid, 256)
		return
	case op.On.Kind != core.WaitGroup:
		m.answer(s, op.Seq, core.Invalid, 0)
		return
	case n > most-count:
		m.answer(s, op.Seq, core.Invalid, most)
		return
	case n < -count && !m.isCut(op.On):
		m.reached["below zero"]++
		m.answer(s, op.Seq, core.Invalid, count)
		return
	case n > 0 && m.rejectedBy(s, op, m.lacksToAdd(s, op.On)):
		return
	case n < -count:
		m.reached["below zero of a cut group"]++
	}
	if n > 0 {
		m.increase(s, op.On, n)
	}
	for ; n < 0 && m.Count(op.On) > 0; n++ {
		m.settleOne(s, op.On)
	}
	if op.Unfinished && op.N < 0 {
		m.reached["unfinished tasks"]++
		if !m.isCut(op.On) {
			m.cutGroups[op.On] = s.client
		}
		m.addChange(&Call{Session: s}, core.Arm{On: op.On}, machine.Change{Type: machine.ChangeCutShort, N: -max(op.N, -most)})
	}
	m.reachedUnary(s, "unary added")
	m.answerAndStore(s, op.Seq, core.Done, m.Count(op.On))
}

func (m *Model) increase(s *Session, on core.Object, n int64) {
	if m.Count(on) == 0 && m.isCut(on) {
		m.reached["a new round of a cut group"]++
		if m.Version < 12 {
			m.uncut(on)
		}
	}
	m.numAdds++
	since := m.numAdds
	for _, a := range m.added {
		if a.on == on && a.s == s {
			since = a.since
		}
	}
	for range n {
		m.added = append(m.added, task{on, s, since})
	}
}

// settleOne removes one count that the session itself has added, or else one of the session that
// has had some for the longest time.
func (m *Model) settleOne(s *Session, on core.Object) {
	oldest := -1
	for i, a := range m.added {
		switch {
		case a.on != on:
		case a.s == s:
			m.reached["settled its own count"]++
			m.added = slices.Delete(m.added, i, i+1)
			return
		case oldest < 0 || a.since < m.added[oldest].since:
			if oldest >= 0 {
				m.reached["settled one who had added to it before"]++
			}
			oldest = i
		}
	}
	m.reached["settled a count of another session"]++
	m.added = slices.Delete(m.added, oldest, oldest+1)
}

// returnBalances does to wait groups what the end of a session does.
func (m *Model) returnBalances(s *Session) {
	var groups []string
	for _, a := range m.added {
		if a.s == s {
			groups = append(groups, a.on.Name)
		}
	}
	slices.Sort(groups)
	for _, name := range slices.Compact(groups) {
		on := core.Object{Kind: core.WaitGroup, Name: name}
		before := len(m.added)
		m.added = slices.DeleteFunc(m.added, func(a task) bool { return a.s == s && a.on == on })
		lost := int64(before - len(m.added))
		if !m.isCut(on) {
			m.cutGroups[on] = s.client
		}
		if m.Count(on) > 0 {
			m.reached["cut, and others are left"]++
		}
		m.reachedUnary(s, "unary cut")
		m.addChange(&Call{Session: s}, core.Arm{On: on}, machine.Change{Type: machine.ChangeCutShort, N: lost})
	}
}

func (m *Model) complete(s *Session, op *machine.Op) {
	c := m.Call(s, op.Target)
	switch {
	case c == nil || c.State != Held:
		m.reached["completed by a call that does not run"]++
		m.answer(s, op.Seq, core.NotFound, 0)
		return
	case c.Arms[0].On.Kind != core.Once:
		m.reached["completed another kind"]++
		m.answer(s, op.Seq, core.Invalid, 0)
		return
	case op.Keep < 0 || op.Keep > 10*year:
		m.answer(s, op.Seq, core.Invalid, 10*year)
		return
	case op.N != 1 && op.N != 2:
		m.answer(s, op.Seq, core.Invalid, 2)
		return
	case len(op.Value) > 65536:
		m.reached["a result too long"]++
		m.answer(s, op.Seq, core.Invalid, 65536)
		return
	}
	m.reachedIf(m.lacks(quota.OnceBytes, len(op.Value)) != 0, "completed over the quota") // no test exhausts the overdraft
	m.reached["completed"]++
	m.reachedUnary(s, "unary completed")
	if c.arm > 0 {
		m.reached["completed, run by a select"]++
	}
	m.doneOnces = append(m.doneOnces, onceResult{c.Arms[0].On, op.N, op.Value, m.Clock + cmp.Or(op.Keep, never), s.client})
	m.release(c, machine.EndCompleted)
	m.answerAndStore(s, op.Seq, core.Done, 0)
}

// noteFailedOnce remembers the onces whose hold ended without a result.
func (m *Model) noteFailedOnce(c *Call, why machine.Ending) {
	for _, a := range c.Arms {
		if a.On.Kind != core.Once || why == machine.EndCompleted {
			continue
		}
		if m.failedOnces == nil {
			m.failedOnces = map[core.Object]bool{}
		}
		m.failedOnces[a.On] = true
		m.reachedIf(why == machine.EndExpired, "the runner of a once lost its session")
		if why == machine.EndDelayOver {
			m.reached["a once in a lock-delay"]++
		}
	}
}

func (m *Model) deleteLatch(s *Session, op *machine.Op) {
	waiting := int64(0)
	for _, c := range m.Queue(op.On) {
		for _, a := range c.Arms {
			if a.On == op.On {
				waiting++
			}
		}
	}
	count, run := m.Count(op.On), m.holderOf(op.On) != nil
	done := func(d onceResult) bool { return d.on == op.On }
	switch {
	case waiting > 0:
		m.reached["deletion with waiters"]++
		m.answer(s, op.Seq, core.Busy, waiting)
	case count > 0:
		m.reached["deletion of a wait group that counts"]++
		m.answer(s, op.Seq, core.Busy, count)
	case run:
		m.reached["deletion of a running once"]++
		m.answer(s, op.Seq, core.Busy, 1)
	case m.isCut(op.On) || slices.ContainsFunc(m.doneOnces, done):
		m.reached[fmt.Sprintf("deleted kind %d", op.On.Kind)]++
		m.uncut(op.On)
		m.doneOnces = slices.DeleteFunc(m.doneOnces, done)
		m.addChange(&Call{Session: s, Seq: op.Seq}, core.Arm{On: op.On}, machine.Change{Type: machine.ChangeRemoved})
		m.answerAndStore(s, op.Seq, core.Done, 0)
	default:
		m.answer(s, op.Seq, core.NotFound, 0)
	}
}

// latchObjects returns all wait groups that count or were cut short, and all onces that run or are
// done.
func (m *Model) latchObjects() (all []core.Object) {
	for _, a := range m.added {
		all = append(all, a.on)
	}
	for _, d := range m.doneOnces {
		all = append(all, d.on)
	}
	for _, c := range m.Calls {
		if c.State == Held && isLatch(c.Arms[0].On.Kind) {
			all = append(all, c.Arms[0].On)
		}
	}
	return slices.AppendSeq(all, maps.Keys(m.cutGroups))
}

func (m *Model) describeLatch(d *machine.Description) {
	if !slices.Contains(m.latchObjects(), d.On) {
		return
	}
	d.Stored, d.Held = true, m.Count(d.On)
	if m.isCut(d.On) {
		d.State = core.WaitGroupCutShort
	}
	if done := m.resultOf(d.On); done != nil {
		d.State, d.Bytes = [...]core.State{1: core.OnceDone, core.OncePanicked}[done.how], int64(len(done.data))
		d.DueIn = m.until(done.expires)
	}
}
