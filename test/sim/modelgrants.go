package main

import (
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/waitqueue"
)

// checkGrant handles the grant of a wait. It checks that no waiter was ahead, that the object was free,
// and that the token is higher than all before.
func (m *logModel) checkGrant(w *world, x *waiter, e *machine.Event) {
	h := &holdState{
		key: x.id, id: core.ID{Session: e.Session, Seq: e.Seq}, arms: x.wait.Arms, token: e.Token, delay: x.wait.LockDelay,
	}
	if x.wait.MinHold > 0 {
		h.minUntil = m.clock + core.Clock(x.wait.MinHold)
	}
	if x.wait.Commit != core.CommitAll {
		m.checkFirstReady(w, x, e.Arm)
		h.arms = slices.Clone(h.arms[e.Arm : e.Arm+1])
	} else {
		h.arms = slices.Clone(h.arms)
		if len(h.arms) > 1 {
			w.coverage.hit(reachedAllGranted)
		}
	}
	for _, a := range h.arms {
		m.checkArmGranted(w, x, a, e)
		on := m.state(a.On)
		on.holds = append(on.holds, h)
	}
	if m.version >= core.VersionOfSlots {
		m.assignSlots(h)
	}
	h.checkSlots(w, e)
	m.removeWait(x)
	m.holds[x.id] = h
}

func (m *logModel) checkArmGranted(w *world, x *waiter, a core.Arm, e *machine.Event) {
	on := m.state(a.On)
	m.checkQueueOrder(w, x, a, nil)
	switch a.On.Kind {
	case core.Channel:
		on.deliver(w, m, x, e)
	case core.Once:
		on.checkMayRun(w, x, a)
		m.checkNoConflict(w, x.id, a)
	case core.Cond:
		w.failf("cond: call %v is granted %s itself, not the lock after a signal", x.id, a.On.Name)
	case core.Semaphore:
		on.serveTurn(w, x)
		m.checkNoConflict(w, x.id, a)
	default:
		m.checkNoConflict(w, x.id, a)
	}
	if hasToken(a) {
		if e.Token <= on.token {
			w.failf("order: the token of %s goes from %d to %d", a.On.Name, on.token, e.Token)
		}
		on.token = e.Token
	}
}

// checkQueueOrder checks that no waiter was ahead of x in its queue.
// The peer of a rendezvous does not count. A transfer may choose any candidate.
func (m *logModel) checkQueueOrder(w *world, x *waiter, a core.Arm, peer *waiter) {
	if a.On.Kind == core.Election && m.transfer != nil && m.transfer.NewLeader == x.id.Session {
		return
	}
	q := m.state(a.On).queues[a.Side]
	at := slices.Index(q, x)
	for i, other := range q {
		switch {
		case other == x || other == peer || m.isBetweenElements(other):
		case m.state(a.On).isAhead(other, x, i < at):
			w.failf("order: call %v is granted %s, but call %v is ahead of it", x.id, a.On.Name, other.id)
		case i < at && other.wait.Priority == x.wait.Priority:
			w.coverage.hit(reachedTurn)
		case i < at:
			w.coverage.hit(reachedPriority)
		}
	}
}

// checkFirstReady checks that a SelectOrdered got the first of its arms that could proceed. It
// accepts a later arm if the earlier one is on a channel that may not have existed before this step.
func (m *logModel) checkFirstReady(w *world, x *waiter, arm int) {
	if x.wait.Commit != core.CommitFirst {
		return
	}
	for _, a := range x.wait.Arms[:arm] {
		if on := m.state(a.On); a.On.Kind == core.Channel && !on.closed &&
			(on.capacity == 0 || len(on.elements) == 0 && !on.channelExistedAt(m.step-1)) {
			continue
		}
		if m.armCouldProceed(x, a) && !m.peerWasAhead(x, a) {
			w.failf("select: call %v takes arm %d, but an earlier arm could proceed, %s: %s", x.id, arm, a.On.Name, waitText(x.wait))
		}
	}
	if arm > 0 {
		w.coverage.hit(reachedOrdered)
	}
}

