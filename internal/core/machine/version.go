package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/keyop"
)

// Versions of the machine. A cluster uses a version once an Upgrade to it is in the log (rule H2).
//
//	2  adds Checkpoint, HashReport, restores and OpRefuse; snapshots name their version
//	3  after a restore, session ids and revisions continue from the time of the restore
//	4  several additions: see the constants below
//	5  delegates locks
//	6  adds limiters, slots, groups, minimum holds, results that expire, delayed elements and retry policies
//	7  adds the keys of Redis clients
//	8  revokes single holds
//	9  adds quotas, a reserve above the old limits, idle timeouts, cleanups, the times of elements and the stamps of keys;
//	   bounds the work of an entry (rule H4); returns an element without counting the attempt, also without a retry policy;
//	   gives an idle revoked session no further hold; stores the result of a once that expires for its waiters
//	10 limits bulk deletions and purges to their previews; keeps the semaphore of a set of shards while a shard is held
const (
	// Version is the latest version that this build knows.
	Version = 10

	firstVersion = 1 // used until the first Upgrade

	VersionOfOpRefuse        = 2  // adds OpRefuse
	VersionOfSkipRestoreWait = 4  // adds SkipRestoreWait
	VersionOfWallTime        = 4  // adds WallTime
	VersionOfChannels        = 4  // resizes channels, and puts elements that return repeatedly behind the others
	VersionOfEmptyKeys       = 4  // allows the empty string as a key of a map
	VersionOfDelegation      = 5  // knows delegated arms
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
	versionOfReplaced = 4 // limits stored results to what fits into the answer to an Attach that replaces a session

	// versionOfBounds limits the searches for deadlocks in one entry, moves a waiter up even if its search is too
	// large, tries a select only for objects that have changed, and stops filling a dead-letter channel a little earlier.
	versionOfBounds = 9

	versionOfRequeue     = 9 // an unused hold is no attempt, also in a channel without a retry policy
	versionOfIdleRevoked = 9 // refuses new waits of a revoked session without a stream that neither holds nor waits
	versionOfOnceResults = 9 // a waiter gets the result of a once also if that expires before the client attaches again

	versionOfShardGuard = 10 // rule E13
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
	if m.version >= VersionOfQuotas {
		m.ledger.AddReserve()
	}
	return core.Done
}

// Version returns the latest version from VersionOfLimiters on of which the op uses a feature, and otherwise
// the first version. An op must not enter the log before the cluster uses its version: older nodes would
// stop at it, or get another result.
func (op *Op) Version() uint64 {
	if op.IdleTimeout != 0 {
		return VersionOfQuotas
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
		limiters = limiters || a.On.Kind == core.Limiter || a.Rate != 0 || a.After != 0
	}
	if limiters {
		return VersionOfLimiters
	}
	return firstVersion
}
