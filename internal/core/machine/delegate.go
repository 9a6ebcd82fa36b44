package machine

import (
	"slices"

	"coordd.dev/internal/core"
)

// mayDelegate reports whether the arms of a wait are delegated only as rule F2 allows.
func (m *Machine) mayDelegate(id core.ID, op *Wait) bool {
	if !slices.ContainsFunc(op.Arms, func(a core.Arm) bool { return a.Delegated }) {
		return true
	}
	return len(op.Arms) == 1 && op.Commit != core.CommitAll && isDelegable(op.Arms[0]) &&
		op.LockDelay == 0 && op.MinHold == 0 && !m.sessions.Unary(id.Session)
}

// isDelegable reports whether the hold of an arm can be delegated.
func isDelegable(a core.Arm) bool { return a.On.Kind == core.Lock && !a.Shared }

// withdraw withdraws the delegations of all locks among the objects of some arms, for which another
// call waits or was refused (rule F3).
func (m *Machine) withdraw(arms []core.Arm) {
	for _, a := range arms {
		if a.On.Kind != core.Lock {
			continue
		}
		for id := range m.locks.Holders(a.On) {
			m.withdrawFrom(id)
			break // a delegated hold is the only one of its lock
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
