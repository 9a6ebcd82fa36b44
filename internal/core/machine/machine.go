package machine

import (
	"time"

	"coordd.dev/channel"
	"coordd.dev/election"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/latch"
	"coordd.dev/limiter"
	"coordd.dev/lock"
	"coordd.dev/table"
)

// Limits of this version of the machine. They are constants and not flags, because all nodes must
// apply the same ones (rule H1).
const (
	MinTTL          = int64(core.MinTTL)          // of a session, in nanoseconds
	MaxTTL          = int64(core.MaxTTL)          // of a session, in nanoseconds
	MaxLockDelay    = int64(core.MaxLockDelay)    // lock-delay of a hold, in nanoseconds
	MaxTimeLimit    = int64(366 * 24 * time.Hour) // time limit of a wait, in nanoseconds
	MaxTrace        = 64                          // length of a trace context, in bytes
	MaxSessions     = quota.SessionShare          // live sessions of one client, by default
	MaxWaiters      = 100_000                     // arms that wait for one object
	MaxEndsPerEntry = 4_096                       // sessions that end in one entry; the rest end in the next one

	// MaxTimersPerEntry limits the changes of objects that fall due in one entry. The rest follows in the
	// next one.
	MaxTimersPerEntry = 4_096

	// MaxValueBytes limits the values of all arms of one wait, in bytes, so that the waiter fits into
	// a chunk of a snapshot.
	MaxValueBytes = 8 << 20

	// MaxWanted is how many seqs an Attach may list: all open calls that a session can have. Each
	// of them is answered.
	MaxWanted = 2 * session.MaxOpenCalls

	// MaxTokenFloor is the highest floor of the tokens: unix milliseconds << 20 in the year 2109. As
	// many tokens are left above it, so that no floor can exhaust the counter.
	MaxTokenFloor = core.Token(1) << 62

	// maxClock is where the cluster clock stops, after 146 years, so that adding a TTL, a time
	// limit or a lock-delay never overflows.
	maxClock = core.Clock(1) << 62

	maxToken = 1<<63 - 1

	// maxSpare is the capacity up to which slices are reused for the next entry.
	maxSpare = 4_096
)

// A Machine is the replicated state of a cluster. Only one goroutine may use it. Create it with New
// or Restore.
type Machine struct {
	index   uint64     // of the last entry
	clock   core.Clock // after the last entry
	cluster string     // id of the cluster; "" before Bootstrap
	version uint64     // version of the machine that the cluster may use

	tokenFloor core.Token // from Bootstrap or a restore
	lastToken  core.Token // last token that was granted, at least tokenFloor
	revision   uint64     // of the last change
	opCount    uint64     // ops and attempts to grant so far; makes the choice between arms fair

	opensAt core.Clock     // no session opens before this time after a restore; 0 if there is no wait
	staged  stagedSnapshot // what a restore has brought so far
	sources []string       // clusters whose backups were restored into this one, the latest first

	sessions session.Table
	queues   waitqueue.Queues

	// The objects of each kind, with their holders. All of them implement objectTable.
	locks      lock.Table
	elections  election.Table
	waitGroups latch.Groups
	onces      latch.Onces
	maps       table.Table
	channels   channel.Table
	limiters   limiter.Table

	idle   cow.Table[core.Object, idleTimer]
	timers objectTimers
	ledger *quota.Ledger // shared with all tables

	wallOrigin int64 // the last WallTime minus the clock at that time, in milliseconds; 0 before the first

	// These are only used during Apply.
	runnable  cow.Index[mark, core.ID]    // waiters that may be able to proceed
	releases  map[core.Object]releaseInfo // last release of each object; never iterated over
	changed   []core.Object               // objects for serveRunnable to look at; see markChanged
	shortened []waitqueue.Group           // groups that have lost a waiter
	searched  int                         // edges that the searches for deadlocks have followed

	// These only save time, so that no result depends on them. They are never iterated over.
	uncheckedArms map[core.ID][]int             // of large LockAlls that wait; see blocked.go
	resumed       map[core.SessionID]listedSeqs // the last Attach of each session in this entry

	events  []Event  // of the last entry
	changes []Change // of the last entry

	unsearched uint64 // for Unsearched; counted by each node, and not part of the replicated state
}

// New returns the machine of a cluster before its Bootstrap.
func New() *Machine {
	m := &Machine{
		sessions: session.NewTable(),
		queues:   waitqueue.New(),
		locks:    lock.NewTable(),
		runnable: cow.NewIndex[mark, core.ID](),
		staged:   newStagedSnapshot(""),

		version:       firstVersion,
		uncheckedArms: map[core.ID][]int{},

		elections:  election.NewTable(),
		waitGroups: latch.NewGroups(),
		onces:      latch.NewOnces(),
		maps:       table.NewTable(),
		channels:   channel.NewTable(),
		limiters:   limiter.NewTable(),
		timers:     newObjectTimers(),
		idle:       cow.NewTable[core.Object, idleTimer](),
	}
	m.useLedger(quota.NewLedger())
	return m
}

// A Renewal is the answer to the renewal of one session. Messages contain the values: never reorder
// them.
type Renewal uint8

const (
	Renewed        Renewal = iota + 1
	RenewalOver            // the session has ended
	RenewalRevoked         // an operator has revoked the session
)

