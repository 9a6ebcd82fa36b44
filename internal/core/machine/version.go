package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
)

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

// upgradeLedger enables the rules of the current version that the ledger and the tables implement.
func (m *Machine) upgradeLedger() {
	if m.version >= core.VersionOfQuotas {
		m.ledger.AddReserve()
	}
	if m.version >= core.VersionOfExactLimits {
		m.ledger.SetExact()
	}
	if m.version >= core.VersionOfOverdrafts {
		m.ledger.EnableJobOverdraft()
	}
	if m.version >= core.VersionOfResultData {
		m.sessions.EnableDataLimits()
	}
	if m.version >= core.VersionOfLastingCuts {
		m.waitGroups.KeepCuts()
	}
	if m.version >= core.VersionOfExactRetries {
		m.sessions.TrackUsedIDs()
	}
	if m.version >= core.VersionOfBacklogs {
		m.channels.EnableBacklogs()
	}
	if m.version >= core.VersionOfJobs {
		m.channels.TrackJobs()
	}
}

// Version returns the state machine version that the op requires. If the op uses only features that
// predate version 6, Version returns 1. An op must not be proposed until the cluster uses the required
// version, because an older node would either stop or compute a different result.
func (op *Op) Version() uint64 {
	if op.Unfinished {
		return core.VersionOfLastingCuts
	}
	if op.OverLimit || op.OmitReason {
		return core.VersionOfJobs
	}
	if op.Type == OpSendAll {
		return core.VersionOfSendAll
	}
	if op.Type == OpKey {
		if op.KeyOp != nil && op.KeyOp.Match == keyop.MatchStamp {
			return core.VersionOfStamps
		}
		return core.VersionOfKeys
	}
	w := &op.Wait
	limiters := op.Type >= OpLimiter || op.Unused || op.Keep != 0 || op.On.Kind == core.Limiter ||
		w.Group != "" || w.MinHold != 0 || w.FailFast
	notify := false
	for i := range w.Arms {
		a := &w.Arms[i]
		if a.Fresh {
			return core.VersionOfJobs
		}
		notify = notify || a.Notify
		limiters = limiters || a.On.Kind == core.Limiter || a.Rate != 0 || a.After != 0
	}
	if notify {
		return core.VersionOfNotify
	}
	if op.IdleTimeout != 0 {
		return core.VersionOfQuotas
	}
	if limiters {
		return core.VersionOfLimiters
	}
	return core.FirstVersion
}