// peerWasAhead reports whether the call that x meets at a rendezvous may have been ahead of x in an arm's queue. That call
// gets its answer first, so it has already left the model's queues.
func (m *logModel) peerWasAhead(x *waiter, a core.Arm) bool {
	peer := m.firstHalf.x
	return peer != nil && peer.wait.Priority >= x.wait.Priority &&
		slices.ContainsFunc(peer.wait.Arms, func(b core.Arm) bool { return b.On == a.On && b.Side == a.Side })
}

// checkNoConflict checks that a granted arm does not conflict with other holds.
func (m *logModel) checkNoConflict(w *world, id core.ID, a core.Arm) {
	held, on := a.N, m.state(a.On)
	for _, h := range on.holds {
		if m.transfer != nil && a.On.Kind == core.Election && h.key.Seq == m.transfer.Target {
			continue
		}
		b := armOn(h.arms, h.arms[0].N, a.On)
		held += b.N
		if conflict(a, b) {
			w.failf("order: call %v is granted %s, but call %v holds it", id, a.On.Name, h.key)
		}
	}
	if a.On.Kind != core.Semaphore {
		return
	}
	if on.limit == 0 { // the first grant sets the limit
		on.limit, on.lowestLimit, on.highestLimit = a.Limit, a.Limit, a.Limit
	}
	if held > on.highestLimit {
		w.failf("order: %d permits of %s are held, but its limit is %d", held, a.On.Name, on.highestLimit)
	}
}

// setLimit handles a new limit of a semaphore. In its step the old limit may still apply.
func (o *objectState) setLimit(n int64) {
	o.limit, o.highestLimit = n, max(o.highestLimit, n)
}

// checkNobodyCouldProceed checks that no call waits although it could proceed.
func (m *logModel) checkNobodyCouldProceed(w *world) {
	for _, x := range m.waits {
		if m.couldProceed(x) {
			w.failf("idle: call %v waits, but could proceed: %s", x.id, waitText(x.wait))
		}
	}
}

// couldProceed reports whether a wait could proceed after a step.
func (m *logModel) couldProceed(x *waiter) bool {
	every := x.wait.Commit == core.CommitAll
	for _, a := range x.wait.Arms {
		if m.armCouldProceed(x, a) != every {
			return !every
		}
	}
	return every
}

func (m *logModel) armCouldProceed(x *waiter, a core.Arm) bool {
	on := m.state(a.On)
	var peer *waiter
	switch a.On.Kind {
	case core.Channel:
		var ready bool
		if ready, peer = on.channelReady(x, a); !ready {
			return false
		}
	case core.Limiter:
		if b := on.bucket; b == nil || !b.surelyHas(a.N) || b.reservedBefore(x) {
			return false
		}
	case core.WaitGroup:
		if on.count() > 0 {
			return false
		}
	case core.Cond:
		return false
	case core.Once:
		if on.onceResult == nil && (len(on.holds) > 0 || a.Side == core.SideRecv) {
			return false
		}
	default:
		held := a.N
		for _, h := range on.holds {
			b := armOn(h.arms, h.arms[0].N, a.On)
			if held += b.N; conflict(a, b) {
				return false
			}
		}
		if a.On.Kind == core.Semaphore && held > on.limit {
			return false
		}
	}
	return !on.anyAhead(x, a, peer)
}

// anyAhead reports whether a waiter other than peer is ahead of x in the queue of an arm.
func (o *objectState) anyAhead(x *waiter, a core.Arm, peer *waiter) bool {
	before := true
	for _, other := range o.queues[a.Side] {
		switch {
		case other == x:
			before = false
		case other == peer:
		case o.isAhead(other, x, before):
			return true
		}
	}
	return false
}

// firstExcept returns the first waiter of a queue other than except, or nil.
func (o *objectState) firstExcept(side core.Side, except *waiter) (first *waiter) {
	for _, x := range o.queues[side] {
		if x != except && (first == nil || x.wait.Priority > first.wait.Priority) {
			first = x
		}
	}
	return first
}

