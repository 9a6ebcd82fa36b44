package machine

import (
	"iter"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
)

// applyFrame executes a batch of calls from a session's stream. After each call, it grants any freed
// objects to their waiters. If a call is out of order, applyFrame skips the rest of the batch and
// closes the stream (rule B2).
func (m *Machine) applyFrame(f *Frame) {
	if refusal := m.checkFrame(f); refusal != 0 {
		m.cutStream(f, refusal)
		return
	}
	for _, r := range f.Acked {
		m.sessions.Ack(f.Session, r.First, r.Last)
	}
	for i := range f.Ops {
		op := &f.Ops[i]
		st, live := m.sessions.Live(f.Session)
		switch {
		case !live: // an earlier op closed the session
			m.cutStream(f, RefusedOver)
			return
		case op.Seq > st.LastSeq+1:
			m.cutStream(f, RefusedGap)
			return
		case op.Seq <= st.LastSeq:
			m.answerRetry(core.ID{Session: f.Session, Seq: op.Seq})
		default:
			id := core.ID{Session: f.Session, Seq: op.Seq}
			m.sessions.UseSeq(id)
			if m.isAboutTakenHold(f.Session, op) {
				m.answer(id, core.Over, 0)
				continue
			}
			m.execute(id, op)
			m.serveRunnable()
		}
	}
}

// checkFrame returns the reason for rejecting a frame, or 0 if the frame is acceptable.
func (m *Machine) checkFrame(f *Frame) Refusal {
	st, live := m.sessions.Live(f.Session)
	switch {
	case !live && st.Revoked:
		return RefusedRevoked
	case !live:
		return RefusedOver
	case st.Epoch != f.Epoch || f.Epoch == 0: // 0 is the epoch of a session without a stream
		return RefusedOldEpoch
	}
	return 0
}

// cutStream closes the stream that sent a frame.
func (m *Machine) cutStream(f *Frame, r Refusal) {
	m.emit(Event{Type: EventCut, Session: f.Session, Epoch: f.Epoch, Refusal: r})
}

// execute runs one op. The caller has already marked its seq as used.
func (m *Machine) execute(id core.ID, op *Op) {
	m.opCount++
	m.ledger.SetCaller(m.sessions.Client(id.Session))
	switch {
	case op.Version() > m.version:
		m.answer(id, core.Invalid, 0)
	case op.IdleTimeout != 0:
		m.executeWithIdleTimeout(id, op)
	default:
		m.dispatch(id, op)
	}
}

// dispatch calls the handler for the op's type.
func (m *Machine) dispatch(id core.ID, op *Op) {
	switch op.Type {
	case OpWait:
		m.wait(id, &op.Wait)
	case OpEnd:
		m.endCall(id, op.Target, op.Unused)
	case OpRelease:
		m.releasePart(id, op.Target, op.N, nil)
	case OpReleaseSlots:
		m.releasePart(id, op.Target, int64(len(op.Slots)), op.Slots)
	case OpResize:
		m.resize(id, op.On, op.N)
	case OpDescribe:
		m.answerDescribe(id, op.On)
	case OpNoop:
		m.answer(id, core.Done, 0)
	case OpLeave:
		m.answer(id, core.Done, 0)
		m.endSession(id.Session, EndLeft)
	case OpProclaim:
		m.proclaim(id, op.Target, op.Value)
	case OpTransfer:
		m.transfer(id, op.Target, op.NewLeader)
	case OpAdd:
		m.addToWaitGroup(id, op.On, op.N, op.Unfinished)
	case OpComplete:
		m.completeOnce(id, op.Target, op.Value, op.N, op.Keep)
	case OpSendAll:
		m.sendAll(id, op.Batch)
	case OpAck:
		m.ack(id, op)
	case OpNack:
		m.nack(id, op)
	case OpSetPolicy:
		m.setPolicy(id, op)
	case OpRedrive:
		m.redrive(id, op.On, channel.Named(op.Value), op.N)
	case OpLimiter:
		m.applyLimiterOp(id, op.On, op.LimiterOp)
	case OpClose:
		m.closeChannel(id, op.On, op.N, op.Codec)
	case OpCondWait:
		m.condWait(id, op.Target, &op.Wait)
	case OpSignal:
		m.signal(id, op.On, op.N)
	case OpMap:
		m.applyMapOp(id, op.On, op.MapOp)
	case OpKey:
		m.applyKeyOp(id, op.KeyOp)
	case OpDelete:
		m.deleteObject(id, op.On)
	case OpRefuse:
		if op.N != 0 {
			m.answer(id, core.Limit, op.N)
		} else {
			m.answer(id, core.Forbidden, 0)
		}
	default:
		m.answer(id, core.Invalid, 0)
	}
}

