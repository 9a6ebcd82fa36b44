package main

import (
	"fmt"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/clientsession"
)

// A coverage counts how often the simulation has reached each situation.
type coverage [numSituations]int

type situation int

const (
	reachedCut situation = iota
	reachedLateFrame
	reachedHalfOpen
	reachedElected
	reachedDeposed
	reachedOutage
	reachedPausedOut
	reachedUnknown
	reachedLateCommit
	reachedTruncated
	reachedDouble
	reachedAgain
	reachedDropped
	reachedGap
	reachedRestart
	reachedReplayed
	reachedCrash
	reachedJump
	reachedRenewalLost
	reachedRenewalRevoked
	reachedRevoked
	reachedRevokedNow
	reachedRecalled
	reachedHoldRecalled
	reachedHoldTaken
	reachedCrossedTaking
	reachedLateOpen
	reachedReplacedNamed
	reachedGrantedAgain
	reachedAllGranted
	reachedEndTogether
	reachedEndRacesGrant
	reachedLockDelay
	reachedLostExpired
	reachedLostPaused
	reachedLostRevoked
	reachedLostEnded
	reachedReleaseLost
	reachedBusy
	reachedTimedOut
	reachedNoLongerFits
	reachedWorkGoesOn
	reachedTerm
	reachedProclaimed
	reachedTransferred
	reachedTransferRefused
	reachedPriority
	reachedCallAgain
	reachedCallLost
	reachedJoined
	reachedAnsweredAgain
	reachedEndFirst
	reachedTooLate
	reachedForgotten
	reachedForgottenRefused
	reachedCallerLost
	reachedCallerRevoked
	reachedCallerCrash
	reachedWatchMoved
	reachedWatchSkipped
	reachedMet
	reachedMetSelect
	reachedSentAhead
	reachedRedelivered
	reachedAcked
	reachedDeliveryOfDead
	reachedClosedOnSenders
	reachedClosedOnReceivers
	reachedDrained
	reachedSettledForOther
	reachedBelowZero
	reachedGroupCut
	reachedCutShort
	reachedOpened
	reachedRunnerDeposed
	reachedCompletedForWaiters
	reachedResultRead
	reachedSignalled
	reachedBroadcast
	reachedSignalOfNobody
	reachedSignalPassed
	reachedSwapped
	reachedNotSwapped
	reachedRemoved
	reachedRemoveRefused
	reachedLineage
	reachedDeadlock
	reachedCycle
	reachedDeadlockLater
	reachedMapWatched
	reachedFull
	reachedRestored
	reachedRestoredUsed
	reachedOrdered
	reachedBatchCut
	reachedBatchReceived
	reachedDelegated
	reachedTakenUp
	reachedTakenUpTooLate
	reachedWithdrawn
	reachedWithdrawnIdle
	reachedIdleReleased
	reachedIdleLost
	reachedUpgraded
	reachedTooNew
	reachedRefilled
	reachedFailedFast
	reachedBurstLowered
	reachedDebt
	reachedReservedBehind
	reachedReservationDue
	reachedReservationCancelled
	reachedRateChanged
	reachedNumbered
	reachedScatteredSlots
	reachedSlotReleased
	reachedTurn
	reachedMovedUp
	reachedMinHold
	reachedMinHoldOfDead
	reachedUnusedMinHold
	reachedOnceExpired
	reachedDelayOver
	reachedDelayedInClosed
	reachedBackoffGrown
	reachedUnusedElement
	reachedRejected
	reachedDeadByCrash
	reachedDeadLetter
	reachedMovedLater
	reachedRedriven
	reachedRedrivenAside
	reachedFailedSkipped
	reachedOverLimit
	reachedUnresponsive
	reachedJobRemoved
	reachedRemovedDropped
	reachedRestoredTimer
	reachedRestoredLimiter
	reachedKeyTooNew
	reachedRefusedByLeader
	reachedSeveralKeys
	reachedRivalRefused
	reachedTakeBehindWaiter
	reachedOwnKeyFound
	reachedKeyShortened
	reachedKeyExpired
	reachedKeyRevoked
	reachedUndone
	reachedUndoTooLate
	reachedPlaceCollected
	reachedTurnMissed
	reachedPlaceEnded
	reachedEndPlacesLate
	reachedKeyRestored
	numSituations
)