// checkDeadlock checks that a wait that was refused because of a deadlock was in one.
func (m *logModel) checkDeadlock(w *world, x *waiter, e *machine.Event) {
	if x == nil {
		if e.Request == "" { // otherwise it may be the answer to a retry of a unary call
			w.failf("deadlock: call %d of session %v is refused, but does not wait", e.Seq, e.Session)
		}
		return
	}
	w.coverage.hit(reachedDeadlock)
	if x.cameStep < m.step || x.signalledBy.Name != "" {
		w.coverage.hit(reachedDeadlockLater)
	}
	if len(e.Cycle) > 1 {
		w.coverage.hit(reachedCycle)
	}
	if cond := x.wait.Arms[0].On; cond.Kind == core.Cond {
		if m.state(cond).firstExcept(core.SideNone, nil) != x {
			m.removeWait(x) // the signal may have woken others before it, which becomes known from its answer
			return
		}
		m.moveToLock(x)
	}
	if !m.stuckWaits()[x] {
		w.failf("deadlock: call %v is refused, but is in no deadlock: %s", x.id, waitText(x.wait))
	}
	for i, c := range e.Cycle {
		next := e.Cycle[(i+1)%len(e.Cycle)]
		if c.Skipped == 0 && !m.blocks(c, next) {
			w.failf("deadlock: in the reported cycle, call %v does not block call %v: %+v", next.ID, c.ID, e.Cycle)
		}
	}
	m.removeWait(x)
}

// blocks reports whether the wait next keeps a hold of the object that c waits for, or waits for the same
// object.
func (m *logModel) blocks(c, next machine.CycleWait) bool {
	x := m.waits[next.ID]
	if x == nil {
		return false
	}
	wants := func(a core.Arm) bool { return a.On == c.Wants.On }
	for _, name := range namedHolds(x) {
		if h := m.holds[name.ID]; h != nil && slices.ContainsFunc(h.arms, wants) {
			return true
		}
	}
	return slices.ContainsFunc(x.wait.Arms, wants) ||
		slices.ContainsFunc(x.wait.Arms, func(a core.Arm) bool { return a.On.Kind == core.Cond && a.Value == c.Wants.On.Name })
}

func namedHolds(x *waiter) []waitqueue.NamedHold {
	if x.wait.Lineage == nil {
		return nil
	}
	return x.wait.Lineage.Holds
}

// stuckWaits returns the waits that can never proceed (rule G2). It begins with all waits. Then it removes
// each wait that could proceed if all waits removed before it did, until there is none.
func (m *logModel) stuckWaits() map[*waiter]bool {
	stuck := map[*waiter]bool{}
	for _, x := range m.waits {
		stuck[x] = true
	}
	for again := true; again; {
		again = false
		for x := range stuck {
			if !m.isStuck(x, stuck) {
				delete(stuck, x)
				again = true
			}
		}
	}
	return stuck
}

func (m *logModel) isStuck(x *waiter, stuck map[*waiter]bool) bool {
	every := x.wait.Commit == core.CommitAll
	for _, a := range x.wait.Arms {
		if m.armStuck(x, a, stuck) == every {
			return every
		}
	}
	return !every
}

func (m *logModel) armStuck(x *waiter, a core.Arm, stuck map[*waiter]bool) bool {
	if !findsDeadlocks(a.On.Kind) {
		return false
	}
	on := m.state(a.On)
	before := true
	for _, other := range on.queues[a.Side] {
		before = before && other != x
		if other != x && on.isAhead(other, x, before) && stuck[other] {
			return true
		}
	}
	permits := a.N
	for _, h := range on.holds {
		if h.delayedUntil != 0 || !isKept(h.key, stuck) {
			continue
		}
		b := armOn(h.arms, h.arms[0].N, a.On)
		if permits += b.N; conflict(a, b) {
			return true
		}
	}
	return a.On.Kind == core.Semaphore && on.limit > 0 && permits > on.lowestLimit
}

// isKept reports whether a stuck wait promises to keep a hold.
func isKept(id core.ID, stuck map[*waiter]bool) bool {
	for x := range stuck {
		if slices.ContainsFunc(namedHolds(x), func(n waitqueue.NamedHold) bool { return n.ID == id }) {
			return true
		}
	}
	return false
}

// checkNoDeadlock checks that no deadlock is left after a step.
func (m *logModel) checkNoDeadlock(w *world) {
	names := 0
	for _, x := range m.waits {
		names += len(namedHolds(x))
	}
	if names == 0 {
		return
	}
	w.coverage.hit(reachedLineage)
	for x := range m.stuckWaits() {
		w.failf("deadlock: call %v can never proceed, but no call of its deadlock is refused: %s", x.id, waitText(x.wait))
	}
}
