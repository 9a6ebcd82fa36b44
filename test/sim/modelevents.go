package main

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/machine"
)

func (m *logModel) readOutcome(w *world, e *machine.Event) {
	id := core.ID{Session: e.Session, Seq: e.Seq}
	if m.sessions[e.Session].over {
		w.failf("order: call %v gets the answer %q after the end of its session", id, codeText(e.Code))
	}
	if e.Request != "" {
		id = m.requestKey(w, e)
	}
	x := m.waits[id]
	if r, known := m.results[id]; known && x == nil && e.Code == core.Done {
		if r.value != e.Value || r.data != e.Data {
			w.failf("order: call %v was answered with %d %q, but its retry with %d %q", id, r.value, r.data, e.Value, e.Data)
		}
		return
	}
	if op := m.openOps[id]; op != nil {
		delete(m.openOps, id)
		m.readOpOutcome(w, id, op, e)
		return
	}
	m.readWaitOutcome(w, id, x, e)
}

// readOpOutcome handles the first answer to an op other than a wait.
func (m *logModel) readOpOutcome(w *world, id core.ID, op *machine.Op, e *machine.Event) {
	if e.Code == core.Done {
		m.results[id] = opResult{effect: hasEffect(op), value: e.Value, data: e.Data}
	}
	switch {
	case m.isTooNew(op):
		if e.Code != core.Invalid {
			w.failf("version: call %v comes before the upgrade that it needs, and gets the answer %q", id, codeText(e.Code))
		}
		w.coverage.hitIf(op.Type != machine.OpKey, reachedTooNew)
		w.coverage.hitIf(op.Type == machine.OpKey, reachedKeyTooNew)
	case op.Type == machine.OpKey && op.KeyOp.Verb == keyop.Take && e.Code == core.Full: // rule B3; it has no effect
	case op.Type == machine.OpKey:
		m.checkKeyOp(w, id, op.KeyOp, e)
	case op.Type == machine.OpLimiter:
		m.checkLimiterOp(w, m.state(op.On), op.LimiterOp, e)
	case op.Type == machine.OpNack:
		m.checkNack(w, m.holds[core.ID{Session: id.Session, Seq: op.Target}], e)
	case op.Type == machine.OpSetPolicy:
		m.checkSetPolicy(w, m.state(op.On), *op.Policy, e)
	case op.Type == machine.OpSendAll:
		m.checkBatch(w, e)
	case op.Type == machine.OpRedrive:
		m.checkRedrive(w, m.state(op.On), op.N, e)
	case e.Code == core.Done:
		m.checkOpDone(w, id, op, e)
	default:
		m.checkOpRefused(w, id, op, e)
	}
}

// readWaitOutcome handles the answer to a wait or, if x is nil, to a retry.
func (m *logModel) readWaitOutcome(w *world, id core.ID, x *waiter, e *machine.Event) {
	switch e.Code {
	case core.Granted:
		m.readGrant(w, id, x, e)
	case core.Done:
		if x != nil {
			m.checkWaitDone(w, x, e)
		}
	case core.Closed, core.CutShort:
		if x != nil {
			m.checkWaitRefused(w, x, e)
		}
	case core.Over:
		revoked := e.Value == core.SessionRevoked && m.sessions[id.Session].revoked
		if x != nil && !x.ending && !revoked {
			w.failf("order: call %v is over, but neither its client nor its session has ended it", id)
		}
		m.failWait(x)
	case core.Recalled:
	case core.Full:
		w.coverage.hit(reachedFull)
		m.failWait(x)
	case core.Deadlock:
		m.checkDeadlock(w, x, e)
	default:
		if x != nil && len(x.wait.Arms) == 1 && x.wait.Arms[0].On.Kind == core.Limiter {
			m.checkTokensRefused(w, x, e)
		}
		if m.failWait(x) {
			w.coverage.hit(reachedSignalPassed)
		}
	}
}

func (m *logModel) readGrant(w *world, id core.ID, x *waiter, e *machine.Event) {
	if h := m.holds[id]; h != nil && h.delayedUntil == 0 { // the answer to a retry
		if h.token != e.Token {
			w.failf("order: the hold of call %v had token %d, but has %d in a later answer", id, h.token, e.Token)
		}
		h.checkSlots(w, e)
		w.coverage.hit(reachedGrantedAgain)
		return
	}
	if x == nil {
		w.failf("order: call %v is granted, but does not wait", id)
		return
	}
	m.closeGaps(w)
	m.advanceBatchFor(w, x.wait.Arms[e.Arm], e)
	m.moveDeadLettersFor(w, x.wait.Arms[e.Arm])
	m.checkGrant(w, x, e)
}