var situationNames = [numSituations]string{ //nolint:gochecknoglobals // a table that never changes
	reachedCut:                  "stream cut",
	reachedLateFrame:            "frame from an earlier stream refused",
	reachedHalfOpen:             "half-open stream",
	reachedElected:              "node elected",
	reachedDeposed:              "replaced leader continued for a while",
	reachedOutage:               "no leader for a while",
	reachedPausedOut:            "paused leader replaced",
	reachedUnknown:              "result of a proposal unknown",
	reachedLateCommit:           "entry committed by the next leader",
	reachedTruncated:            "entry lost with its leader",
	reachedDouble:               "command twice in an entry",
	reachedAgain:                "command repeated in a later entry",
	reachedDropped:              "frame dropped",
	reachedGap:                  "frame refused after a dropped one",
	reachedRestart:              "node restarted from a snapshot",
	reachedReplayed:             "node restarted from an old snapshot",
	reachedCrash:                "client died",
	reachedJump:                 "clock jumped",
	reachedRenewalLost:          "renewal lost",
	reachedRenewalRevoked:       "renewal refused: revoked",
	reachedRevoked:              "session revoked",
	reachedRevokedNow:           "session revoked at once",
	reachedHoldRecalled:         "one hold revoked",
	reachedHoldTaken:            "one hold revoked at once",
	reachedCrossedTaking:        "op about a hold that was just taken away",
	reachedRecalled:             "hold recalled",
	reachedLateOpen:             "session opened after its own deadline",
	reachedReplacedNamed:        "results of a replaced session",
	reachedGrantedAgain:         "hold granted again",
	reachedAllGranted:           "LockAll granted",
	reachedEndTogether:          "several sessions ended in one entry",
	reachedEndRacesGrant:        "call ended while its grant was under way",
	reachedLockDelay:            "lock-delay",
	reachedLostExpired:          "lost: expired",
	reachedLostPaused:           "lost: paused",
	reachedLostRevoked:          "lost: revoked",
	reachedLostEnded:            "lost: ended by the cluster",
	reachedReleaseLost:          "change of a hold that was lost",
	reachedBusy:                 "Try refused: busy",
	reachedTimedOut:             "wait timed out",
	reachedNoLongerFits:         "call refused as invalid, as after a lower limit",
	reachedWorkGoesOn:           "work continued after a loss",
	reachedTerm:                 "leader elected in an election",
	reachedProclaimed:           "value proclaimed",
	reachedTransferred:          "leadership transferred",
	reachedTransferRefused:      "transfer refused",
	reachedPriority:             "granted before an earlier waiter, by priority",
	reachedCallAgain:            "unary call repeated",
	reachedCallLost:             "unary message lost",
	reachedJoined:               "retry of a waiting unary call",
	reachedAnsweredAgain:        "retry of a unary call answered",
	reachedEndFirst:             "End overtook its unary call",
	reachedTooLate:              "unary call refused after its End",
	reachedForgotten:            "forgotten request id used for a new call",
	reachedForgottenRefused:     "forgotten request id refused",
	reachedCallerLost:           "unary session lost with open calls",
	reachedCallerRevoked:        "unary session revoked",
	reachedCallerCrash:          "caller died",
	reachedWatchMoved:           "watch resumed at another node",
	reachedWatchSkipped:         "watch skipped changes",
	reachedMet:                  "rendezvous",
	reachedMetSelect:            "rendezvous with a waiting Select",
	reachedSentAhead:            "element sent ahead, by priority",
	reachedRedelivered:          "element delivered again",
	reachedAcked:                "element acknowledged",
	reachedDeliveryOfDead:       "element returned by the end of a session",
	reachedClosedOnSenders:      "channel closed while senders wait",
	reachedClosedOnReceivers:    "channel closed while receivers wait",
	reachedDrained:              "receive from a closed, empty channel",
	reachedSettledForOther:      "Done for the Add of another session",
	reachedBelowZero:            "Done below zero refused",
	reachedGroupCut:             "wait group cut short by the end of a session",
	reachedCutShort:             "Wait ended, group cut short",
	reachedOpened:               "Wait ended at zero",
	reachedRunnerDeposed:        "runner of a once lost its session",
	reachedCompletedForWaiters:  "once done while others waited",
	reachedResultRead:           "result of a once read",
	reachedSignalled:            "signal woke a waiter",
	reachedBroadcast:            "broadcast woke waiters",
	reachedSignalOfNobody:       "signal without a waiter",
	reachedSignalPassed:         "signal passed on by a waiter that ended",
	reachedSwapped:              "CompareAndSwap swapped",
	reachedNotSwapped:           "CompareAndSwap did not swap",
	reachedRemoved:              "object deleted",
	reachedRemoveRefused:        "deletion refused while used",
	reachedLineage:              "wait with a lineage",
	reachedDeadlock:             "deadlock refused",
	reachedCycle:                "deadlock of several waits",
	reachedDeadlockLater:        "waiter refused for a later deadlock",
	reachedMapWatched:           "entry of a map watched",
	reachedFull:                 "receive refused because the session is full",
	reachedRestored:             "restore from a backup",
	reachedRestoredUsed:         "session after a restore",
	reachedOrdered:              "SelectOrdered took a later arm",
	reachedBatchCut:             "part of a batch sent",
	reachedBatchReceived:        "batch serves a waiting receiver",
	reachedDelegated:            "lock delegated",
	reachedTakenUp:              "idle lock taken up again",
	reachedTakenUpTooLate:       "idle lock taken up too late",
	reachedWithdrawn:            "delegation withdrawn",
	reachedWithdrawnIdle:        "delegation of an idle lock withdrawn",
	reachedIdleReleased:         "idle lock released",
	reachedIdleLost:             "idle lock lost",
	reachedUpgraded:             "upgrade while calls wait",
	reachedTooNew:               "limiter refused before the upgrade",
	reachedRefilled:             "tokens after a wait",
	reachedFailedFast:           "wait for tokens failed fast",
	reachedBurstLowered:         "waiter refused for a lower burst",
	reachedDebt:                 "limiter in debt after Adjust",
	reachedReservedBehind:       "reservation behind waiters",
	reachedReservationDue:       "reservation fell due",
	reachedReservationCancelled: "reservation cancelled",
	reachedRateChanged:          "rate changed with open reservations",
	reachedNumbered:             "slots for a hold from before the upgrade",
	reachedScatteredSlots:       "slots in several ranges",
	reachedSlotReleased:         "slot released by its number",
	reachedTurn:                 "granted before an earlier waiter, by turn",
	reachedMovedUp:              "first waiter of a group moved up",
	reachedMinHold:              "lock kept for its minimum time",
	reachedMinHoldOfDead:        "minimum hold outlasted its session",
	reachedUnusedMinHold:        "minimum hold ended unused",
	reachedOnceExpired:          "result of a once expired",
	reachedDelayOver:            "delayed element fell due",
	reachedDelayedInClosed:      "delayed element in a closed channel",
	reachedBackoffGrown:         "backoff grew",
	reachedUnusedElement:        "element returned unused",
	reachedRejected:             "element failed permanently",
	reachedDeadByCrash:          "last attempt ended with its session",
	reachedDeadLetter:           "dead letter received",
	reachedMovedLater:           "dead letter moved after it waited aside",
	reachedRedriven:             "dead letter sent back",
	reachedRedrivenAside:        "element sent back while it waited aside",
	reachedFailedSkipped:        "fresh receive skipped a failed element",
	reachedOverLimit:            "attempt not counted: over a limit",
	reachedUnresponsive:         "attempt not counted: unresponsive session",
	reachedJobRemoved:           "job removed",
	reachedRemovedDropped:       "attempt of a removed job failed",
	reachedRestoredTimer:        "delay or expiry restored from a backup",
	reachedRestoredLimiter:      "limiter restored from a backup",
	reachedKeyTooNew:            "key op refused before the upgrade",
	reachedRefusedByLeader:      "key op refused without the log",
	reachedSeveralKeys:          "several keys in one op",
	reachedRivalRefused:         "Take refused by a key with its own value",
	reachedTakeBehindWaiter:     "Take of a free lock refused for a waiter",
	reachedOwnKeyFound:          "own key found after a lost answer",
	reachedKeyShortened:         "key shortened",
	reachedKeyExpired:           "key expired",
	reachedKeyRevoked:           "key revoked",
	reachedUndone:               "Take undone",
	reachedUndoTooLate:          "Undo of a confirmed key",
	reachedPlaceCollected:       "place collected",
	reachedTurnMissed:           "place missed its turn",
	reachedPlaceEnded:           "silent place ended",
	reachedEndPlacesLate:        "EndPlaces after the place was collected",
	reachedKeyRestored:          "key restored from a backup",
}