// answerRetry responds to a retried call with the call's current state (rule B2).
func (m *Machine) answerRetry(id core.ID) {
	if _, waits := m.queues.Get(id); waits {
		return // the response is sent when the wait ends
	}
	if h, ok := m.activeHold(id); ok {
		m.emitHold(id, h)
		return
	}
	if k, ok := m.sessions.Result(id); ok {
		if m.answerResult(id, k); k.Expires {
			m.events[len(m.events)-1].ExpiresIn = 1 // the shortest possible time, since 0 means "never expires"
		}
		return
	}
	m.answer(id, core.Over, 0)
}

// endCall cancels a waiting call or releases a hold (rule B4). If the call completed just before the
// client's request arrived, its result has already been sent, so endCall does not send it again. If
// that result was stored, it is kept until the client acknowledges it.
func (m *Machine) endCall(id core.ID, to core.Seq, unused bool) {
	if to == 0 || to >= id.Seq {
		m.answer(id, core.Invalid, 0)
		return
	}
	target := core.ID{Session: id.Session, Seq: to}
	if !m.cancelWait(target) {
		m.giveUp(target, unused)
	}
	m.answer(id, core.Done, 0)
}

// answerAndStore responds to a call and stores the result until the client acknowledges it. For
// sessions without a stream, recordEnd stores the result instead.
func (m *Machine) answerAndStore(id core.ID, k session.StoredResult) {
	if !m.sessions.Unary(id.Session) {
		m.sessions.StoreResult(id, k)
	}
	m.answerResult(id, k)
}

// answer responds to a call with a code and a value.
func (m *Machine) answer(id core.ID, code core.Code, value int64) {
	if code == core.Limit {
		m.answerLimit(id, value)
		return
	}
	m.answerResult(id, session.StoredResult{Code: code, Value: value})
}

// answerResult sends a call's result to the client and records that the call has finished. The
// exception is a Recalled result, which leaves the call open because it only asks the client to
// release its hold.
func (m *Machine) answerResult(id core.ID, k session.StoredResult) {
	m.emit(Event{
		Type: EventOutcome, Session: id.Session, Seq: id.Seq, Request: m.sessions.RequestID(id),
		Code: k.Code, Value: k.Value, Arm: int(k.ArmIndex), Data: k.Data,
	})
	if k.Code != core.Recalled {
		m.recordEnd(id, k)
	}
}

// recordEnd stores a call's outcome so that it can be returned again if the client retries. It does
// nothing if the session has a stream.
func (m *Machine) recordEnd(id core.ID, k session.StoredResult) {
	if !m.sessions.Unary(id.Session) {
		return
	}
	if _, live := m.sessions.Live(id.Session); live {
		m.sessions.EndRequest(id, k, m.clock)
	}
}

// emit appends to the events that Apply will return.
func (m *Machine) emit(e Event) { m.events = append(m.events, e) }

