package main

import (
	"fmt"
	"strings"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/clientsession"
)

// A coverage counts how often the simulation has reached each situation.
type coverage struct {
	situations [numSituations]int
	states     map[string]int // as the model names them
}

func newCoverage() *coverage { return &coverage{states: map[string]int{}} }

type situation int

const (
	reachedCut situation = iota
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
	reachedLateOpen
	reachedReplacedNamed
	reachedEndRacesGrant
	reachedLostExpired
	reachedLostPaused
	reachedLostRevoked
	reachedLostEnded
	reachedReleaseLost
	reachedBusy
	reachedTimedOut
	reachedNoLongerFits
	reachedWorkGoesOn
	reachedCallAgain
	reachedCallLost
	reachedForgotten
	reachedForgottenRefused
	reachedCallerLost
	reachedCallerRevoked
	reachedCallerCrash
	reachedWatchMoved
	reachedWatchSkipped
	reachedMapWatched
	reachedRestored
	reachedDelegated
	reachedTakenUp
	reachedTakenUpTooLate
	reachedWithdrawn
	reachedWithdrawnIdle
	reachedIdleReleased
	reachedIdleLost
	reachedRefusedByLeader
	reachedOwnKeyFound
	numSituations
)

var situationNames = [numSituations]string{ //nolint:gochecknoglobals // a table that never changes
	reachedCut:              "stream cut",
	reachedHalfOpen:         "half-open stream",
	reachedElected:          "node elected",
	reachedDeposed:          "replaced leader continued for a while",
	reachedOutage:           "no leader for a while",
	reachedPausedOut:        "paused leader replaced",
	reachedUnknown:          "result of a proposal unknown",
	reachedLateCommit:       "entry committed by the next leader",
	reachedTruncated:        "entry lost with its leader",
	reachedDouble:           "command twice in an entry",
	reachedAgain:            "command repeated in a later entry",
	reachedDropped:          "frame dropped",
	reachedGap:              "frame refused after a dropped one",
	reachedRestart:          "node restarted from a snapshot",
	reachedReplayed:         "node restarted from an old snapshot",
	reachedCrash:            "client died",
	reachedJump:             "clock jumped",
	reachedRenewalLost:      "renewal lost",
	reachedRenewalRevoked:   "renewal refused: revoked",
	reachedRevoked:          "session revoked",
	reachedRevokedNow:       "session revoked at once",
	reachedHoldRecalled:     "one hold revoked",
	reachedHoldTaken:        "one hold revoked at once",
	reachedRecalled:         "hold recalled",
	reachedLateOpen:         "session opened after its own deadline",
	reachedReplacedNamed:    "results of a replaced session",
	reachedEndRacesGrant:    "call ended while its grant was under way",
	reachedLostExpired:      "lost: expired",
	reachedLostPaused:       "lost: paused",
	reachedLostRevoked:      "lost: revoked",
	reachedLostEnded:        "lost: ended by the cluster",
	reachedReleaseLost:      "change of a hold that was lost",
	reachedBusy:             "Try refused: busy",
	reachedTimedOut:         "wait timed out",
	reachedNoLongerFits:     "call refused as invalid, as after a lower limit",
	reachedWorkGoesOn:       "work continued after a loss",
	reachedCallAgain:        "unary call repeated",
	reachedCallLost:         "unary message lost",
	reachedForgotten:        "forgotten request id used for a new call",
	reachedForgottenRefused: "forgotten request id refused",
	reachedCallerLost:       "unary session lost with open calls",
	reachedCallerRevoked:    "unary session revoked",
	reachedCallerCrash:      "caller died",
	reachedWatchMoved:       "watch resumed at another node",
	reachedWatchSkipped:     "watch skipped changes",
	reachedMapWatched:       "entry of a map watched",
	reachedRestored:         "restore from a backup",
	reachedDelegated:        "lock delegated",
	reachedTakenUp:          "idle lock taken up again",
	reachedTakenUpTooLate:   "idle lock taken up too late",
	reachedWithdrawn:        "delegation withdrawn",
	reachedWithdrawnIdle:    "delegation of an idle lock withdrawn",
	reachedIdleReleased:     "idle lock released",
	reachedIdleLost:         "idle lock lost",
	reachedRefusedByLeader:  "key op refused without the log",
	reachedOwnKeyFound:      "own key found after a lost answer",
}

// requiredStates returns the states of the model that the simulation must reach.
func requiredStates() []string {
	return []string{
		// sessions and requests
		"frame of an old stream", "op about a taken hold", "granted again", "two sessions ended in one entry", "upgraded while calls wait",
		"request joined", "request answered again", "end before its request", "request overtaken by its end", "a session holds too much",

		// locks, semaphores and elections
		"LockAll granted", "SelectOrdered took a later arm", "went first by priority", "went first by turn", "moved up",
		"a lock-delay began", "before the minimum time, ending 1", "a session ended before the minimum time", "unused before the minimum time",
		"slots with a gap", "released slots", "led", "proclaimed", "transferred", "transfer without a candidate",
		"deadlock of 1", "deadlock of 2", "deadlock by a resize",

		// channels
		"met", "met a waiting select", "received by priority", "delivered again", "acknowledged", "returned, ending 2",
		"closed, side 1, waited", "closed, side 2, waited", "closed, side 2", "batch cut by a full channel", "batch met a receiver",
		"a delay ended, closed false", "a delay ended, closed true", "backoff after attempt 2", "returned unused",
		"nack, permanent true, dead true", "given up with its session", "delivered a dead letter", "moved after it waited aside",
		"redriven", "redriven from aside", "skipped a failed element", "postponed, version 12, backoff false",
		"unresponsive, ending 2", "removed in state 1", "a removed element was dropped",

		// wait groups, onces, conds and maps
		"settled a count of another session", "below zero", "change 9", "cut short", "at zero",
		"the runner of a once lost its session", "read", "read, waited", "a result expired",
		"signalled", "granted after a broadcast", "signalled without waiters", "a Signal passed on",
		"swapped true", "swapped false", "deleted kind 5", "deletion with waiters",

		// limiters
		"took tokens, waited", "failed fast", "refused by a lower burst", "adjusted into debt", "reserved behind waiters",
		"a reservation fell due", "a reservation cancelled", "a new rate settled reservations",

		// keys
		"several keys in one op", "a Take refused by a key with its value", "a free lock with a waiter", "a key shortened",
		"key ending 2, place false", "key ending 4, place false", "undone", "too late to undo", "a place collected",
		"a place missed its turn", "a place ended, in its turn: false", "EndPlaces for a key",

		// restores
		"a session after a restore", "a delay restored", "a limiter restored", "a key restored",
	}
}

func (c *coverage) hit(k situation) { c.situations[k]++ }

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
	for i, n := range other.situations {
		c.situations[i] += n
	}
	for state, n := range other.states {
		c.states[state] += n
	}
}

// all yields the name and count of each situation and required state.
func (c *coverage) all(yield func(string, int) bool) {
	for i, n := range c.situations {
		if !yield(situationNames[i], n) {
			return
		}
	}
	for _, state := range requiredStates() {
		if !yield("model: "+state, c.states[state]) {
			return
		}
	}
}

// missing returns the situations that were never reached.
func (c *coverage) missing() (names []string) {
	for name, n := range c.all {
		if n == 0 {
			names = append(names, name)
		}
	}
	return names
}

func (c *coverage) String() string {
	var b strings.Builder
	for name, n := range c.all {
		fmt.Fprintf(&b, "%10d  %s\n", n, name)
	}
	return b.String()
}
