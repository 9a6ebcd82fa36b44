package machine

import (
	"time"

	"github.com/cespare/xxhash/v2"

	"coordd.dev/channel"
	"coordd.dev/election"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
	"coordd.dev/internal/core/wire"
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
	MaxSessions     = 100_000                     // live sessions
	MaxWaiters      = 100_000                     // arms that wait for one object
	MaxWaitingArms  = 1_000_000                   // arms of all waits
	MaxNamedHolds   = 1_000_000                   // holds that the lineages of all waits name
	MaxEndsPerEntry = 4_096                       // sessions that end in one entry; the rest end in the next one

	// MaxTimersPerEntry limits the changes of objects that fall due in one entry. The rest follows in the
	// next one.
	MaxTimersPerEntry = 4_096

	// MaxValueBytes limits the values of all arms of one wait, in bytes, so that the waiter fits into
	// a chunk of a snapshot.
	MaxValueBytes = 8 << 20

	// MaxWaitingBytes limits the values of the arms of all waits, which are mostly elements to send.
	// Only a call that has to wait and brings a value can exceed it.
	MaxWaitingBytes = 256 << 20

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
	locks      lock.Room
	elections  election.Room
	waitGroups latch.Groups
	onces      latch.Onces
	maps       table.Room
	channels   channel.Room
	limiters   limiter.Room

	timers objectTimers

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
	return &Machine{
		sessions: session.NewTable(),
		queues:   waitqueue.New(),
		locks:    lock.NewRoom(),
		runnable: cow.NewIndex[mark, core.ID](),
		staged:   newStagedSnapshot(""),

		version:       firstVersion,
		uncheckedArms: map[core.ID][]int{},

		elections:  election.NewRoom(),
		waitGroups: latch.NewGroups(),
		onces:      latch.NewOnces(),
		maps:       table.NewRoom(),
		channels:   channel.NewRoom(),
		limiters:   limiter.NewRoom(),
		timers:     newObjectTimers(),
	}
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
	case *Checkpoint, *HashReport, *WallTime: // the node uses them; they do not change the state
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

// Hash returns the running hash of the state. It is equal on all nodes after the same entry (rule
// H3). Fields that the first version of the machine did not have add nothing until they are used.
func (m *Machine) Hash() uint64 {
	sum := xxhash.Sum64(m.scalars(nil)) + m.sessions.Sum() + 13*m.queues.Sum() + 17*m.locks.Sum() + 19*m.queues.LastTicket() +
		29*m.revision + 31*m.waitGroups.Sum() + 37*m.onces.Sum() + 41*m.maps.Sum() + 43*m.channels.Sum() + 61*m.limiters.Sum()
	sum += 53 * (m.version - firstVersion)
	if m.hasRestoreState() {
		sum += xxhash.Sum64(m.restoreScalars(nil)) + 47*m.staged.pieces.Sum()
	}
	if len(m.sources) > 0 {
		sum += 59 * xxhash.Sum64(m.appendSources(nil))
	}
	return sum
}

// scalars appends the encoding of the scalar fields.
func (m *Machine) scalars(b []byte) []byte {
	b = wire.AppendUint(b, m.index)
	b = wire.AppendInt(b, m.clock)
	b = wire.AppendString(b, m.cluster)
	b = wire.AppendUint(b, m.tokenFloor)
	b = wire.AppendUint(b, m.lastToken)
	return wire.AppendUint(b, m.opCount)
}

// hasRestoreState reports whether a restore is under way, or sessions cannot open yet after one.
func (m *Machine) hasRestoreState() bool { return m.opensAt != 0 || m.staged.id != "" }

// Index returns the index of the last entry.
func (m *Machine) Index() uint64 { return m.index }

// Clock returns the cluster clock after the last entry.
func (m *Machine) Clock() core.Clock { return m.clock }

// NextDue returns when the next session, wait or lock-delay ends, or the timer of an object fires, so
// that the leader proposes an entry at that time. ok is false if nothing is pending. The time may be too
// early, but is never too late.
func (m *Machine) NextDue() (at core.Clock, ok bool) {
	at, ok = m.sessions.NextDue()
	if t := m.timers.next(); t.at != core.Never && (!ok || t.at < at) {
		return t.at, true
	}
	return at, ok
}

// AwaitsTime reports whether the passing of time matters to the state. Besides what NextDue knows, that is
// the wait after a restore, and a limiter that refills but never vanishes. It may read all limiters.
func (m *Machine) AwaitsTime() bool {
	_, due := m.NextDue()
	return due || m.OpensAt() != 0 || m.limiters.Refilling()
}

// Cluster returns the id of the cluster, or "" before Bootstrap.
func (m *Machine) Cluster() string { return m.cluster }

// Version returns the version of the machine that the cluster may use.
func (m *Machine) Version() uint64 { return m.version }

// Sources returns the ids of the clusters whose backups were restored into this one, directly or
// through each other, the latest first. Clients of those clusters may continue in this one. The
// caller must not change the slice; the machine never does.
func (m *Machine) Sources() []string { return m.sources }

// OpensAt returns the time on the cluster clock before which no session opens, because the cluster
// was restored from a backup. It returns 0 if sessions can open.
func (m *Machine) OpensAt() core.Clock {
	if m.clock >= m.opensAt {
		return 0
	}
	return m.opensAt
}

// Restored reports whether the state comes from a backup. It tells this from the revision, which is
// that high only after a restore or some 4 billion changes.
func (m *Machine) Restored() bool { return m.revision >= restoredGap }

// Lease returns what a leader needs for checking a renewal before it proposes it. The session may
// have ended.
func (m *Machine) Lease(s core.SessionID) (secret Secret, ttl int64, ok bool) {
	l, ok := m.sessions.Lease(s)
	return l.Secret, l.TTL, ok
}

// Counts says how many records there are.
type Counts struct {
	Sessions       int64 // live ones, without key sessions
	Holds, Waiters int64
	Keys, Places   int64 // key sessions, and those of them that are places
}

// Counts returns the numbers of sessions, of holds and of calls that wait.
func (m *Machine) Counts() Counts {
	sessions, holds := m.sessions.Len()
	keys, places := m.sessions.NumKeys()
	return Counts{sessions, holds, int64(m.queues.Len()), keys, places}
}

// NumWaiting returns the number of arms that wait for an object.
func (m *Machine) NumWaiting(on core.Object) int64 { return m.queues.NumArmsOn(on) }

// Changes returns what the last Apply changed, in order. The slice is valid until the next Apply,
// so a caller that keeps changes must copy them.
func (m *Machine) Changes() []Change { return m.changes }

// Revision returns the number of the last change.
func (m *Machine) Revision() uint64 { return m.revision }

// Unsearched returns how many waits, moves of waiters and lowered limits this node has accepted
// without knowing whether they cause a deadlock, because the search was too large. It is not part of the
// replicated state.
func (m *Machine) Unsearched() uint64 { return m.unsearched }