// An objectTable stores the objects of one or more kinds and implements their semantics. It has no
// access to queues or sessions. Packages lock, election, latch, table, channel and limiter provide the
// implementations.
type objectTable interface {
	// Admit validates an arm and returns code 0 if it is acceptable. Otherwise it returns an error
	// code, along with the limit that the arm exceeds or the stored value that it conflicts with. If
	// the object is new, Admit takes the object's limit or capacity from the arm.
	Admit(a core.Arm) (core.Code, int64)

	// Ready reports whether an arm can proceed, assuming that it is first in its queue.
	Ready(a core.Arm) core.Readiness

	// Commit executes an arm that is ready. If a sender passes an element directly to a receiver (a
	// rendezvous), Commit is called once for each side, and peer is the other side's arm. Otherwise
	// peer is nil.
	Commit(id core.ID, a core.Arm, prio int32, peer *core.Arm) core.Result

	// Held returns the result that Commit originally returned for a hold. It is used to respond to
	// retries.
	Held(id core.ID, a core.Arm) core.Result

	// Release releases n of the permits that a call holds. For all kinds except semaphores, n is 1.
	Release(id core.ID, a core.Arm, n int64)

	// Exclusive reports whether the arm requests an exclusive hold, which gets a fencing token.
	Exclusive(a core.Arm) bool

	// Tidy removes an object unless it has state that must be kept. The object must have no waiters.
	Tidy(on core.Object)

	// Delete deletes an object, or returns Busy if it is in use. The object must have no waiters.
	Delete(on core.Object) (core.Code, int64)

	// First returns the first object that sorts at or after from.
	First(from core.Object) (core.Object, bool)

	// Objects yields the objects of kind from.Kind in name order, starting at from. The table must not
	// be modified during iteration.
	Objects(from core.Object) iter.Seq[core.Object]

	// Holders yields the calls that hold an object, ordered by ID. The table must not be modified
	// during iteration.
	Holders(on core.Object) iter.Seq[core.ID]

	// Traits returns an object's properties, and reports whether the table stores any state for it.
	Traits(on core.Object) (t core.Properties, ok bool)
}

// objects returns the table responsible for a kind.
func (m *Machine) objects(k core.Kind) objectTable {
	switch k {
	case core.Lock, core.Semaphore, core.Cond:
		return &m.locks
	case core.Election:
		return &m.elections
	case core.WaitGroup:
		return &m.waitGroups
	case core.Once:
		return &m.onces
	case core.Map:
		return &m.maps
	case core.Channel:
		return &m.channels
	case core.Limiter:
		return &m.limiters
	default:
		return unknownKind{}
	}
}

// lastKind is the highest valid Kind.
const lastKind = core.Kind(core.NumKinds)

// objectTables returns every table exactly once.
func (m *Machine) objectTables() []objectTable {
	return []objectTable{&m.locks, &m.elections, &m.waitGroups, &m.onces, &m.maps, &m.channels, &m.limiters}
}

// unknownKind is the objectTable for kinds that this version does not support. It rejects every arm.
type unknownKind struct{}

func (unknownKind) Admit(core.Arm) (core.Code, int64) { return core.Invalid, 0 }

func (unknownKind) Ready(core.Arm) core.Readiness { return core.Blocked }

func (unknownKind) Commit(core.ID, core.Arm, int32, *core.Arm) core.Result {
	panic("machine: unknown kind")
}

func (unknownKind) Held(core.ID, core.Arm) core.Result { panic("machine: unknown kind") }

func (unknownKind) Release(core.ID, core.Arm, int64) { panic("machine: unknown kind") }

func (unknownKind) Exclusive(core.Arm) bool { return false }

func (unknownKind) Tidy(core.Object) {}

func (unknownKind) Delete(core.Object) (core.Code, int64) { return core.Invalid, 0 }

func (unknownKind) First(core.Object) (core.Object, bool) { return core.Object{}, false }

func (unknownKind) Objects(core.Object) iter.Seq[core.Object] {
	return func(func(core.Object) bool) {}
}

func (unknownKind) Holders(core.Object) iter.Seq[core.ID] {
	return func(func(core.ID) bool) {}
}

func (unknownKind) Traits(core.Object) (core.Properties, bool) {
	return core.Properties{}, false
}

// isExclusive reports whether the arm requests an exclusive hold, which gets a fencing token.
func (m *Machine) isExclusive(a core.Arm) bool { return m.objects(a.On.Kind).Exclusive(a) }

// AllowedInLockAll reports whether a LockAll can include objects of kind k. This requires that the
// objects can be held, and that acquiring them never involves pairing a sender with a receiver (rule
// D4).
func AllowedInLockAll(k core.Kind) bool {
	return k == core.Lock || k == core.Semaphore || k == core.Election
}
