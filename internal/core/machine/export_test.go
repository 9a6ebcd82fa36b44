package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
)

// FillLocks gives a lock n holders that belong to no session, much faster than calls could. No lock may be
// held before, and Check fails afterwards.
func (m *Machine) FillLocks(n int) bool {
	m.ledger.Add(quota.Nobody, quota.Holds, int64(n))
	return m.locks.Rehold(n, func(yield func(core.ID, core.Arm) bool) {
		id, arm := core.ID{Session: 1 << 60}, core.Arm{On: lockNamed("filled"), N: 1, Shared: true}
		for range n {
			if id.Seq++; !yield(id, arm) {
				return
			}
		}
	})
}

// Copy returns an independent machine with the same state.
func (m *Machine) Copy() *Machine {
	c := &m.Snapshot().m
	c.uncheckedArms = map[core.ID][]int{}
	return c
}

// Searched returns how many edges the searches for deadlocks have followed in the last entry.
func (m *Machine) Searched() int64 { return int64(m.searched) }

// HasRestoreState reports whether anything is left of a restore.
func (m *Machine) HasRestoreState() bool { return m.hasRestoreState() }

// Charge adds to a client's usage without creating anything. Check fails afterwards.
func (m *Machine) Charge(c quota.Client, r quota.Resource, n int64) { m.ledger.Add(c, r, n) }

// SetStagedSize pretends that a restore has received n bytes. Check fails afterwards.
func (m *Machine) SetStagedSize(n int64) { m.staged.size = n }
