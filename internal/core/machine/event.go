package machine

import (
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
)

// An Event is a message for a session's client, or an instruction to close the session's stream. Apply
// returns events in the order in which they must be sent.
type Event struct {
	Type    EventType
	Session core.SessionID

	// For EventAttached and EventRefused: the client instance and epoch of the Attach. For
	// EventCut, only Epoch is set.
	Instance, Epoch uint64

	// For EventAttached.
	Last         core.Seq  // last seq of the session
	ReplacedLast core.Seq  // last seq of the replaced session
	ReplacedGone bool      // the replaced session had already been forgotten
	Replaced     []Outcome // the requested results from the replaced session

	// For EventRefused, EventCut and EventEnded.
	Refusal Refusal
	OpensIn int64 // for RefusedRestored: nanoseconds until sessions can open

	Ending Ending // for EventEnded

	// For EventOutcome.
	Seq         core.Seq
	Request     string // request id, if the session has no stream
	Code        core.Code
	Token       core.Token
	Delegated   bool // for Granted: the arm is Delegated or Notify, and no other call has requested the lock
	Arm         int  // index of the granted arm
	Value       int64
	Data        string       // a received element, a map value or a once's result; see also answerLimit
	WaitedFor   string       // trace of the hold that the call waited for
	Description *Description // for Busy and OpDescribe
	Entries     *Entries     // for a Load and a Range
	Cycle       []CycleWait  // for Deadlock

	Slots      []SlotRange      // for Granted
	DeadLetter *core.DeadLetter // for Granted: why the element was dead-lettered
	ExpiresIn  int64            // for a once's result, in nanoseconds; 0 if it never expires

	Batch   *[]core.Prefetched // for Granted: see core.Result
	Backlog int32
}

// An Outcome is the result of a call whose session has ended.
type Outcome struct {
	Seq core.Seq
	session.StoredResult
}

// An EventType is the type of an Event.
type EventType uint8

const (
	// EventAttached reports that an Attach succeeded. The session's subsequent events are sent to the
	// stream identified by Instance and Epoch.
	EventAttached EventType = iota + 1

	// EventRefused rejects an Attach.
	EventRefused

	// EventOutcome delivers a call's result, or asks the client to release the call's hold.
	EventOutcome

	// EventCut closes the stream identified by Session and Epoch.
	EventCut

	// EventEnded ends a session and its stream.
	EventEnded
)

// A Refusal is the reason why an Attach or Call was rejected, or a stream was closed.
type Refusal uint8

const (
	RefusedOver        Refusal = iota + 1 // the session has ended or never existed
	RefusedNotYours                       // the secret or the client instance is wrong
	RefusedOldEpoch                       // the session has a newer stream
	RefusedGap                            // the stream skipped a seq
	RefusedInvalid                        // an argument is invalid
	RefusedLimit                          // there are too many sessions; Data is the encoded quota.Usage
	RefusedRevoked                        // an operator has revoked the session
	RefusedUnready                        // the cluster has not been bootstrapped
	RefusedRestored                       // the cluster was restored, and old leases may not have expired yet
	RefusedReusedID                       // the request ID belongs to a different call
	RefusedForgottenID                    // the call with this request ID has ended, and its result was discarded
	RefusedTooManyIDs                     // the session cannot remember another request ID yet
)

// A Change records something that happened to an object. All nodes record the same changes with the
// same revisions, so a watch can resume on any node (rule B5).
type Change struct {
	Revision uint64 // cluster-wide; increases by one with each change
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

// A ChangeType is the type of a Change. The values appear in messages and must never be reordered.
type ChangeType uint8

const (
	ChangeGranted    ChangeType = iota + 1 // a hold begins
	ChangeEnded                            // a hold is fully or partly released
	ChangeDelayed                          // a hold is retained for its lock-delay or minimum hold time
	ChangeProclaimed                       // a leader has a new value
	ChangeResized                          // a semaphore has a new limit, a channel a new capacity, or a limiter new settings
	ChangeStored                           // a map entry has a new value
	ChangeDeleted                          // a map entry is deleted; Value is its last value
	ChangeClosed                           // a channel is closed
	ChangeCutShort                         // a session ended without calling Done on a wait group
	ChangeRemoved                          // a stored object is deleted, or the result of a once expires
)

// An Ending is the reason why a hold ended. The values appear in messages and must never be reordered.
type Ending uint8

const (
	EndReleased    Ending = iota + 1 // the holder released it
	EndExpired                       // the session's lease expired
	EndReplaced                      // the client replaced the session
	EndRevoked                       // an operator revoked the hold or its session
	EndLeft                          // the client closed the session
	EndTransferred                   // the leader handed over to another candidate
	EndDelayOver                     // the lock-delay is over
	EndAcked                         // the element was acknowledged
	EndCompleted                     // the once's result was stored
)
