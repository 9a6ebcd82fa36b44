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

// isDelegable reports whether an arm is eligible for delegation.
func isDelegable(a core.Arm) bool { return a.On.Kind == core.Lock && !a.Shared }

// withdraw ends the delegation of every lock in arms. It is called when another call requests those
// locks (rule F3).
func (m *Machine) withdraw(arms []core.Arm) {
	for _, a := range arms {
		if a.On.Kind != core.Lock {
			continue
		}
		for id := range m.locks.Holders(a.On) {
			m.withdrawFrom(id)
			break // a delegated lock has only one holder
		}
	}
}

func (m *Machine) withdrawFrom(id core.ID) {
	h, _ := m.sessions.Hold(id)
	if !h.Arms[0].Delegated {
		return
	}
	h.Arms = slices.Clone(h.Arms) // snapshots may share them
	h.Arms[0].Delegated = false
	m.sessions.UpdateHold(id, h)
	m.emitHold(id, h)
}
