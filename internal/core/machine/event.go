package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
)

// An Event tells the client of a session something, or ends its stream. Apply returns events in the
// order in which they must be sent.
type Event struct {
	Type    EventType
	Session core.SessionID

	// For EventAttached and EventRefused: the client instance and epoch of the Attach. For
	// EventCut, only Epoch is set.
	Instance, Epoch uint64

	// For EventAttached.
	Last         core.Seq  // last seq of the session
	ReplacedLast core.Seq  // last seq of the replaced session
	ReplacedGone bool      // the replaced session was forgotten before
	Replaced     []Outcome // results of the replaced session that the client wants

	// For EventRefused, EventCut and EventEnded.
	Refusal Refusal
	OpensIn int64 // for RefusedRestored: nanoseconds until sessions can open

	Ending Ending // for EventEnded

	// For EventOutcome.
	Seq         core.Seq
	Request     string // request id, if the session has no stream
	Code        core.Code
	Token       core.Token
	Delegated   bool // for Granted: the client may keep the lock while its program does not use it
	Arm         int  // index of the granted arm
	Value       int64
	Data        string       // a received element, a value of a map, the result of a once, or as answerLimit says
	WaitedFor   string       // trace of the hold that the call waited for
	Description *Description // for Busy, and for the call that describes an object
	Entries     *Entries     // for a Load and a Range
	Cycle       []CycleWait  // for Deadlock

	Slots      []SlotRange      // for Granted
	DeadLetter *core.DeadLetter // for Granted: why another channel has given up the element
	ExpiresIn  int64            // for the result of a once, in nanoseconds; 0 if it stays
}

// An Outcome is the result of a call of a session that has ended.
type Outcome struct {
	Seq core.Seq
	session.StoredResult
}

// An EventType is the type of an Event.
type EventType uint8

const (
	// EventAttached accepts an Attach: all further events of the session go to the stream with this
	// Instance and Epoch.
	EventAttached EventType = iota + 1

	// EventRefused refuses an Attach.
	EventRefused

	// EventOutcome answers a call, or asks for its hold back.
	EventOutcome

	// EventCut ends the stream of Session with this Epoch.
	EventCut

	// EventEnded ends a session and its stream.
	EventEnded
)

// A Refusal says why an Attach was refused or a stream was cut.
type Refusal uint8

const (
	RefusedOver     Refusal = iota + 1 // the session has ended or never existed
	RefusedNotYours                    // the secret or the client instance is wrong
	RefusedOldEpoch                    // the session has a later stream
	RefusedGap                         // the stream skipped a seq
	RefusedInvalid                     // an argument is invalid
	RefusedLimit                       // there are too many sessions; Data is the encoded quota.Usage
	RefusedRevoked                     // an operator has revoked the session
	RefusedUnready                     // there was no Bootstrap yet
	RefusedRestored                    // the cluster was restored, and old leases may not have run out
)

// A Change is something that happened to an object. All nodes record the same changes with the same
// revisions, so that a watch can resume at any node (rule B5).
type Change struct {
	Revision uint64 // of the machine; each change raises it by one
	Type     ChangeType
	On       core.Object
	ID       core.ID // the hold, or the call that made the change
	Metadata string  // metadata of its client
	Note     string
	Token    core.Token
	Shared   bool
	N        int64  // permits, or the new limit or capacity; 1 for other holds and for entries of a map
	Key      string // for an entry of a map
	Value    string
	Trace    string
	Clock    core.Clock // when the change happened
	Waited   int64      // for ChangeGranted, in nanoseconds
	Held     int64      // for ChangeEnded and ChangeDelayed, in nanoseconds
	Ending   Ending     // for ChangeEnded and ChangeDelayed
}

// A ChangeType is the type of a Change. Messages contain the values: never reorder them.
type ChangeType uint8

const (
	ChangeGranted    ChangeType = iota + 1 // a hold begins
	ChangeEnded                            // a hold, or some of its permits, are given back
	ChangeDelayed                          // a hold stays without its client, for its lock-delay or minimum time
	ChangeProclaimed                       // a leader has a new value
	ChangeResized                          // a semaphore has a new limit, a channel a new capacity, or a limiter new settings
	ChangeStored                           // an entry of a map has a new value
	ChangeDeleted                          // an entry of a map is deleted; Value is what it was
	ChangeClosed                           // a channel is closed
	ChangeCutShort                         // a session ended before its Done of a wait group
	ChangeRemoved                          // a stored object is deleted, or the result of a once expires
)

// An Ending says why a hold ends. Messages contain the values: never reorder them.
type Ending uint8

const (
	EndReleased    Ending = iota + 1 // the holder released it
	EndExpired                       // the lease of the session ran out
	EndReplaced                      // the client opened another session in place of this one
	EndRevoked                       // an operator revoked the hold or its session
	EndLeft                          // the client closed the session
	EndTransferred                   // the leader handed over to another candidate
	EndDelayOver                     // the lock-delay is over
	EndAcked                         // the element was acknowledged
	EndCompleted                     // the once has its result
)
