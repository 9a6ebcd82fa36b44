package machine

import (
	"slices"
	"unsafe"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/quota"
	"coordd.dev/internal/core/session"
	"coordd.dev/lock"
	"coordd.dev/table"
)

// This file tells the leader how large the state is and how an op would grow it, so that the leader can reject the
// op before proposing it. Apply does not use these estimates, so they can differ between builds.
//
// An op that enlarges an existing record by up to RecordSize does not count as growth, because it cannot do so
// repeatedly. TestUnguardedOpsDoNotGrowTheState checks that all other growth is covered.

// A Size is the space that the state occupies.
type Size struct {
	Payloads     cow.Size // channels, maps, onces, the calls that wait to add to them, and the contents of stored results
	Coordination cow.Size // sessions, holds, other waiters, semaphores, limiters and wait groups
}

// RecordSize is the typical memory usage of a session, hold, waiter or small object, in bytes.
const RecordSize = 512

// Size returns the size of the state in constant time.
func (m *Machine) Size() Size {
	sessions, results := m.sessions.Size()
	waiters, backlog := m.queues.Size()
	var arms cow.Size
	for _, r := range [...]quota.Resource{quota.Holds, quota.Leaderships} {
		arms.Memory += m.ledger.Usage(quota.Cluster, r).Used * int64(unsafe.Sizeof(core.Arm{}))
	}
	return Size{
		Payloads: cow.Total(m.channels.Size(), m.maps.Size(), m.onces.Size(), results, backlog,
			m.idle.Size(), m.timers.byTime.Size(), m.timers.byObject.Size(), m.staged.pieces.Size()),
		Coordination: cow.Total(sessions, arms, waiters, m.locks.Size(), m.elections.Size(), m.limiters.Size(), m.waitGroups.Size()),
	}
}

// A Demand estimates what an op might add to the state.
type Demand struct {
	// Payload is quota.ChannelBytes, MapBytes or OnceBytes if the op adds to Size.Payloads. It is 0 if the
	// op adds to Size.Coordination.
	Payload quota.Resource

	Records int64 // 0 if the op never adds anything, in any state
	Bytes   int64 // total length of its values, notes and other text

	Finishes bool // the op completes work that is already in progress
}

// Demand returns the op's demand without consulting the state.
func (op *Op) Demand() Demand {
	switch op.Type {
	case OpWait:
		return op.Wait.demand()
	case OpCondWait:
		if op.Wait.optionBytes() > RecordSize/2 { // otherwise the waiter needs about as much space as the hold that it replaces
			return op.Wait.demand()
		}
	case OpProclaim:
		if len(op.Value) > RecordSize {
			return Demand{Records: 1, Bytes: int64(len(op.Value))}
		}
	case OpReleaseSlots:
		return Demand{Records: int64(len(op.Slots)+1) / 2} // each slot can split a range
	case OpNack:
		n := int64(max(len(op.Slots), 1)) // each dead letter stores the reason
		return Demand{Payload: quota.ChannelBytes, Records: n, Bytes: n * int64(len(op.Value))}
	case OpSendAll:
		return Demand{Payload: quota.ChannelBytes, Records: int64(len(op.Batch.Elements)), Bytes: int64(op.Batch.Bytes())}
	case OpMap:
		if v := op.MapOp.Verb; v != table.Load && v != table.Range && !v.Deletes() {
			return Demand{Payload: quota.MapBytes, Records: 1, Bytes: int64(len(op.MapOp.Key) + len(op.MapOp.Value))}
		}
	case OpComplete:
		if len(op.Value) > RecordSize { // a smaller result needs no more space than the hold that it replaces
			return Demand{Payload: quota.OnceBytes, Records: 1, Bytes: int64(len(op.Value)), Finishes: true}
		}
	case OpClose, OpSetPolicy, OpResize:
		if op.On.Kind == core.Channel {
			return Demand{Payload: quota.ChannelBytes, Records: 1, Finishes: true}
		}
		return Demand{Records: 1}
	case OpAdd:
		if op.N > 0 {
			return Demand{Records: 1}
		}
	case OpLimiter:
		if op.LimiterOp.Verb != LimiterCancel {
			return Demand{Records: 1}
		}
	case OpKey:
		if k, n := op.KeyOp, int64(len(op.KeyOp.Names)); k.Verb == keyop.Take || k.SetValue {
			return Demand{Records: 2 * n, Bytes: n * int64(len(k.Value)+len(k.Metadata)+len(k.Owner)+len(k.Client))}
		}
	default:
	}
	return Demand{}
}

