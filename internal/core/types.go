package core

import (
	"cmp"
	"fmt"
	"strings"
)

// A SessionID identifies a session. Session ids come from a counter and are never used twice. 0
// stands for no session.
type SessionID uint64

// String returns sixteen hexadecimal digits. Tools would round a decimal number of this size.
func (s SessionID) String() string { return fmt.Sprintf("%016x", uint64(s)) }

// A Seq numbers the calls of a session: 1, 2, 3 and so on (rule B2).
type Seq uint64

// An ID identifies a call, its wait, and the hold that it gets.
type ID struct {
	Session SessionID
	Seq     Seq
}

// Compare sorts calls by session and then by seq, so that the calls of a session are a range.
func (a ID) Compare(b ID) int {
	if c := cmp.Compare(a.Session, b.Session); c != 0 {
		return c
	}
	return cmp.Compare(a.Seq, b.Seq)
}

// A Token is a fencing token (rule C1). 0 stands for no token.
type Token uint64

// A Clock is a time on the cluster clock, in nanoseconds since the cluster began (rule A1).
type Clock int64

// Never is later than any time on the cluster clock.
const Never Clock = 1<<63 - 1

// An Object is a named object of the cluster, such as a lock.
type Object struct {
	Kind Kind
	Name string
}

// Compare sorts objects by kind and then by name.
func (a Object) Compare(b Object) int {
	if c := cmp.Compare(a.Kind, b.Kind); c != 0 {
		return c
	}
	return strings.Compare(a.Name, b.Name)
}

// Next returns the first possible object after a.
func (a Object) Next() Object { return Object{a.Kind, a.Name + "\x00"} }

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

// An Arm is one thing that a call waits for. A hold keeps the arm that it was granted for.
type Arm struct {
	On     Object
	Side   Side
	Shared bool // a read lock
	Ack    bool // a receive whose element is held until the receiver acknowledges it

	// Delegated says that the client may keep the hold while its program does not use it (rule F2).
	// Only an exclusive arm of a lock can be delegated.
	Delegated bool

	N     int64  // permits of a semaphore, tokens of a limiter; 1 for all other kinds
	Limit int64  // limit of a semaphore, 0 for the stored one; capacity of a channel; burst of a limiter
	Rate  Rate   // of a limiter
	After int64  // nanoseconds after which the element of a send can be received
	Codec string // codec of a channel's elements

	// Value is the value of a candidate or leader, or the element to send. For a wait on a cond it
	// names the lock, and once the wait is signalled and stands in the lock's queue, the cond.
	Value string
}

// AnyCapacity is the Limit of an arm that accepts a channel of any capacity, or a limiter with any
// settings.
const AnyCapacity = -1

// ValueBytes returns the total length of the values of arms.
func ValueBytes(arms []Arm) (n int64) {
	for i := range arms {
		n += int64(len(arms[i].Value))
	}
	return n
}

// A Commit says how many of its arms a waiter gets. Snapshots and messages contain the values:
// never reorder them.
type Commit uint8

const (
	CommitAny   Commit = iota + 1 // one arm; if several are ready, a fair choice
	CommitFirst                   // one arm; if several are ready, the first in Arms
	CommitAll                     // all arms, in one step
)

// A Side names one of the queues of an object. Channels and onces have more than one.
type Side uint8

const (
	SideNone Side = iota // the only queue of other objects; for a once, calls that may run it
	SideSend             // senders
	SideRecv             // receivers; for a once, calls that only wait for its result
)

// Readiness says whether an arm can proceed, given that no other waiter is ahead of it.
type Readiness uint8

const (
	Blocked    Readiness = iota + 1 // it has to wait
	Ready                           // it can proceed
	Rendezvous                      // it can proceed together with the first waiter of the opposite side
)

// A Result is what a call gets for an arm that proceeds.
type Result struct {
	Code  Code   // Granted: a hold. Done: an effect, but no hold. Any other code is a refusal.
	Value int64  // delivery attempt of a received element; for a once, how its function ended
	Data  string // received element, or result of a once

	DeadLetter *DeadLetter // of an element that is held until it is acknowledged; mostly nil
}

// A DeadLetter says why a channel has given up an element. It is never changed in place.
type DeadLetter struct {
	Channel  string
	Attempts int64
	Reason   string // why the last attempt failed
}

// Size returns the length of the texts in bytes, or 0 if d is nil.
func (d *DeadLetter) Size() int {
	if d == nil {
		return 0
	}
	return len(d.Channel) + len(d.Reason)
}

// A RetryPolicy says what a channel does with an element after a failed attempt (rule E11).
type RetryPolicy struct {
	MaxAttempts int64  // 0 for no limit
	Backoff     int64  // pause after the first attempt, in nanoseconds; it doubles with each further one
	MaxBackoff  int64  // longest pause, in nanoseconds; 0 for MaxDelay
	DeadLetter  string // name of the channel for elements that are given up
}

// Traits describe an object, apart from its holders and waiters.
type Traits struct {
	Limit   int64  // limit of a semaphore that is in force; capacity of a channel; burst of a limiter
	Held    int64  // permits; all elements of a channel; count of a wait group; entries of a map
	Unacked int64  // elements that were received but not acknowledged
	Bytes   int64  // size of the elements, entries or result
	Codec   string // codec of the elements or values
	Resized bool   // arms may name any capacity of the channel, or any settings of the limiter
	State   State

	Policy  RetryPolicy
	Delayed int64 // elements whose time has not come
	Aside   int64 // dead letters for which the dead-letter channel has no room

	Rate     Rate
	Tokens   float64 // of a limiter, less the reserved ones
	Reserved int64
}

// A State is a lasting condition of an object. Messages contain the values: never reorder them.
type State uint8

const (
	ChannelClosed     State = iota + 1 // nothing more can be sent
	OnceDone                           // the function returned
	OncePanicked                       // the function panicked
	WaitGroupCutShort                  // a session ended before its Done
)

// CodecDiffers is the Value of a Mismatch result if the codec is what differs.
const CodecDiffers = -2

// DeadLetterUnfit is the Value of a Mismatch result if a channel cannot take the dead letters of another.
const DeadLetterUnfit = -3
