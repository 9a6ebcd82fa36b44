package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/wire"
)

// This file deletes semaphores and maps whose idle timeout has expired (rule E12).

// An idleTimer is the stored timer state of an object that has an idle timeout.
type idleTimer struct {
	timeout int64 // nanoseconds
	at      core.Clock
}

func (t idleTimer) Append(b []byte) []byte { return wire.AppendInt(wire.AppendInt(b, t.timeout), t.at) }

func decodeIdleTimer(d *wire.Decoder) (core.Object, idleTimer) {
	return core.DecodeObject(d), idleTimer{d.Int(), core.Clock(d.Int())}
}

// executeWithIdleTimeout executes an op, and applies the op's idle timeout to each semaphore or map that
// the op creates.
func (m *Machine) executeWithIdleTimeout(id core.ID, op *Op) {
	if op.IdleTimeout < int64(core.MinIdleTimeout) || op.IdleTimeout > int64(core.MaxKeep) {
		m.answer(id, core.Invalid, int64(core.MaxKeep))
		return
	}
	var missing []core.Object
	if op.Type == OpMap && !m.exists(op.On) {
		missing = append(missing, op.On)
	}
	for _, a := range op.Wait.Arms {
		if isSemaphore(a) && !m.exists(a.On) {
			missing = append(missing, a.On)
		}
	}
	m.dispatch(id, op)
	for _, on := range missing {
		if m.exists(on) {
			m.startIdleTimer(on, op.IdleTimeout)
		}
	}
}

// exists reports whether anything is stored for an object.
func (m *Machine) exists(on core.Object) bool {
	_, ok := m.objects(on.Kind).Traits(on)
	return ok
}

func (m *Machine) startIdleTimer(on core.Object, timeout int64) {
	m.idle.Put(on, idleTimer{timeout, m.clock + core.Clock(timeout)})
	m.updateTimer(on)
}

// stopIdleTimer removes an object's idle timeout.
func (m *Machine) stopIdleTimer(on core.Object) {
	m.idle.Delete(on)
	m.updateTimer(on)
}

// HasIdleTimeout reports whether an object has an idle timeout. Reading such a map restarts its timer, which requires a
// log entry.
func (m *Machine) HasIdleTimeout(on core.Object) bool {
	_, ok := m.idle.Get(on)
	return ok
}

// markUsed restarts an object's idle timer, if it has one.
func (m *Machine) markUsed(on core.Object) {
	if on.Kind != core.Semaphore && on.Kind != core.Map {
		return
	}
	if t, ok := m.idle.Get(on); ok {
		m.startIdleTimer(on, t.timeout)
	}
}

// fireIdleTimer deletes an object unless it has holders or waiters. It returns the number of map entries that
// it deleted.
func (m *Machine) fireIdleTimer(on core.Object) int64 {
	entries := m.Traits(on).Held
	if code, _ := m.remove(core.ID{}, on); code != core.Done {
		m.markUsed(on)
		return 0
	}
	return entries
}

// takeOverIdleTimers restarts the idle timers of objects restored from a backup. Each gets its full timeout,
// counted from the time when clients can use the cluster again.
func (m *Machine) takeOverIdleTimers(from *Machine, wait int64) {
	for on, t := range from.idle.All() {
		m.idle.Put(on, idleTimer{t.timeout, m.clock + core.Clock(wait+t.timeout)})
	}
}