func (w *Wait) demand() Demand {
	d := Demand{Records: int64(len(w.Arms)), Bytes: w.optionBytes() + core.ValueBytes(w.Arms)}
	for i := range w.Arms {
		if a := &w.Arms[i]; a.Side == core.SideSend {
			d.Payload = quota.ChannelBytes
		} else if a.On.Kind == core.Once && d.Payload == 0 {
			d.Payload = quota.OnceBytes
		}
	}
	return d
}

// optionBytes returns the space that a waiter needs in addition to its arms.
func (w *Wait) optionBytes() int64 {
	const namedHoldSize = 128
	n := len(w.Note) + len(w.Trace) + len(w.Group)
	if w.Lineage != nil {
		n += len(w.Lineage.Site)
		for _, h := range w.Lineage.Holds {
			n += namedHoldSize + len(h.Site)
		}
	}
	return int64(n)
}

// A Forecast predicts the effect of an op on the current state.
type Forecast struct {
	Grows     bool         // the op's Demand applies
	OverQuota bool         // the quota on Demand.Payload has no room for the op
	Client    quota.Client // the client charged for the op
	HoldsJob  bool         // one of the client's sessions holds an unacknowledged element
	Backlog   int64        // size of the largest channel that the op sends to, in bytes
}

// Forecast predicts the effect of an op that has a Demand. The request ID is empty if the session has
// a stream.
func (m *Machine) Forecast(s core.SessionID, request string, op *Op) Forecast {
	if _, live := m.sessions.Live(s); !live {
		return Forecast{}
	}
	if _, isRetry := m.sessions.Request(s, request); isRetry {
		return Forecast{}
	}
	f, charge := Forecast{Grows: true, Client: m.sessions.Client(s)}, 0
	f.HoldsJob = m.channels.Deliveries(f.Client) > 0
	switch op.Type {
	case OpWait:
		for _, a := range op.Wait.Arms {
			if a.Side == core.SideSend {
				f.Backlog = max(f.Backlog, m.backlogOf(a.On))
			}
		}
		if len(op.Wait.Arms) == 1 {
			f.Grows, charge = m.forecastArm(op.Wait.Arms[0], op.Wait.Try)
			f.Grows = f.Grows || op.Wait.Arms[0].Ack && len(op.Wait.Note) > RecordSize // the hold keeps the note
		}
	case OpSendAll: // a quota rejects a batch only if the first element exceeds it
		first := op.Batch.Arm(op.Batch.Elements[0])
		f.Grows, charge = m.forecastArm(first, true)
		f.Backlog = m.backlogOf(first.On)
	case OpMap:
		f.Grows, charge = m.forecastStore(op.On, op.MapOp)
	case OpClose, OpSetPolicy, OpResize:
		f.Grows = !m.exists(op.On) || op.Policy != nil && op.Policy.DeadLetter != "" && !m.exists(channel.Named(op.Policy.DeadLetter))
	case OpProclaim, OpReleaseSlots:
		f.Grows = m.enlargesTarget(s, op)
	case OpLimiter: // even returning tokens creates a missing limiter
		f.Grows = op.LimiterOp.Verb != LimiterAdjust || op.LimiterOp.Tokens > 0 || !m.exists(op.On)
	case OpNack:
		_, f.OverQuota = m.ledger.Exceeds(f.Client, quota.ChannelBytes, op.Demand().Bytes)
	case OpKey:
		f.Grows, f.Client = m.forecastKeys(op.KeyOp), quota.Client(op.KeyOp.Client)
	default:
	}
	switch {
	case charge == 0:
	case op.Type == OpMap:
		_, f.OverQuota = m.ledger.Exceeds(f.Client, quota.MapBytes, int64(charge))
	default:
		f.OverQuota = m.ledger.RejectsSend(f.Client, quota.Send{Size: int64(charge), Backlog: f.Backlog, HoldsJob: f.HoldsJob})
	}
	return f
}

