package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
)

// These constants are state machine versions. A cluster starts using a version when it applies the
// corresponding Upgrade command (rule H2).
//
//	2  adds Checkpoint, HashReport, restores and OpRefuse; snapshots record their version
//	3  derives session IDs and revisions after a restore from the time of the restore
//	4  makes several additions; see the constants below
//	5  adds lock delegation
//	6  adds limiters, slots, groups, minimum holds, expiring results, delayed elements and retry policies
//	7  adds Redis keys
//	8  adds revocation of single holds
//	9  adds quotas, a reserve above the old limits, idle timeouts, cleanups, element timestamps and key stamps;
//	   bounds the work per entry (rule H4); requeues an element without counting the attempt, even without a retry policy;
//	   denies new holds to an idle revoked session; stores expiring once results for their waiters
//	10 limits bulk deletions and purges to their previews; protects a shard set's semaphore while a shard is held;
//	   applies each limit only to calls that use its resource; adds bulk sends and Arm.Notify;
//	   spreads the expiry of many holds over several entries
const (
	// Version is the latest version that this build supports.
	Version = 10

	firstVersion = 1 // used until the first Upgrade

	VersionOfOpRefuse        = 2  // adds OpRefuse
	VersionOfSkipRestoreWait = 4  // adds SkipRestoreWait
	VersionOfWallTime        = 4  // adds WallTime
	VersionOfChannels        = 4  // adds channel resizing, and moves repeatedly returned elements to the back
	VersionOfEmptyKeys       = 4  // allows the empty string as a map key
	VersionOfDelegation      = 5  // adds delegated arms
	VersionOfKeys            = 7  // adds OpKey and EndPlaces
	VersionOfRevokeHold      = 8  // adds RevokeHold
	VersionOfStamps          = 9  // adds keyop.MatchStamp
	VersionOfExactCleanup    = 10 // adds DeleteListed and Purge.Keep

	// These are in package core, because clients need them too.
	VersionOfQuotas   = core.VersionOfQuotas
	VersionOfLimiters = core.VersionOfLimiters

	versionOfNumbers  = 3 // continues session ids and revisions from the time of a restore
	versionOfAnyLimit = 4 // accepts any limit for a semaphore after a resize
	versionOfSources  = 4 // remembers the clusters that the state comes from
	versionOfReplaced = 4 // limits stored results so that they fit in the response to an Attach that replaces a session

	// versionOfBounds is the version that limits the work per log entry. It makes four changes:
	//   - All deadlock searches in an entry share one budget.
	//   - If a search runs out of budget, a semaphore waiter may still move up in its queue (rule D6).
	//   - A waiting select rechecks only the objects that changed.
	//   - A dead-letter channel is treated as full shortly before it reaches its size limit.
	versionOfBounds = 9

	versionOfRequeue     = 9 // an unused hold does not count as an attempt, even without a retry policy
	versionOfIdleRevoked = 9 // rejects new waits in an idle, revoked session without a stream
	versionOfOnceResults = 9 // a waiter receives a once's result even if it expires before the client reattaches

	versionOfShardGuard   = 10 // rule E13
	versionOfExpiryBudget = 10 // adds maxExpiryChanges (rule A2)
	versionOfExactLimits  = 10 // a limit rejects only calls that use its resource (rules B3 and Q5)
)

// upgrade raises the version that the cluster may use. It never lowers it.
func (m *Machine) upgrade(c *Upgrade) core.Code {
	if c.Version < firstVersion || c.Version > Version {
		return core.Invalid
	}
	if m.version < core.VersionOfSlots && c.Version >= core.VersionOfSlots {
		m.assignAllSlots()
	}
	m.version = max(m.version, c.Version)
	m.upgradeLedger()
	return core.Done
}

// upgradeLedger enables the quota rules of the current version.
func (m *Machine) upgradeLedger() {
	if m.version >= VersionOfQuotas {
		m.ledger.AddReserve()
	}
	if m.version >= versionOfExactLimits {
		m.ledger.SetExact()
	}
}

// Version returns the state machine version that the op requires. If the op uses only features that
// predate version 6, Version returns 1. An op must not be proposed until the cluster uses the required
// version, because an older node would either stop or compute a different result.
func (op *Op) Version() uint64 {
	if op.Type == OpSendAll {
		return core.VersionOfSendAll
	}
	if op.Type == OpKey {
		if op.KeyOp != nil && op.KeyOp.Match == keyop.MatchStamp {
			return VersionOfStamps
		}
		return VersionOfKeys
	}
	w := &op.Wait
	limiters := op.Type >= OpLimiter || op.Unused || op.Keep != 0 || op.On.Kind == core.Limiter ||
		w.Group != "" || w.MinHold != 0 || w.FailFast
	for i := range w.Arms {
		a := &w.Arms[i]
		if a.Notify {
			return core.VersionOfNotify
		}
		limiters = limiters || a.On.Kind == core.Limiter || a.Rate != 0 || a.After != 0
	}
	if op.IdleTimeout != 0 {
		return VersionOfQuotas
	}
	if limiters {
		return VersionOfLimiters
	}
	return firstVersion
}
