package machine

import "coordd.dev/internal/core"

const (
	// Version is the latest state machine version that this build supports. Package core lists what each
	// version introduced, and TestReleasedBehavior checks that released versions never change.
	Version = core.LatestVersion
)

// upgrade raises the version that the cluster may use. It never lowers it.
func (m *Machine) upgrade(c *Upgrade) core.Code {
	if c.Version < core.FirstVersion || c.Version > Version {
		return core.Invalid
	}
	if m.version < core.VersionOfSlots && c.Version >= core.VersionOfSlots {
		m.assignAllSlots()
	}
	m.version = max(m.version, c.Version)
	m.upgradeLedger()
	return core.Done
}