func (m *Machine) backlogOf(on core.Object) int64 {
	t, _ := m.channels.Traits(on)
	return t.Bytes + t.Held*channel.Overhead
}

// forecastArm reports whether an arm would grow the state, and returns a lower bound on the bytes that
// the call would be charged for.
func (m *Machine) forecastArm(a core.Arm, try bool) (grows bool, charge int) {
	t, exists := m.objects(a.On.Kind).Traits(a.On)
	switch {
	case receives(a), t.State != 0: // these count only if they wait, so that a backlog can be drained or a result read
		return !try && m.objects(a.On.Kind).Ready(a) != core.Ready, 0
	case a.Side == core.SideSend && (t.Limit > 0 || !exists && a.Limit > 0):
		return true, len(a.Value)
	}
	return true, 0
}

// forecastStore is like forecastArm for an op that can store a map entry.
func (m *Machine) forecastStore(on core.Object, op *table.Op) (grows bool, charge int) {
	old := m.doMapOp(on, table.Op{Verb: table.Load, Key: op.Key, Codec: op.Codec})
	exists := old.Value == 1
	switch {
	case old.Code != core.Done, op.Verb == table.CompareAndSwap && !exists:
		return false, 0
	case exists:
		return op.Verb != table.LoadOrStore && len(op.Value) > len(old.Data), 0
	}
	return true, len(op.Value)
}

// forecastKeys reports whether an op would add a key or a place in a lock's queue, or enlarge a key.
func (m *Machine) forecastKeys(op *keyop.Op) bool {
	plan := m.planKeyOp(op, 0)
	longer := func(text, old string) bool { return len(text) > max(len(old), RecordSize) }
	for _, k := range plan.Keys {
		l, _ := m.sessions.Lease(k.Session)
		switch {
		case op.Verb == keyop.Take && k.Holder == keyop.HolderNone:
			return true
		case k.Applied && (longer(op.Value, l.Key.Value) || op.Verb == keyop.Take && longer(op.Metadata, l.Metadata)):
			return true
		}
	}
	return op.Queue && plan.Status == keyop.OK && plan.NumApplied() == 0 && m.mayHavePlace(op)
}

// enlargesTarget reports whether an OpProclaim or OpReleaseSlots would enlarge its hold. In a session without a
// stream, only Apply resolves the target, so each of the session's holds is considered.
func (m *Machine) enlargesTarget(s core.SessionID, op *Op) bool {
	enlarges := func(id core.ID, h session.Hold) bool {
		if op.Type == OpProclaim {
			return h.Arms[0].On.Kind == core.Election && len(op.Value) > len(h.Arms[0].Value)
		}
		return isSemaphore(h.Arms[0]) && splitsRanges(m.locks.Slots(id, h.Arms[0].On), op.Slots)
	}
	if op.Target != 0 {
		id := core.ID{Session: s, Seq: op.Target}
		h, ok := m.sessions.Hold(id)
		return ok && enlarges(id, h)
	}
	for id, h := range m.sessions.HoldsOf(s) {
		if enlarges(id, h) {
			return true
		}
	}
	return false
}

// splitsRanges reports whether releasing slots would increase the number of a hold's ranges beyond a few.
func splitsRanges(held []lock.SlotRange, slots []int64) bool {
	const few = 4
	released, left := slices.Sorted(slices.Values(slots)), 0
	for _, r := range held {
		next, end := r.First, r.First+r.N
		for ; len(released) > 0 && released[0] < end; released = released[1:] {
			if released[0] > next {
				left++
			}
			next = max(next, released[0]+1)
		}
		if next < end {
			left++
		}
	}
	return left > max(len(held), few)
}