// Apply executes an entry of the log. increment is how much time has passed on the cluster clock
// since the entry before, in nanoseconds. Every command has a result in every state of the machine:
//
//	Renew                         []Renewal
//	Open, Call                    OpenResult, CallResult
//	Describe, List, Read          *Description, ObjectList, ReadResult
//	RevokeHold                    RevokeHoldResult
//	Sessions                      SessionList
//	steps of a cleanup            StepResult
//	commands of a restore         RestoreResult
//	Attach, Frame                 nil: events answer them
//	all others                    core.Code
//
// The events must be sent in their order. They are valid until the next Apply, so a caller that keeps
// one must copy it. Changes returns what happened to objects.
func (m *Machine) Apply(index uint64, increment int64, commands []Command) ([]any, []Event) {
	m.index, m.searched = index, 0
	before := m.clock
	m.clock += min(core.Clock(max(increment, 0)), maxClock-m.clock)
	m.shareClock()
	results := make([]any, len(commands))
	m.changes, m.events = reuse(m.changes), reuse(m.events)
	for i, c := range commands {
		if c, ok := c.(*Renew); ok { // before expire, so that a renewal in this entry keeps its session alive
			results[i] = m.renew(c, before)
		}
	}
	m.expire()
	for i, c := range commands {
		if _, done := c.(*Renew); !done {
			results[i] = m.applyCommand(c)
			m.serveRunnable()
		}
	}
	m.releases, m.resumed, m.changed = nil, nil, reuse(m.changed)
	return results, m.events
}

// reuse empties a slice for the next entry, unless it has become too large to keep.
func reuse[T any](s []T) []T {
	if cap(s) > maxSpare {
		return nil
	}
	clear(s) // what its elements refer to can be freed
	return s[:0]
}

// applyCommand executes a command other than Renew.
func (m *Machine) applyCommand(c Command) any {
	switch c := c.(type) {
	case *Frame:
		m.applyFrame(c)
		return nil
	case *Attach:
		m.attach(c)
		return nil
	case *Bootstrap:
		return m.bootstrap(c)
	case *Upgrade:
		return m.upgrade(c)
	case *WallTime:
		return m.setWallTime(c.Now)
	case *SetQuota:
		return m.setQuota(c)
	case *DeleteObjects:
		return m.deleteObjects(c)
	case *DeleteListed:
		return m.deleteListed(c)
	case *RevokeSessions:
		return m.revokeSessions(c)
	case *Purge:
		return m.purge(c)
	case *RedriveLetter:
		return m.redriveLetter(c)
	case *Checkpoint, *HashReport: // the node uses them; they do not change the state
		return core.Done
	case *Revoke:
		return m.revoke(c)
	case *RevokeHold:
		return m.revokeHold(c)
	case *EndPlaces:
		return m.endPlaces(c)
	case *Sessions:
		return m.listSessions()
	case *Open:
		return m.openUnary(c)
	case *Call:
		return m.applyCall(c)
	case *Describe:
		return m.Describe(c.On)
	case *List:
		return m.ListObjects(c)
	case *Read:
		m.markUsed(c.On)
		return m.Read(c)
	case *RestoreBegin:
		return m.beginRestore(c)
	case *RestorePiece:
		return m.stagePiece(c)
	case *RestoreFinish:
		return m.finishRestore(c)
	case *RestoreAbort:
		return m.abortRestore(c)
	case *SkipRestoreWait:
		return m.skipRestoreWait()
	}
	panic("machine: unknown command")
}

// bootstrap gives the cluster its id, or raises the floor of its tokens (rule C1).
func (m *Machine) bootstrap(b *Bootstrap) core.Code {
	if b.Cluster == "" || len(b.Cluster) > core.MaxName || b.Floor > MaxTokenFloor {
		return core.Invalid
	}
	if m.cluster == "" {
		m.cluster = b.Cluster
	} else if m.cluster != b.Cluster {
		return core.Mismatch
	}
	m.tokenFloor = max(m.tokenFloor, b.Floor)
	m.lastToken = max(m.lastToken, b.Floor)
	return core.Done
}

// renew renews leases at the clock, which includes this entry's increment (rule A2). before is the
// clock without the increment. A session whose lease had run out by then has only survived because
// too many sessions ended in one entry, so it is not renewed.
func (m *Machine) renew(r *Renew, before core.Clock) []Renewal {
	answers := make([]Renewal, len(r.Sessions))
	for i, s := range r.Sessions {
		st, live := m.sessions.Live(s)
		switch {
		case !live || m.sessions.Expired(s, before) || m.sessions.Key(s) != nil:
			answers[i] = RenewalOver
		case st.Revoked:
			answers[i] = RenewalRevoked
		case m.sessions.RecallOverdue(s, m.clock): // rule A9
			answers[i] = RenewalRevoked
			m.revoke(&Revoke{Session: s})
		default:
			answers[i] = Renewed
			m.sessions.Renew(s, m.clock)
		}
	}
	return answers
}

// expire ends everything whose time has come, and only then grants what has become free (rule A2).
// At most MaxEndsPerEntry sessions are ended or forgotten; the others follow in the next entry.
func (m *Machine) expire() {
	for n := 0; n < MaxEndsPerEntry; {
		id, ok := m.sessions.Due(m.clock)
		if !ok {
			break
		}
		if id.Seq != 0 {
			m.expireCall(id)
			continue
		}
		n++
		if _, live := m.sessions.Live(id.Session); live {
			m.endSession(id.Session, EndExpired)
		} else {
			m.sessions.Forget(id.Session)
		}
	}
	m.fireTimers()
	m.serveRunnable()
}

// expireCall ends a wait whose time limit has passed, or a hold whose lock-delay is over.
func (m *Machine) expireCall(id core.ID) {
	if m.cancelWait(id) {
		m.answer(id, core.TimedOut, 0)
		return
	}
	m.release(id, EndDelayOver)
}
