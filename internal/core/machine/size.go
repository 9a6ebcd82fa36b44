package machine

import (
	"unsafe"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/keyop"
	"coordd.dev/internal/core/quota"
	"coordd.dev/table"
)

// This file tells the leader how large the state is and how an op would grow it, so that the leader can reject the
// op before proposing it. Apply does not use these estimates, so they can differ between builds.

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
	Bytes   int64 // total length of its values and notes

	Finishes bool // the op completes work that is already in progress
}

// Demand returns the op's demand without consulting the state.
func (op *Op) Demand() Demand {
	switch op.Type {
	case OpWait:
		return op.Wait.demand()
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
		if l := op.LimiterOp; l.Verb != LimiterCancel && (l.Verb != LimiterAdjust || l.Tokens > 0) {
			return Demand{Records: 1}
		}
	case OpKey:
		if k := op.KeyOp; k.Verb == keyop.Take {
			return Demand{Records: 2 * int64(len(k.Names)), Bytes: int64(len(k.Names) * len(k.Value))}
		}
	default:
	}
	return Demand{}
}

func (w *Wait) demand() Demand {
	d := Demand{Records: int64(len(w.Arms)), Bytes: int64(len(w.Note)) + core.ValueBytes(w.Arms)}
	for i := range w.Arms {
		if a := &w.Arms[i]; a.Side == core.SideSend {
			d.Payload = quota.ChannelBytes
		} else if a.On.Kind == core.Once && d.Payload == 0 {
			d.Payload = quota.OnceBytes
		}
	}
	return d
}

// A Forecast predicts the effect of an op on the current state.
type Forecast struct {
	Grows     bool         // the op's Demand applies
	OverQuota bool         // the quota on Demand.Payload would reject the op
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
			f.Grows, charge = m.forecastArm(op.Wait.Arms[0])
		}
	case OpSendAll: // a quota rejects a batch only if the first element exceeds it
		first := op.Batch.Arm(op.Batch.Elements[0])
		f.Grows, charge = m.forecastArm(first)
		f.Backlog = m.backlogOf(first.On)
	case OpMap:
		f.Grows, charge = m.forecastStore(op.On, op.MapOp)
	case OpClose, OpSetPolicy, OpResize:
		f.Grows = !m.exists(op.On)
	case OpKey: // a Take of a held lock either fails or extends the key, so it adds nothing
		f.Grows, f.Client = false, quota.Client(op.KeyOp.Client)
		for _, name := range op.KeyOp.Names {
			_, held := m.locks.NextHolder(core.Object{Kind: core.Lock, Name: name}, core.ID{})
			f.Grows = f.Grows || !held
		}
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
func (m *Machine) forecastArm(a core.Arm) (grows bool, charge int) {
	t, exists := m.objects(a.On.Kind).Traits(a.On)
	switch {
	case t.State != 0: // the channel is closed or the once has a result, so the call returns immediately
		return false, 0
	case receives(a): // a receive that can proceed never counts as growth, so that a backlog can be drained
		return t.Held <= t.Unacked+t.Delayed+t.Aside, 0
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