// checkWaitDone handles a wait that is done without a hold.
func (m *logModel) checkWaitDone(w *world, x *waiter, e *machine.Event) {
	a := x.wait.Arms[e.Arm]
	on := m.state(a.On)
	r := opResult{value: e.Value, data: e.Data}
	if m.firstHalf.x == nil {
		m.closeGaps(w)
	}
	m.advanceBatchFor(w, a, e)
	m.moveDeadLettersFor(w, a)
	m.checkFirstReady(w, x, e.Arm)
	switch a.On.Kind {
	case core.Channel:
		r.effect = true
		m.checkElementMoved(w, on, x, a, e)
	case core.WaitGroup:
		m.checkQueueOrder(w, x, a, nil)
		on.checkWaitReturns(w, x, false)
	case core.Once:
		m.checkQueueOrder(w, x, a, nil)
		on.checkOnceResult(w, x, e)
	case core.Limiter:
		r.effect = true
		m.checkQueueOrder(w, x, a, nil)
		m.checkTokensTaken(w, on.bucket, x, e)
	default:
		w.failf("order: call %v gets no hold of %s", x.id, a.On.Name)
	}
	m.results[x.id] = r
	m.removeWait(x)
}

// checkWaitRefused handles a wait that is refused because its channel is closed or its wait group is cut
// short.
func (m *logModel) checkWaitRefused(w *world, x *waiter, e *machine.Event) {
	a := x.wait.Arms[e.Arm]
	m.closeGaps(w)
	m.checkFirstReady(w, x, e.Arm)
	m.checkQueueOrder(w, x, a, nil)
	if e.Code == core.Closed {
		m.state(a.On).checkClosed(w, x, a)
	} else {
		m.state(a.On).checkWaitReturns(w, x, true)
	}
	m.removeWait(x)
}

// checkOpDone handles the first answer that says that an op is done.
func (m *logModel) checkOpDone(w *world, id core.ID, op *machine.Op, e *machine.Event) {
	target := core.ID{Session: id.Session, Seq: op.Target}
	on := m.state(op.On)
	switch op.Type {
	case machine.OpEnd:
		if m.failWait(m.waits[target]) {
			w.coverage.hit(reachedSignalPassed)
		}
	case machine.OpResize:
		if op.On.Kind == core.Channel {
			on.capacity, on.resized = op.N, true
		} else {
			on.setLimit(op.N)
		}
		m.expect(machine.ChangeResized, op.On, "", "")
	case machine.OpAdd:
		m.checkAdd(w, on, id.Session, op.N, e)
	case machine.OpSignal:
		m.checkSignal(w, op, e)
	case machine.OpMap:
		m.checkMapOp(w, on, op.MapOp, e)
	case machine.OpClose:
		on.closeChannel(w, id)
		m.expect(machine.ChangeClosed, op.On, "", "")
	case machine.OpDelete:
		m.checkDeleted(w, on, id)
	case machine.OpRelease, machine.OpReleaseSlots, machine.OpProclaim, machine.OpTransfer, machine.OpComplete, machine.OpAck:
		m.checkHoldChanged(w, id, target, op)
	default:
	}
}

// hasEffect reports whether an op changes something when it is done.
func hasEffect(op *machine.Op) bool {
	switch op.Type {
	case machine.OpEnd, machine.OpNoop, machine.OpDescribe, machine.OpLeave:
		return false
	case machine.OpMap:
		return !readsOnly(op.MapOp)
	default:
		return true
	}
}

func (m *logModel) checkHoldChanged(w *world, id, target core.ID, op *machine.Op) {
	h := m.holds[target]
	switch {
	case h == nil && op.Type != machine.OpRelease:
		w.failf("order: call %v has changed the hold of call %v, which does not exist", id, target)
	case h == nil:
	case op.Type == machine.OpProclaim:
		h.arms[0].Value = op.Value
	case op.Type == machine.OpTransfer:
		m.removeHold(h)
	case op.Type == machine.OpComplete:
		m.state(h.arms[0].On).setOnceResult(w, h, op)
		m.removeHold(h)
	case op.Type == machine.OpAck:
		m.state(h.arms[0].On).ack(w, h.id)
		m.removeHold(h)
	default:
		w.coverage.hitIf(len(op.Slots) > 0, reachedSlotReleased)
		h.arms[0].N -= op.N + int64(len(op.Slots))
		if h.slots = keptSlots(h.slots, h.arms[0].N, op.Slots); h.arms[0].N <= 0 {
			m.removeHold(h)
		}
	}
}

