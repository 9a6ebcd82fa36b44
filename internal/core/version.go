package core

const (
	// OldestServed is the state machine version of the previous release. A leader serves no call below it.
	OldestServed = 11

	// LatestVersion is the latest state machine version that this build supports.
	LatestVersion = 12
)

// These constants give the state machine version that introduced each feature or rule. A cluster starts
// using a version when it applies the corresponding Upgrade command (rule H2). Stored logs depend on the
// behaviour of every released version, so the code for an older version can never be deleted.
const (
	FirstVersion = 1 // used until the first Upgrade

	// Version 2 adds OpRefuse, Checkpoint, HashReport and the commands that restore a backup.

	VersionOfNumbers = 3 // derives session IDs and revisions after a restore from the time of the restore

	VersionOfChannels  = 4 // adds channel resizing, and moves repeatedly returned elements to the back
	VersionOfEmptyKeys = 4 // allows the empty string as a map key
	VersionOfAnyLimit  = 4 // accepts any limit for a semaphore after a resize
	VersionOfSources   = 4 // records the clusters that the state was restored from
	VersionOfReplaced  = 4 // limits stored results so that they fit in the response to an Attach that replaces a session
	// Version 4 also adds SkipRestoreWait and WallTime.

	// Version 5 adds delegated arms.

	VersionOfLimiters   = 6 // adds rate limiters
	VersionOfSlots      = 6 // numbers semaphore permits
	VersionOfGroups     = 6 // adds groups of waiters that take turns
	VersionOfOnceExpiry = 6 // adds once results that expire
	// Version 6 also adds minimum hold times, delayed channel elements, retry policies, dead letters and unused
	// deliveries.

	VersionOfKeys = 7 // adds Redis keys: OpKey and EndPlaces

	VersionOfRevokeHold = 8 // adds RevokeHold

	VersionOfQuotas        = 9 // adds quotas, a reserve above the old limits, idle timeouts, cleanups and element timestamps
	VersionOfStamps        = 9 // adds keyop.MatchStamp
	VersionOfLargeRestores = 9 // removes the size limit on restored snapshots
	VersionOfRequeue       = 9 // an unused hold does not count as an attempt, even without a retry policy
	VersionOfIdleRevoked   = 9 // rejects new waits in an idle, revoked session without a stream
	VersionOfOnceResults   = 9 // a waiter receives a once's result even if it expires before the client reattaches

	// VersionOfBounds is the version that limits the work per log entry (rule H4). It makes four changes:
	//   - All deadlock searches in an entry share one budget.
	//   - If a search runs out of budget, a semaphore waiter may still move up in its queue (rule D6).
	//   - A waiting select rechecks only the objects that changed.
	//   - A dead-letter channel is treated as full shortly before it reaches its size limit.
	VersionOfBounds = 9

	VersionOfSendAll      = 10 // adds bulk sends
	VersionOfNotify       = 10 // adds Arm.Notify
	VersionOfExactCleanup = 10 // limits bulk deletions and purges to their previews: DeleteListed and Purge.Keep
	VersionOfShardGuard   = 10 // protects a shard set's semaphore while a shard is held (rule E13)
	VersionOfExpiryBudget = 10 // spreads the expiry of many holds over several entries (rule A2)
	VersionOfExactLimits  = 10 // a limit rejects only calls that use its resource (rules B3 and Q5)

	VersionOfTokenGap   = 11 // a restore skips fencing tokens if they were ahead of the clock (rule C1)
	VersionOfRetryCheck = 11 // rejects a different call with the request ID of a wait or hold (rule B6)
	VersionOfPostponing = 11 // a job that fails because the cluster is full does not use up an attempt (rule E11)
	VersionOfOverdrafts = 11 // a client that holds a job may exceed the limits on channel bytes (rule Q7)
	VersionOfResultData = 11 // limits the data in stored results, and writes equal data to snapshots once (rule B10)
	VersionOfLockDelays = 11 // a lock-delay survives a condition variable's Wait, and applies after a revocation (rule E1)
	VersionOfLostTasks  = 11 // ChangeCutShort reports how many tasks were lost (rule E4)

	VersionOfLastingCuts  = 12 // a wait group stays cut short until it is deleted; adds Op.Unfinished (rule E4)
	VersionOfExactRetries = 12 // a request ID identifies one call for at least a TTL (rule B6)
	VersionOfRevokedWaits = 12 // a revoked session without a stream acquires nothing (rule A6)
	VersionOfBacklogs     = 12 // raises the maximum capacity of a channel, and adds SetChannelLimit (rule E7)
	VersionOfJobs         = 12 // tracks failed jobs; adds Arm.Fresh, Op.OverLimit, Op.OmitReason and RemoveJob (rule E15)
	VersionOfJobWaits     = 12 // a client may exceed its quota of waits by the number of jobs that it holds (rule Q7)
	VersionOfPrefetch     = 12 // adds Arm.Prefetch, and isolates jobs that may crash their workers (rules E16 and E17)
)

// VersionOfUnloggedReads is the version from which every node accepts unlogged reads on a stream (rule B11). They do
// not affect the state machine.
const VersionOfUnloggedReads = 12
