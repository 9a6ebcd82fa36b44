package core

// A Code says how a call ended. The log, snapshots and messages contain the values: never reorder
// them.
type Code uint8

// coord.v1.Code says what each code promises to clients.
const (
	Granted   Code = iota + 1 // the call holds what it asked for
	Done                      // the call took effect and left no hold
	Busy                      // the call would have had to wait, but was not willing to
	Over                      // the call has ended, and its result is not stored
	Invalid                   // an argument is invalid
	Mismatch                  // the object exists with other properties
	Limit                     // the cluster has reached a limit
	Full                      // the session has reached a limit
	NotFound                  // the object, session or hold does not exist
	TimedOut                  // the time limit of the wait has passed
	Recalled                  // an operator wants the hold back; the call holds it until it releases it
	Revoked                   // an operator took the hold away
	Ended                     // the session ended during the wait
	Closed                    // the channel is closed
	CutShort                  // the wait group is at zero because a session ended before its Done
	Deadlock                  // the wait would never have ended
	Forbidden                 // the client has no right to this call
)

// A Result is what a call gets for an arm that proceeds.
type Result struct {
	Code  Code   // Granted: a hold. Done: an effect, but no hold. Any other code is a refusal.
	Value int64  // delivery attempt of a received element; for a once, how its function ended
	Data  string // received element, or result of a once

	DeadLetter *DeadLetter // of an element that is held until it is acknowledged; mostly nil
}

// CodecDiffers is the Value of a Mismatch result if the codec is what differs.
const CodecDiffers = -2

// DeadLetterUnfit is the Value of a Mismatch result if a channel cannot take the dead letters of another.
const DeadLetterUnfit = -3
