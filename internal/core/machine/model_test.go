package machine_test

import (
	"cmp"
	"fmt"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// A model is a second implementation of the machine, as simple as possible: it stores everything in
// slices, and searches all of it for every question. It shares no code with the machine and has no
// queues.
type model struct {
	index    uint64
	clock    int64
	token    core.Token
	ticket   int
	revision uint64
	version  uint64 // of the machine
	epoch    int64  // the wall-clock time at clock 0, in Unix milliseconds; 0 if unknown
	sessions []*modelSession
	calls    []*modelCall
	changes  []machine.Change // of this entry
	limits   map[core.Object]*modelLimit
	maps     []*modelMap
	events   []string
	reached  map[string]int // interesting states, for coverage
	modelLatches
	allChannels []*modelChan
	limiters    map[core.Object]*modelLimiter
	served      map[modelLevel]int // the highest round that was served
	leftGroups  []modelGroup       // by a waiter, since the last grant
	undecided   bool               // the rules allow several results, so the machine may have another one

	modelQuotas
	idle        map[core.Object]modelIdle
	idleTimeout int64 // of the current op

	// choice is the arm that the machine took for a call that could take several.
	choice func(core.ID) int
}

type modelSession struct {
	id                   core.SessionID
	client               quota.Client
	secret               machine.Secret
	metadata             string
	instance, epoch      uint64
	ttl, renewedAt       int64
	last                 core.Seq
	revoked, hasEnded    bool
	forgetAt             int64
	delayed, isForgotten bool
	key                  *modelKey // nil unless this is a key session

	// Of a session without a stream.
	unary     bool
	requests  []*modelRequest // in the order in which they were asked for the first time
	ended     []*modelRequest // those that ended, in that order
	forgotten map[string]bool
	usedUntil map[string]int64 // the forgotten IDs that are still refused
}

// A modelRequest is the call of a request id.
type modelRequest struct {
	id     string
	seq    core.Seq
	wait   machine.Wait
	effect string // from version 12
	ended  bool
	modelResult
}

// A modelResult is the result of a call that holds nothing.
type modelResult struct {
	code  core.Code
	value int64
	arm   int
	data  string

	expiresIn int64 // what a retry on a stream learns
}

type modelLimit struct {
	stored, limit int64
	owner         quota.Client
}

type callState int

const (
	parked callState = iota
	held
	kept
	closed // over
)

type modelCall struct {
	s            *modelSession
	seq          core.Seq
	state        callState
	arms         []core.Arm
	commit       core.Commit
	prio         int32
	ticket       int
	deadline     int64
	since        int64
	delay        int64
	delayedUntil int64
	note         string
	trace        string
	token        core.Token
	namedHolds   []core.ID // holds that it promises to keep
	overQuota    []int     // arms that it may not take
	modelResult
	signal          string // the cond whose Signal it took
	woken           bool   // by a Signal or a Broadcast
	gotPassedSignal bool   // another waiter had the signal before

	group   string
	rounds  map[core.Object]int
	slots   map[core.Object][]int64
	minHold int64

	recalledUntil int64 // 0 unless an operator has asked for this hold

	// What the client said when it ended the hold.
	unused, permanent     bool
	overLimit, omitReason bool
	reason                string

	releasesSeen []modelRelease // while it waited, in this entry
}

func isParked(c *modelCall) bool { return c.state == parked }

// A modelRelease is the end of a hold while a call waits.
type modelRelease struct {
	on    core.Object
	trace string
}

func newModel(seen map[string]int) *model {
	return &model{
		limits: map[core.Object]*modelLimit{}, limiters: map[core.Object]*modelLimiter{}, served: map[modelLevel]int{}, reached: seen,
		idle:         map[core.Object]modelIdle{},
		modelLatches: modelLatches{cutGroups: map[core.Object]quota.Client{}},
		modelQuotas:  modelQuotas{quotas: map[quota.Client]quota.Quota{}},
	}
}

func (m *model) session(id core.SessionID) *modelSession {
	for _, s := range m.sessions {
		if s.id == id && !s.isForgotten {
			return s
		}
	}
	return nil
}

func (m *model) call(s *modelSession, seq core.Seq) *modelCall {
	for _, c := range m.calls {
		if c.s == s && c.seq == seq && c.state != closed && c.delayedUntil == 0 {
			return c
		}
	}
	return nil
}

func (m *model) record(format string, args ...any) {
	m.events = append(m.events, fmt.Sprintf(format, args...))
}

// answer records the answer to a call. Unless the code is Recalled, the call has ended.
func (m *model) answer(s *modelSession, seq core.Seq, code core.Code, value int64) {
	m.answerResult(s, seq, modelResult{code: code, value: value})
}

func (m *model) answerResult(s *modelSession, seq core.Seq, r modelResult) {
	if r.code == core.Limit {
		r.data = m.refusal
	}
	m.record("%s", r.text(s, seq))
	if r.code != core.Recalled {
		m.endRequestOf(s, seq, r)
	}
}

func (r *modelResult) text(s *modelSession, seq core.Seq) string {
	return fmt.Sprintf("outcome %v/%d %q code %d value %d arm %d data %q", s.id, seq, s.requestID(seq), r.code, r.value, r.arm, r.data)
}

func (m *model) recordGrant(c *modelCall, waited string) {
	m.record("granted %v/%d %q token %d delegated %v arm %d waited %q%s",
		c.s.id, c.seq, c.s.requestID(c.seq), c.token, c.arms[0].Delegated || c.arms[0].Notify, c.arm, waited, m.elementText(c)+slotsText(c.slotRanges(c.arms...)))
}

// addChange records a change that concerns an arm of a call.
func (m *model) addChange(c *modelCall, a core.Arm, x machine.Change) {
	m.revision++
	x.Revision, x.On, x.ID, x.Metadata = m.revision, a.On, core.ID{Session: c.s.id, Seq: c.seq}, c.s.metadata
	x.Note, x.Token, x.Shared, x.Value, x.Trace = c.note, c.token, a.Shared, a.Value, c.trace
	x.Clock = core.Clock(m.clock)
	m.changes = append(m.changes, x)
	m.reached[fmt.Sprintf("change %d", x.Type)]++
	m.reached[fmt.Sprintf("ending %d", x.Ending)]++
}

// endHold takes n permits of an arm from a call that holds it, or all of them if n is 0.
func (m *model) endHold(c *modelCall, a core.Arm, n int64, why machine.Ending) {
	if n == 0 {
		n = a.N
	}
	m.use(a.On, "a release")
	m.addChange(c, a, machine.Change{Type: machine.ChangeEnded, N: n, Held: m.clock - c.since, Ending: why})
	for _, w := range m.calls {
		if w.state == parked && slices.ContainsFunc(w.arms, func(b core.Arm) bool { return b.On == a.On }) {
			w.releasesSeen = append(w.releasesSeen, modelRelease{a.On, c.trace})
		}
	}
}

// release takes back everything that a call holds.
func (m *model) release(c *modelCall, why machine.Ending) {
	for _, a := range c.arms {
		m.endHold(c, a, 0, why)
	}
	c.state = closed
	m.noteFailedOnce(c, why)
	m.returnElement(c, why)
	if c.delayedUntil == 0 {
		m.endRequestOf(c.s, c.seq, modelResult{code: core.Over})
	}
}

// apply does what Machine.Apply does. It records the results of commands as events.
func (m *model) apply(index uint64, increment int64, commands []machine.Command) {
	m.index, m.changes = index, nil
	for _, c := range m.calls {
		c.releasesSeen = nil
	}
	before := m.clock
	m.clock += increment
	for _, c := range commands {
		if r, ok := c.(*machine.Renew); ok {
			for _, id := range r.Sessions {
				m.renew(id, before)
			}
		}
	}
	m.expire()
	for _, c := range commands {
		switch c := c.(type) {
		case *machine.Bootstrap:
			m.token = max(m.token, c.Floor)
		case *machine.Upgrade:
			m.reachedIf(c.Version > m.version && slices.ContainsFunc(m.calls, isParked), "upgraded while calls wait")
			m.version = max(m.version, c.Version)
		case *machine.SetQuota:
			m.quotas[c.Client] = c.Quota
		case *machine.WallTime:
			m.epoch = c.Now - m.clock/ms
		case *machine.RemoveJob:
			m.record("removed %d", m.removeJob(c))
		case *machine.Attach:
			m.attach(c)
		case *machine.Frame:
			m.applyFrame(c)
		case *machine.Revoke:
			m.revoke(c)
		case *machine.RevokeHold:
			m.revokeHold(c)
		case *machine.EndPlaces:
			m.endPlaces(c.Sessions)
		case *machine.Sessions:
			m.listSessions()
		case *machine.Open:
			m.openUnary(c)
		case *machine.Call:
			m.applyCall(c)
		case *machine.Describe:
			m.describeObject(c.On)
		case *machine.List:
			m.list(c)
		case *machine.Read:
			m.read(c)
		}
		m.serveWaiters()
	}
	m.trimData()
	m.expireUsedIDs()
	for c := range m.stuckWaits() {
		m.record("%v/%d waits, but can never proceed", c.s.id, c.seq)
	}
}

func (m *model) renew(id core.SessionID, before int64) {
	s := m.session(id)
	switch {
	case s == nil || s.hasEnded || s.key != nil || s.renewedAt+s.ttl <= before:
		m.record("renew %v over", id)
	case s.revoked:
		m.record("renew %v revoked", id)
	case slices.ContainsFunc(m.recalledCalls(s), func(c *modelCall) bool { return c.recalledUntil <= m.clock }):
		m.reached["recall overdue"]++
		m.record("renew %v revoked", id)
		s.revoked = true
		m.recallHolds(s)
	default:
		m.record("renew %v ok", id)
		s.renewedAt = m.clock
	}
}

// expire collects everything whose time has come, sorts it by time, and ends it.
func (m *model) expire() {
	type item struct {
		at  int64
		id  core.ID
		end func()
	}
	var items []item
	for _, s := range m.sessions {
		switch {
		case s.isForgotten, s.ttl == 0:
		case !s.hasEnded && s.renewedAt+s.ttl <= m.clock:
			items = append(items, item{s.renewedAt + s.ttl, core.ID{Session: s.id}, func() { m.endSession(s, machine.EndExpired) }})
		case s.hasEnded && s.forgetAt <= m.clock:
			s.isForgotten = true
			m.reached["forgotten"]++
			if s.delayed {
				m.reached["forgotten after a lock-delay longer than the grace"]++
			}
		}
	}
	for _, c := range m.calls {
		switch {
		case c.state == parked && c.deadline != 0 && c.deadline <= m.clock:
			items = append(items, item{c.deadline, core.ID{Session: c.s.id, Seq: c.seq}, func() {
				if c.state == parked {
					m.cancelWait(c, "a limit")
					m.answer(c.s, c.seq, core.TimedOut, 0)
				}
			}})
		case c.state == held && c.delayedUntil != 0 && c.delayedUntil <= m.clock:
			items = append(items, item{c.delayedUntil, core.ID{Session: c.s.id, Seq: c.seq}, func() {
				m.release(c, machine.EndDelayOver)
			}})
		}
	}
	slices.SortFunc(items, func(a, b item) int {
		return cmp.Or(cmp.Compare(a.at, b.at), a.id.Compare(b.id))
	})
	for _, i := range items {
		i.end()
	}
	m.expireObjects()
	m.endDelays()
	m.refillLimiters()
	m.serveWaiters()
}

// lastDelay returns when the last lock-delay of a session is over.
func (m *model) lastDelay(s *modelSession) (at int64) {
	for _, c := range m.calls {
		if c.s == s && c.state == held {
			at = max(at, c.delayedUntil)
		}
	}
	return at
}
