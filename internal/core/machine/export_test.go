package machine

import "coordd.dev/internal/core"

// FillLocks gives a lock n holders that belong to no session, much faster than calls could. No lock may be
// held before, and Check fails afterwards.
func (m *Machine) FillLocks(n int) bool {
	return m.locks.Rehold(n, func(yield func(core.ID, core.Arm) bool) {
		id, arm := core.ID{Session: 1 << 60}, core.Arm{On: lockNamed("filled"), N: 1, Shared: true}
		for range n {
			if id.Seq++; !yield(id, arm) {
				return
			}
		}
	})
}

// ListSessions returns the result of a Sessions command without an entry.
func (m *Machine) ListSessions() SessionList { return m.listSessions() }
