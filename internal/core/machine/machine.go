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

// These limits are constants rather than flags, because every node must enforce the same values (rule
// H1).
const (
	MinTTL          = int64(core.MinTTL)          // session TTL, in nanoseconds
	MaxTTL          = int64(core.MaxTTL)          // session TTL, in nanoseconds
	MaxLockDelay    = int64(core.MaxLockDelay)    // lock-delay of a hold, in nanoseconds
	MaxTimeLimit    = int64(366 * 24 * time.Hour) // wait timeout, in nanoseconds
	MaxTrace        = 64                          // length of a trace context, in bytes
	MaxSessions     = quota.SessionShare          // default limit on live sessions per client
	MaxWaiters      = 100_000                     // waiting arms per object
	MaxEndsPerEntry = 4_096                       // session expirations per entry; the rest are deferred

	// maxExpiryChanges limits the number of changes that expirations may cause in one entry. Once the limit is
	// reached, the remaining expirations are deferred. An expired hold causes one change for each of its objects.
	maxExpiryChanges = 8_192

	// MaxTimersPerEntry limits how many object timers fire in one entry. The rest are deferred to the
	// next entry.
	MaxTimersPerEntry = 4_096

	// MaxValueBytes limits the total size of the values in one waiting call, so that the call fits in
	// a snapshot chunk.
	MaxValueBytes = 8 << 20

	// MaxWanted is the maximum number of calls for which an Attach can request a response. It equals
	// the limit on open calls per session.
	MaxWanted = 2 * session.MaxOpenCalls

	// MaxTokenFloor is the highest lower bound that can be set for fencing tokens (rule C1). The bound
	// is derived from the current time, and this value corresponds to the year 2109. It leaves half of
	// the token range available, so raising the bound cannot exhaust the token counter.
	MaxTokenFloor = core.Token(1) << 62

	// maxClock caps the cluster clock at 146 years, so that adding a TTL, timeout or lock-delay never
	// overflows.
	maxClock = core.Clock(1) << 62

	maxToken = 1<<63 - 1

	// maxSpare limits the capacity of the slices that are reused from one log entry to the next.
	maxSpare = 4_096
)

// A Machine is a cluster's replicated state. It is not safe for concurrent use. Use New or Restore to
// create one.
type Machine struct {
	index   uint64     // index of the last applied entry
	clock   core.Clock // cluster time after that entry
	cluster string     // cluster ID; empty before Bootstrap
	version uint64     // active state machine version

	tokenFloor core.Token // lower bound for fencing tokens, set by Bootstrap or a restore
	lastToken  core.Token // last token that was granted, at least tokenFloor
	revision   uint64     // revision of the last change
	opCount    uint64     // counts ops and grant attempts; seeds the fair choice between arms

	opensAt core.Clock     // earliest time at which sessions can open after a restore, or 0
	staged  stagedSnapshot // data received so far by a restore in progress
	sources []string       // clusters whose backups were restored into this one, newest first

	sessions session.Table
	queues   waitqueue.Queues

	// These tables store the objects and their holders. Each one implements objectTable.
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

	// wallOrigin is the wall-clock time, in Unix milliseconds, at which the cluster clock would have been
	// 0. Each WallTime command recomputes it. It is 0 until the first such command.
	wallOrigin int64

	// Scratch state, used only during Apply.
	runnable  cow.Index[mark, core.ID]    // waiters that may be able to proceed
	releases  map[core.Object]releaseInfo // last release of each object; never iterated over
	changed   []core.Object               // objects that serveRunnable must clean up; see markChanged
	shortened []waitqueue.Group           // groups that have lost a waiter
	searched  int                         // edges followed by deadlock searches
	digested  []byte                      // the encoding of the last call that digestOf hashed

	// These caches never affect results and are never iterated over.
	uncheckedArms map[core.ID][]int             // arms still to check in each large LockAll; see blocked.go
	resumed       map[core.SessionID]listedSeqs // the last Attach of each session in this entry

	events  []Event  // produced by the last entry
	changes []Change // produced by the last entry

	unsearched uint64 // inconclusive deadlock searches; local to this node, not replicated
}

// New returns an empty state machine that has not been bootstrapped.
func New() *Machine {
	m := &Machine{
		sessions: session.NewTable(),
		queues:   waitqueue.New(),
		locks:    lock.NewTable(),
		runnable: cow.NewIndex[mark, core.ID](),
		staged:   newStagedSnapshot(""),

		version:       core.FirstVersion,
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

// A Renewal is the result of renewing one session. The values appear in messages and must never be
// reordered.
type Renewal uint8

const (
	Renewed        Renewal = iota + 1
	RenewalOver            // the session has ended
	RenewalRevoked         // an operator has revoked the session
)

// Apply executes a log entry. The increment is the cluster time elapsed since the previous entry, in
// nanoseconds. Apply always returns one result per command, with the following types:
//
//	Renew                  []Renewal
//	Open, Call             OpenResult, CallResult
//	Describe, List, Read   *Description, ObjectList, ReadResult
//	RevokeHold             RevokeHoldResult
//	RemoveJob              channel.JobState
//	Sessions               SessionList
//	cleanup steps          StepResult
//	restore commands       RestoreResult
//	Attach, Frame          nil; the responses are events
//	all others             core.Code
//
// The caller must send the returned events in order. They are valid only until the next Apply, so copy
// any that you need to keep. Use Changes to find out how the entry changed objects.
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
	m.sessions.TrimData()
	m.sessions.ExpireUsedIDs(m.clock)
	m.releases, m.resumed, m.changed = nil, nil, reuse(m.changed)
	return results, m.events
}

// reuse empties a slice for the next entry, unless it has become too large to keep.
func reuse[T any](s []T) []T {
	if cap(s) > maxSpare {
		return nil
	}
	clear(s) // let the garbage collector free what the elements reference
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
	case *SetChannelLimit:
		return m.setChannelLimit(c)
	case *RemoveJob:
		return m.removeJob(c)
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
	case *Checkpoint, *HashReport: // handled by the node; they do not change the state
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

// bootstrap sets the cluster ID or raises the token floor (rule C1).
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

// renew renews session leases, starting from the current cluster time. The clock has already been advanced
// for this log entry (rule A2); the before parameter is the clock's previous value.
//
// An expired session cannot be renewed, even if it has not been cleaned up yet. Cleanup can lag behind
// because each log entry processes a limited number of expirations.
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

// expire processes the expirations that are due, and only then grants the objects that have become free (rule A2).
// It ends expired sessions and deletes old session records. Once it reaches MaxEndsPerEntry or maxExpiryChanges, it
// defers the remaining expirations to the next entry.
func (m *Machine) expire() {
	for n, delivered := 0, m.channels.NumDelivered(); n < MaxEndsPerEntry; {
		id, ok := m.sessions.Due(m.clock)
		work := len(m.changes)
		if m.version >= core.VersionOfPrefetch { // a batch is one change, but has many elements
			work = max(work, delivered-m.channels.NumDelivered())
		}
		if !ok || work >= maxExpiryChanges && m.version >= core.VersionOfExpiryBudget {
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

// expireCall handles a call's timer. It either times out a waiting call or releases a hold whose
// lock-delay has elapsed.
func (m *Machine) expireCall(id core.ID) {
	if m.cancelWait(id) {
		m.answer(id, core.TimedOut, 0)
		return
	}
	m.release(id, EndDelayOver)
}