// checkOpRefused handles the refusal of an op, and checks its reason.
func (m *logModel) checkOpRefused(w *world, id core.ID, op *machine.Op, e *machine.Event) {
	switch {
	case op.Type == machine.OpTransfer:
		w.coverage.hit(reachedTransferRefused)
	case op.Type == machine.OpAdd && e.Code == core.Invalid:
		m.state(op.On).checkBelowZero(w, id, op.N, e)
	case op.Type == machine.OpReleaseSlots && e.Code != core.NotFound:
		w.failf("slots: call %v cannot release the slots %v of its hold: %s", id, op.Slots, codeText(e.Code))
	case op.Type == machine.OpDelete:
		m.checkNotDeleted(w, m.state(op.On), id, e)
	}
}

// checkDeleted checks that a deleted object had no waiters, holds or counter (rule E9).
func (m *logModel) checkDeleted(w *world, on *objectState, id core.ID) {
	for _, q := range on.queues {
		for _, x := range q {
			w.failf("delete: call %v deletes %s, but call %v waits for it", id, on.on.Name, x.id)
		}
	}
	for _, h := range on.holds {
		w.failf("delete: call %v deletes %s, but call %v holds it", id, on.on.Name, h.key)
	}
	if n := on.count(); n > 0 {
		w.failf("delete: call %v deletes %s, but its counter is %d", id, on.on.Name, n)
	}
	if !on.mustStay() && on.bucket == nil && on.on.Kind != core.Semaphore { // the model learns its limit only from the first grant
		w.failf("delete: call %v deletes %s, which does not exist", id, on.on.Name)
	}
	m.deleteAllPairs(on)
	m.expect(machine.ChangeRemoved, on.on, "", "")
	on.channelState, on.groupState, on.onceResult, on.pairs = channelState{}, groupState{}, nil, nil
	on.limit, on.lowestLimit, on.highestLimit, on.bucket = 0, 0, 0, nil
	w.coverage.hit(reachedRemoved)
}

// mustStay reports whether the object has data that the cluster keeps when no session uses the object.
func (o *objectState) mustStay() bool {
	switch o.on.Kind {
	case core.Semaphore:
		return o.limit > 0
	case core.WaitGroup:
		return o.cut
	case core.Once:
		return o.onceResult != nil
	case core.Map:
		return o.pairs != nil
	case core.Channel:
		return o.closed || len(o.elements) > 0 || o.resized || o.hasPolicy()
	case core.Limiter:
		return o.bucket != nil && o.bucket.changed
	default:
		return false
	}
}

// checkNotDeleted checks the reason why an object was not deleted.
func (m *logModel) checkNotDeleted(w *world, on *objectState, id core.ID, e *machine.Event) {
	switch {
	case e.Code == core.Busy:
		w.coverage.hit(reachedRemoveRefused)
	case e.Code == core.NotFound && on.mustStay() && on.on.Kind != core.Channel:
		w.failf("delete: call %v gets the answer that %s does not exist, but it does", id, on.on.Name)
	}
}

// checkLeftovers checks that after all sessions have ended, each object has what must stay, and nothing
// else (rule E9).
func (w *world) checkLeftovers() {
	w.model.skipAhead(w)
	for on, x := range w.model.objects {
		d := w.model.replica.Describe(on)
		if on.Kind == core.Semaphore && x.limit == 0 {
			continue // the call that named a limit may have been refused
		}
		if d.Empty() == x.mustStay() {
			w.failf("leftover: %s has %+v after the end of all sessions; must it exist: %v", on.Name, d.Properties, x.mustStay())
			return
		}
		want := core.Properties{Limit: x.limit, Held: int64(len(x.elements) + len(x.pairs))}
		switch {
		case on.Kind == core.Channel && x.mustStay():
			want.Limit, want.Resized, want.Policy, want.Aside = x.capacity, x.resized, x.policy, int64(len(x.waitingAside()))
			if x.closed {
				want.State = core.ChannelClosed
			}
		case x.bucket != nil && x.mustStay():
			x.bucket.compare(w, on, d.Properties)
			continue
		case x.cut:
			want.State = core.WaitGroupCutShort
		case x.onceResult != nil:
			want.State = core.OnceDone + core.State(x.onceResult.ending-1)
		}
		got := d.Properties
		got.Bytes, got.Codec = 0, ""
		if got != want {
			w.failf("leftover: %s has %+v after the end of all sessions, want %+v", on.Name, got, want)
		}
	}
}
