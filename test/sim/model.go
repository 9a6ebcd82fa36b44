package main

import (
	"cmp"
	"slices"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// A logModel is a second, much simpler model of the state machine. It reads the commands of each entry to
// learn which calls came, and the events to learn how the machine answered them. It checks that the
// answers follow the rules.
type logModel struct {
	replica  *machine.Machine // divides entries into steps
	step     int              // numbers the steps
	clock    core.Clock
	batch    *openBatch // the bulk send that is being applied, or nil
	version  uint64     // of the machine
	numSends int        // numbers the places of elements

	sessions    map[core.SessionID]*sessionState
	waits       map[core.ID]*waiter
	holds       map[core.ID]*holdState
	objects     map[core.Object]*objectState
	openOps     map[core.ID]*machine.Op // ops other than waits that have no answer yet
	results     map[core.ID]opResult    // of all ops that were done
	endedAtOnce map[core.SessionID]bool // sessions that an operator has ended
	taken       map[core.ID]bool        // keys of the holds that an operator has ended

	keys          []*keyState         // key sessions, in the order in which they were opened
	keysToRestore []keyState          // of the backup
	protected     map[core.Token]bool // the keys that must last as long as their clients rely on them

	lastOldSession core.SessionID   // the last session of the cluster before the last restore
	lostClusters   []core.SessionID // the last session of each lost cluster
	minHoldLeft    core.Clock       // the longest rest of a minimum hold in the restored backup

	// These fields describe the current step.
	resized   []*objectState // semaphores with a new limit
	firstHalf rendezvousHalf // a send or receive whose peer is in the next event
	newWait   *waiter
	transfer  *machine.Op
	attempt   attemptEnd
	shortened []waiterGroup // that have lost a waiter

	ledger
}

// A sessionState is the state of a session.
type sessionState struct {
	epoch   uint64
	lastSeq core.Seq
	leaving bool // the client has closed the session
	over    bool

	requests         map[string]*requestState // of a session without a stream, by request id
	numEndedRequests int

	ttl       core.Clock
	renewedAt core.Clock
	revoked   bool
	endsBy    core.Clock // when the lease of a revoked session must have ended, as it cannot be renewed
}

// A requestState is the state of a unary call and its retries.
type requestState struct {
	key       core.ID     // its seq exists only in the model
	op        *machine.Op // from the last retry
	ended     bool
	endNumber int        // numEndedRequests when it ended
	keptUntil core.Clock // until then, the request must not run again
}

// A waiter is a call that waits.
type waiter struct {
	id          core.ID
	wait        *machine.Wait
	cameStep    int
	ending      bool        // its client ends it in this step
	signalledBy core.Object // the cond whose signal it got; if it ends without its lock, another waiter gets the signal
}

// A holdState is the state of a hold.
type holdState struct {
	key          core.ID // in the model
	id           core.ID // in the changes
	arms         []core.Arm
	token        core.Token
	delay        int64
	slots        []slot
	minUntil     core.Clock // the end of its minimum time; 0 if it has none
	delayedUntil core.Clock // until when it stays without its client; 0 while the client has it
	endsBy       core.Clock // as the operator was told who revoked it; otherwise 0
}

// An objectState has the waiters and holds of an object, and the data that are stored for it.
type objectState struct {
	on     core.Object
	queues [core.SideRecv + 1][]*waiter // by side, in the order in which the waiters came
	holds  []*holdState
	token  core.Token

	// These fields belong to a semaphore. Within a step all limits from lowestLimit to highestLimit may
	// have applied. They are 0 until a call has named a limit.
	limit, lowestLimit, highestLimit int64

	turns        map[*waiter]*turn
	servedRounds map[int32]int // the highest, by priority

	channelState
	groupState
	onceResult *onceResult       // nil until the once is done
	expiresAt  core.Clock        // of onceResult; 0 if it stays
	bucket     *bucket           // of a limiter
	pairs      map[string]string // the entries of a map; nil if the map does not exist
}

// An opResult is the answer to an op that was done. All answers to its retries must be the same.
type opResult struct {
	effect bool
	value  int64
	data   string
}

func (m *logModel) init() {
	*m = logModel{
		sessions: map[core.SessionID]*sessionState{}, waits: map[core.ID]*waiter{}, objects: map[core.Object]*objectState{},
		holds: map[core.ID]*holdState{}, openOps: map[core.ID]*machine.Op{}, results: map[core.ID]opResult{},
		endedAtOnce: map[core.SessionID]bool{}, taken: map[core.ID]bool{}, protected: map[core.Token]bool{},
		replica: machine.New(),
		ledger:  ledger{holds: map[heldObject]*machine.Change{}, pairs: map[entryKey]string{}},
	}
}

func (m *logModel) state(on core.Object) *objectState {
	x := m.objects[on]
	if x == nil {
		x = &objectState{on: on}
		m.objects[on] = x
	}
	return x
}

// checkStep reads a step and checks its events and changes.
func (m *logModel) checkStep(w *world, s step) {
	m.step++
	m.clock, m.newWait, m.transfer, m.attempt = m.replica.Clock(), nil, nil, attemptEnd{}
	m.readCommand(w, s)
	m.endAttempts(w, s.changes)
	var expired []*objectState
	if s.command == nil {
		expired = m.passTime(w)
	}
	m.readEvents(w, s.events)
	m.grantPlaces(w, s.changes)
	for _, on := range expired {
		m.expect(machine.ChangeRemoved, on.on, "", "")
	}
	m.finishStep(w)
	m.ledger.apply(w, slices.Clone(s.changes))
	m.ledger.compareHolds(w, m.holds)
	m.checkNobodyCouldProceed(w)
	if m.newWait != nil || len(s.events) > 0 {
		m.checkNoDeadlock(w)
	}
}

// finishStep handles what follows the last event of a step.
func (m *logModel) finishStep(w *world) {
	for id, s := range m.sessions {
		if s.revoked && !s.over && m.clock > s.endsBy {
			w.failf("order: session %v was revoked, but still exists after %v", id, time.Duration(s.endsBy))
		}
	}
	m.checkRevokedHolds(w)
	for _, x := range m.resized {
		x.lowestLimit, x.highestLimit = x.limit, x.limit
	}
	m.resized = m.resized[:0]
	if x := m.newWait; x != nil && x.wait.FailFast && m.waits[x.id] == x {
		m.checkFailFast(w, x, false)
	}
	m.closeGaps(w)
	m.moveDeadLetters(w)
}

func (m *logModel) readEvents(w *world, events []machine.Event) {
	ends := 0
	for k := range events {
		e := &events[k]
		switch e.Type {
		case machine.EventOutcome:
			m.readOutcome(w, e)
		case machine.EventAttached:
			m.dropUnlistedWaits(e.Session)
		case machine.EventEnded:
			m.endSession(w, e.Session)
			ends++
		default:
		}
	}
	if ends > 1 {
		w.coverage.hit(reachedEndTogether)
	}
	if m.firstHalf.x != nil {
		w.failf("chan: call %v is done with an unbuffered channel, but no other call has met it", m.firstHalf.x.id)
	}
}

// dropUnlistedWaits removes the waits that an Attach did not list.
func (m *logModel) dropUnlistedWaits(s core.SessionID) {
	for _, x := range m.waitsOf(s, func(x *waiter) bool { return x.ending }) {
		m.failWait(x)
	}
}

// waitsOf returns the waits of a session for which matches returns true, by seq.
func (m *logModel) waitsOf(s core.SessionID, matches func(*waiter) bool) (xs []*waiter) {
	for id, x := range m.waits {
		if id.Session == s && matches(x) {
			xs = append(xs, x)
		}
	}
	slices.SortFunc(xs, func(a, b *waiter) int { return cmp.Compare(a.id.Seq, b.id.Seq) })
	return xs
}

// endSession ends the waits of a session. It releases its holds, or begins their lock-delays.
func (m *logModel) endSession(w *world, id core.SessionID) {
	s := m.sessions[id]
	s.over = true
	for _, x := range m.waitsOf(id, func(*waiter) bool { return true }) {
		if m.failWait(x) {
			w.coverage.hit(reachedSignalPassed)
		}
	}
	m.cutGroupsShort(w, id)
	for _, h := range m.holds {
		switch {
		case h.key.Session != id:
			continue
		case m.endedAtOnce[id]:
			m.removeHold(h)
		case h.delay == 0 || s.leaving || h.delayedUntil != 0:
			w.coverage.hitIf(h.minUntil > m.clock, reachedMinHoldOfDead)
			m.release(w, h)
		default:
			h.delayedUntil = max(h.minUntil, m.clock+core.Clock(h.delay))
			w.coverage.hit(reachedLockDelay)
		}
		switch h.arms[0].On.Kind {
		case core.Channel:
			w.coverage.hit(reachedDeliveryOfDead)
		case core.Once:
			w.coverage.hit(reachedRunnerDeposed)
		default:
		}
	}
}

// release removes a hold that its client gives up, or keeps it for its minimum time and, if it was revoked, for its
// lock-delay (rule E1).
func (m *logModel) release(w *world, h *holdState) {
	revoked := m.version >= core.VersionOfLockDelays && (h.endsBy != 0 || m.sessions[h.key.Session].revoked)
	switch {
	case h.delayedUntil != 0:
	case h.delay > 0 && revoked && !m.attempt.unused:
		h.delayedUntil = max(h.minUntil, m.clock+core.Clock(h.delay))
		w.coverage.hit(reachedLockDelay)
	case h.minUntil > m.clock && !m.attempt.unused:
		h.delayedUntil = h.minUntil
		w.coverage.hit(reachedMinHold)
	default:
		w.coverage.hitIf(h.minUntil > m.clock, reachedUnusedMinHold)
		m.removeHold(h)
	}
}

// failWait removes a wait that ends without success. It reports whether another waiter got its signal.
func (m *logModel) failWait(x *waiter) bool {
	if x == nil {
		return false
	}
	m.removeWait(x)
	return x.signalledBy.Name != "" && m.wake(x.signalledBy, 1) > 0
}

// removeWait removes a wait from its queues.
func (m *logModel) removeWait(x *waiter) {
	if x == nil {
		return
	}
	delete(m.waits, x.id)
	for _, a := range x.wait.Arms {
		q := &m.state(a.On).queues[a.Side]
		if i := slices.Index(*q, x); i >= 0 {
			*q = slices.Delete(*q, i, i+1)
			if a.On.Kind == core.Semaphore {
				m.endTurn(m.state(a.On), x)
			}
		}
	}
}

// removeHold removes a hold.
func (m *logModel) removeHold(h *holdState) {
	delete(m.holds, h.key)
	for _, a := range h.arms {
		x := m.state(a.On)
		x.holds = slices.DeleteFunc(x.holds, func(other *holdState) bool { return other == h })
	}
}

// isHeld reports whether a call has a hold that is not in its lock-delay.
func (m *logModel) isHeld(id core.ID) bool {
	h := m.holds[id]
	return h != nil && h.delayedUntil == 0
}

// checkBelieved checks that the log has a hold that a client may still use.
func (m *logModel) checkBelieved(w *world, x believedHold) {
	if x.sessionID() <= m.lastOldSession {
		return // the hold belongs to a cluster that was lost
	}
	h := m.holds[x.logID()]
	n, known := x.permits()
	switch {
	case h == nil || h.delayedUntil != 0:
		w.failf("believed: the client may still use a hold that the log does not have: %v", x)
	case len(h.arms) == 1 && known && h.arms[0].N != n:
		w.failf("believed: the client believes to have %d permits, but the log says %d: %v", n, h.arms[0].N, x)
	case known && len(x.believedSlots()) > 0 && !slices.Equal(x.believedSlots(), h.slots):
		w.failf("believed: the client believes to have the slots %v, but the log says %v: %v", x.believedSlots(), h.slots, x)
	}
}
