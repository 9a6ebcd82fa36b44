package machine

import (
	"slices"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
)

// This file contains the code that lets the machine behave like an earlier version. A data directory holds a
// snapshot and the log entries that follow it. A node must replay those entries under the rules of the version
// that first applied them, so converting the snapshot cannot replace this code.
//
// A rule that merely differs between versions is not here. It stays where it is implemented, as a comparison of
// Machine.version with a constant of package core.
//
// The reference model knows only the versions that a cluster can serve. TestReleasedBehavior and the scenarios in
// testdata protect the earlier ones.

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
	if op.hasIndexes() || op.Type == OpNack && op.Unused {
		return core.VersionOfPrefetch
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
		if a.Prefetch != 0 {
			return core.VersionOfPrefetch
		}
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

// assignAllSlots runs when the cluster upgrades to core.VersionOfSlots. It assigns a slot number to
// every semaphore permit that is already held, and notifies the holders.
func (m *Machine) assignAllSlots() {
	for id, h := range m.sessions.Holds() {
		if !slices.ContainsFunc(h.Arms, isSemaphore) {
			continue
		}
		m.assignSlots(id, h.Arms)
		if h.DelayedUntil == 0 {
			m.emitHold(id, h)
		}
	}
}

// magic returns the first line of a snapshot, which names the format of the version in use.
func (m *Machine) magic() string {
	switch {
	case m.version >= core.VersionOfExactRetries:
		return magic10
	case m.version >= core.VersionOfQuotas:
		return magic9
	case m.version >= core.VersionOfKeys:
		return magic8
	case m.version >= core.VersionOfLimiters:
		return magic7
	case m.version >= core.VersionOfSources:
		return magic6
	case m.version > core.FirstVersion:
		return magic5
	case m.hasRestoreState():
		return magic4
	}
	return magic3
}

// Sessions lists all live sessions except those that represent Redis keys. The command is expensive
// because it scans every hold and waiter. Only releases up to 0.2.0 propose it. View.Sessions returns
// the same list without blocking the log.
type Sessions struct{}

func (*Sessions) command() {}

// DeleteObjects deletes the next batch of objects that have From's kind and whose names begin with Prefix. It skips
// objects that are in use. It can delete more than its preview counted, so DeleteListed replaces it as of
// core.VersionOfExactCleanup.
type DeleteObjects struct {
	From   core.Object // the object to start at; its name must not sort before Prefix
	Prefix string
}

func (*DeleteObjects) command() {}

func (m *Machine) deleteObjects(c *DeleteObjects) (r StepResult) {
	if m.version < core.VersionOfQuotas || !c.From.Kind.Stored() {
		return r
	}
	objects, work := m.objects(c.From.Kind), int64(0)
	for on, ok := objects.First(c.From); ok && strings.HasPrefix(on.Name, c.Prefix); on, ok = objects.First(on.Next()) {
		if work >= stepBytes {
			return StepResult{r.Removed, r.Left, &DeleteObjects{on, c.Prefix}}
		}
		if work += recordBytes; m.inUse(on) {
			r.Left++
			continue
		}
		if on.Kind == core.Channel { // purging a large channel takes several steps
			_, bytes := m.purgeElements(&Purge{Name: on.Name, Last: m.channels.LastElement(on)})
			if work += bytes; m.Traits(on).Held > 0 {
				return StepResult{r.Removed, r.Left, &DeleteObjects{on, c.Prefix}}
			}
		}
		work += m.deleteWork(on)
		m.remove(core.ID{}, on)
		r.Removed++
	}
	return r
}