func (c *coverage) hit(k situation) { c[k]++ }

func (c *coverage) hitIf(reached bool, k situation) {
	if reached {
		c.hit(k)
	}
}

// countLoss counts the loss of a hold.
func (c *coverage) countLoss(r clientsession.Reason) {
	switch r {
	case clientsession.ReasonExpired:
		c.hit(reachedLostExpired)
	case clientsession.ReasonPaused:
		c.hit(reachedLostPaused)
	case clientsession.ReasonRevoked:
		c.hit(reachedLostRevoked)
	case clientsession.ReasonEnded:
		c.hit(reachedLostEnded)
	default:
	}
}

// countEnd counts the last event of a call.
func (c *coverage) countEnd(e clientsession.Event, call *streamCall) {
	if e.Status == clientsession.Lost && call.changedHold != nil {
		c.hit(reachedReleaseLost)
	}
	if e.Status != clientsession.Refused {
		return
	}
	switch r, _ := e.Body.(*reply); r.code {
	case core.Busy:
		c.hit(reachedBusy)
	case core.TimedOut:
		c.hit(reachedTimedOut)
	case core.Invalid:
		c.hit(reachedNoLongerFits)
	default:
	}
}

func (c *coverage) add(other *coverage) {
	for i, n := range other {
		c[i] += n
	}
}

// missing returns the situations that were never reached.
func (c *coverage) missing() (names []string) {
	for i, n := range c {
		if n == 0 {
			names = append(names, situationNames[i])
		}
	}
	return names
}

func (c *coverage) String() string {
	var b strings.Builder
	for i, n := range c {
		fmt.Fprintf(&b, "%10d  %s\n", n, situationNames[i])
	}
	return b.String()
}
