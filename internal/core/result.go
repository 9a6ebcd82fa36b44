package core

// A Code is the outcome of a call. The values appear in logs, snapshots and messages and must never be
// reordered.
type Code uint8

// See coord.v1.Code for what each code guarantees to clients.
const (
	Granted   Code = iota + 1 // the call holds what it asked for
	Done                      // the call took effect and left no hold
	Busy                      // a nonblocking call would have had to wait
	Over                      // the call has ended, and its result is not stored
	Invalid                   // an argument is invalid
	Mismatch                  // the object exists with different settings
	Limit                     // the cluster has reached a limit
	Full                      // the session has reached a limit
	NotFound                  // the object, session or hold does not exist
	TimedOut                  // the wait timed out
	Recalled                  // an operator asked for the hold back; it stays valid until the client releases it
	Revoked                   // an operator took the hold away
	Ended                     // the session ended during the wait
	Closed                    // the channel is closed
	CutShort                  // the wait group reached zero, but a session ended without calling Done
	Deadlock                  // the wait would never have ended
	Forbidden                 // the client does not have permission for this call
)

// A Result is the outcome of committing an arm.
type Result struct {
	Code  Code   // Granted for a hold, Done for success without a hold; anything else is a rejection
	Value int64  // delivery attempt of a received element; for a once, how its function ended
	Data  string // received element, or result of a once

	DeadLetter *DeadLetter // set if an element that awaits acknowledgement is a dead letter

	// For a prefetch, Batch replaces Value and Data. It is a pointer, so that results stay small and comparable.
	Batch   *[]Prefetched
	Backlog int32 // for a hold on a channel: an estimate of how many more elements can be prefetched
}

// Prefetched is an element of a batch (rule E16).
type Prefetched struct {
	Data    string
	Attempt int64
}

// CodecDiffers is the Value of a Mismatch result when the request's codec differs from the object's.
const CodecDiffers = -2

// DataDropped is the Value of an Over result when the call succeeded, but its session no longer stores
// the data that it returned (rule B10).
const DataDropped = -4

// SessionRevoked is the Value of an Over result when the call was cancelled because its session was
// revoked (rule A6).
const SessionRevoked = -5

// DeadLetterUnfit is the Value of a Mismatch result when a retry policy names a dead-letter channel
// that cannot be used.
const DeadLetterUnfit = -3
