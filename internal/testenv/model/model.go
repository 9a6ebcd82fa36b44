package model

import (
	"fmt"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// A Model is the state of the reference model. Use [New] to create one.
type Model struct {
	Version     uint64 // of the machine; 0 before the first Upgrade
	Clock       int64
	Revision    uint64     // of the last change
	Token       core.Token // the last one that was granted
	Ticket      int        // the last one that a call or a reservation got
	LastSession core.SessionID
	Sessions    []*Session
	Calls       []*Call
	Semaphores  map[core.Object]*Semaphore
	Channels    []*Channel
	Limiters    map[core.Object]*Limiter

	// Backup is the model of the cluster whose snapshot the next RestoreFinish restores. The caller sets it to a Clone.
	Backup *Model

	cluster string
	epoch   int64 // the wall-clock time at clock 0, in Unix milliseconds; 0 if unknown
	opensAt int64 // when sessions can open after a restore
	maps    []*Map
	idle    map[core.Object]idleTimer
	served  map[queueLevel]int // the highest round that was served
	reached map[string]int     // interesting states, for coverage
	latches
	quotaState

	// These fields describe the current entry.
	index       uint64
	actual      []machine.Event // the machine's events, which tell which of several ready arms it has chosen
	events      []string        // the expected results and events, as text
	changes     []machine.Change
	numEnded    int           // sessions
	leftGroups  []waiterGroup // by a waiter, since the last grant
	idleTimeout int64         // of the current op
	undecided   bool          // see ErrUndecided
}

// A Session is a session with or without a stream, or a key session.
type Session struct {
	ID                   core.SessionID
	client               quota.Client
	secret               machine.Secret
	metadata             string
	Instance, Epoch      uint64
	TTL, RenewedAt       int64
	Last                 core.Seq
	revoked, HasEnded    bool
	forgetAt             int64
	delayed, isForgotten bool
	Key                  *Key // nil unless this is a key session

	// Of a session without a stream.
	unary     bool
	requests  []*request // in the order in which they were asked for the first time
	ended     []*request // those that ended, in that order
	forgotten map[string]bool
	usedUntil map[string]int64 // the forgotten IDs that are still refused
}

// A request is the call of a request id.
type request struct {
	id         string
	seq        core.Seq
	wait       machine.Wait
	effect     string // from version 12
	ended      bool
	endedEarly bool // before it was made
	result
}

// A result is the result of a call that holds nothing.
type result struct {
	code  core.Code
	value int64
	arm   int
	data  string

	expiresIn int64 // what a retry on a stream learns
}

// A Semaphore has the limit of a semaphore. Stored is the limit that calls must name, or 0 after a resize.
type Semaphore struct {
	Stored, limit int64
	owner         quota.Client
}

// A CallState says what is left of a call.
type CallState int

const (
	Parked CallState = iota // it waits
	Held                    // it has a hold
	Kept                    // its result is stored
	Closed                  // it is over
)

// A Call is a call that waits, has a hold, or has a stored result.
type Call struct {
	Session      *Session
	Seq          core.Seq
	State        CallState
	Arms         []core.Arm
	Commit       core.Commit
	prio         int32
	ticket       int
	deadline     int64
	since        int64
	LockDelay    int64
	DelayedUntil int64
	note         string
	trace        string
	Token        core.Token
	namedHolds   []core.ID // holds that it promises to keep
	overQuota    []int     // arms that it may not take
	result
	signal          string // the cond whose Signal it took
	woken           bool   // by a Signal or a Broadcast
	gotPassedSignal bool   // another waiter had the signal before

	group    string
	rounds   map[core.Object]int
	heldBack bool          // it could not move up, because that would have been a deadlock
	passedBy []waiterGroup // the groups that were served while it was the first of its own
	Slots    map[core.Object][]int64
	minHold  int64

	recalledUntil int64 // 0 unless an operator has asked for this hold

	backlog int // for the first answer to a receive

	// What the client said when it ended the hold.
	unused, permanent     bool
	overLimit, omitReason bool
	reason                string

	releasesSeen []release // while it waited, in this entry
}

func isParked(c *Call) bool { return c.State == Parked }

// A release is the end of a hold while a call waits.
type release struct {
	on    core.Object
	trace string
}

// New returns the model of an empty machine. It counts the interesting states that it reaches in seen.
func New(seen map[string]int) *Model {
	return &Model{
		Semaphores: map[core.Object]*Semaphore{}, Limiters: map[core.Object]*Limiter{}, served: map[queueLevel]int{}, reached: seen,
		idle:       map[core.Object]idleTimer{},
		latches:    latches{cutGroups: map[core.Object]quota.Client{}},
		quotaState: quotaState{quotas: map[quota.Client]quota.Quota{}},
	}
}

// Session returns a session, or nil if the machine has forgotten it.
func (m *Model) Session(id core.SessionID) *Session {
	for _, s := range m.Sessions {
		if s.ID == id && !s.isForgotten {
			return s
		}
	}
	return nil
}

// Call returns a call of a session, or nil if it is over for its client.
func (m *Model) Call(s *Session, seq core.Seq) *Call {
	for _, c := range m.Calls {
		if c.Session == s && c.Seq == seq && c.State != Closed && c.DelayedUntil == 0 {
			return c
		}
	}
	return nil
}

func (m *Model) record(format string, args ...any) {
	m.events = append(m.events, fmt.Sprintf(format, args...))
}

// answer records the answer to a call. Unless the code is Recalled, the call has ended.
func (m *Model) answer(s *Session, seq core.Seq, code core.Code, value int64) {
	m.answerResult(s, seq, result{code: code, value: value})
}

func (m *Model) answerResult(s *Session, seq core.Seq, r result) {
	if r.code == core.Limit {
		r.data = m.refusal
	}
	m.record("%s", r.text(s, seq))
	if r.code != core.Recalled {
		m.endRequestOf(s, seq, r)
	}
}

func (r *result) text(s *Session, seq core.Seq) string {
	return fmt.Sprintf("outcome %d/%d %q code %d value %d arm %d data %q", s.ID, seq, s.RequestID(seq), r.code, r.value, r.arm, r.data)
}

func (m *Model) recordGrant(c *Call, waited string) {
	m.record("granted %d/%d %q token %d delegated %v arm %d waited %q %s slots %v",
		c.Session.ID, c.Seq, c.Session.RequestID(c.Seq), c.Token, c.Arms[0].Delegated || c.Arms[0].Notify, c.arm, waited, m.elementText(c), c.SlotRanges(c.Arms...))
}

// addChange records a change that concerns an arm of a call.
func (m *Model) addChange(c *Call, a core.Arm, x machine.Change) {
	m.Revision++
	x.Revision, x.On, x.ID, x.Metadata = m.Revision, a.On, core.ID{Session: c.Session.ID, Seq: c.Seq}, c.Session.metadata
	x.Note, x.Token, x.Shared, x.Value, x.Trace = c.note, c.Token, a.Shared, a.Value, c.trace
	x.Clock = core.Clock(m.Clock)
	m.changes = append(m.changes, x)
	m.reached[fmt.Sprintf("change %d", x.Type)]++
	m.reached[fmt.Sprintf("ending %d", x.Ending)]++
}

// endHold takes n permits of an arm from a call that holds it, or all of them if n is 0.
func (m *Model) endHold(c *Call, a core.Arm, n int64, why machine.Ending) {
	if n == 0 {
		n = a.N
	}
	m.use(a.On, "a release")
	m.addChange(c, a, machine.Change{Type: machine.ChangeEnded, N: n, Held: m.Clock - c.since, Ending: why})
	for _, w := range m.Calls {
		if w.State == Parked && slices.ContainsFunc(w.Arms, func(b core.Arm) bool { return b.On == a.On }) {
			w.releasesSeen = append(w.releasesSeen, release{a.On, c.trace})
		}
	}
}

// release takes back everything that a call holds.
func (m *Model) release(c *Call, why machine.Ending) {
	for _, a := range c.Arms {
		m.endHold(c, a, 0, why)
	}
	c.State = Closed
	m.noteFailedOnce(c, why)
	m.abandonElements(c, why)
	if c.DelayedUntil == 0 {
		m.endRequestOf(c.Session, c.Seq, result{code: core.Over})
	}
}

// apply does what Machine.Apply does. It records the results of commands as events.
func (m *Model) apply(index uint64, increment int64, commands []machine.Command) {
	m.index, m.changes, m.numEnded = index, nil, 0
	for _, c := range m.Calls {
		c.releasesSeen = nil
	}
	before := m.Clock
	m.Clock += increment
	for _, c := range commands {
		if r, ok := c.(*machine.Renew); ok {
			for _, id := range r.Sessions {
				m.renew(id, before)
			}
		}
	}
	m.expire()
	for _, c := range commands {
		m.applyCommand(c)
		m.serveWaiters()
	}
	m.trimData()
	m.expireUsedIDs()
	m.reachedIf(m.numEnded > 1, "two sessions ended in one entry")
	for c := range m.stuckWaits() {
		m.record("%d/%d waits, but can never proceed", c.Session.ID, c.Seq)
	}
}

func (m *Model) applyCommand(c machine.Command) {
	switch c := c.(type) {
	case *machine.Bootstrap:
		m.cluster, m.Token = c.Cluster, max(m.Token, c.Floor)
	case *machine.Upgrade:
		m.reachedIf(c.Version > m.Version && slices.ContainsFunc(m.Calls, isParked), "upgraded while calls wait")
		m.Version = max(m.Version, c.Version)
	case *machine.SetQuota:
		m.quotas[c.Client] = c.Quota
	case *machine.WallTime:
		m.epoch = c.Now - m.Clock/ms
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
	case *machine.RestoreFinish:
		m.restore(m.Backup, c.Now)
	}
}
