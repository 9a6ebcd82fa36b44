package machine

import (
	"slices"

	"coordd.dev/internal/core"
)

// mayDelegate returns false if a call requests delegation but is not eligible for it (rule F2).
func (m *Machine) mayDelegate(id core.ID, op *Wait) bool {
	if !slices.ContainsFunc(op.Arms, func(a core.Arm) bool { return a.Delegated }) {
		return true
	}
	return len(op.Arms) == 1 && op.Commit != core.CommitAll && isDelegable(op.Arms[0]) &&
		op.LockDelay == 0 && op.MinHold == 0 && !m.sessions.Unary(id.Session)
}

// mayNotify returns false if a call sets Arm.Notify but is not eligible for it (rule F13).
func (m *Machine) mayNotify(id core.ID, op *Wait) bool {
	return !slices.ContainsFunc(op.Arms, func(a core.Arm) bool {
		return a.Notify && (!isDelegable(a) || a.Delegated || op.Commit == core.CommitAll || m.sessions.Unary(id.Session))
	})
}

// notifies reports whether the holder of an arm must be told when another call requests its lock.
func notifies(a *core.Arm) bool { return a.Delegated || a.Notify }

// isDelegable reports whether an arm is eligible for delegation.
func isDelegable(a core.Arm) bool { return a.On.Kind == core.Lock && !a.Shared }

// withdraw ends the delegation of every lock in arms, and notifies the holders that set Arm.Notify. It
// is called when another call requests those locks (rules F3 and F13).
func (m *Machine) withdraw(arms []core.Arm) {
	for _, a := range arms {
		if a.On.Kind != core.Lock {
			continue
		}
		for id := range m.locks.Holders(a.On) {
			m.withdrawFrom(id)
			break // an exclusive lock has only one holder
		}
	}
}

func (m *Machine) withdrawFrom(id core.ID) {
	h, _ := m.sessions.Hold(id)
	if !notifies(&h.Arms[0]) {
		return
	}
	h.Arms = slices.Clone(h.Arms) // snapshots may share them
	h.Arms[0].Delegated, h.Arms[0].Notify = false, false
	m.sessions.UpdateHold(id, h)
	if h.DelayedUntil == 0 { // otherwise only a lock-delay or minimum hold time remains
		m.emitHold(id, h)
	}
}
