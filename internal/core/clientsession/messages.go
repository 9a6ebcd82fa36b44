package clientsession

import (
	"time"
)

// A CallID identifies a user's call. Unlike a sequence number, it does not change when the call is
// resent in another session. Zero means no call.
type CallID uint64

// A Class determines what happens to a call if its session is lost before the result arrives.
type Class uint8

const (
	ClassWait   Class = iota + 1 // acquires a hold or has no effect; resent in the next session
	ClassRead                    // read-only; resent in the next session
	ClassChange                  // modifies state; resent only if it definitely did not take effect
)

// A Status describes what happened to a call. It appears both in an Answer from the server and in an
// Event for the user.
type Status uint8

const (
	Granted   Status = iota + 1 // the call has a hold
	Done                        // the call took effect and left no hold; final
	Refused                     // the call had no effect, and the body contains the reason; final
	NoResult                    // only in an Answer: the call was already applied, and the server kept no result
	Ended                       // the wait or the hold was ended by the user, by Close, or by a call that hands it over; final
	Recalled                    // an operator wants the hold back: the user has to stop its work and call End
	Lost                        // the hold is lost, or a change had no effect because its target hold was lost first
	Unknown                     // the change may or may not have taken effect; final
	Withdrawn                   // only in an Event: another call has requested a hold that was granted with Delegated
)

// A Reason explains why a session or hold was lost.
type Reason uint8

const (
	ReasonExpired Reason = iota + 1 // no renewal was acknowledged in time
	ReasonPaused                    // the process or its clock was paused
	ReasonRevoked                   // an operator revoked it
	ReasonClosed                    // the user called Close
	ReasonEnded                     // the cluster reported that it has ended
)

// An Event notifies the user of what happened to a call. Body comes from the server's Answer, and is
// nil for Ended, Lost and Unknown.
type Event struct {
	Call      CallID
	Status    Status
	Delegated bool   // for Granted: Withdrawn follows when another call requests the lock (rules F3 and F13)
	Unused    bool   // for Ended: the cluster had granted the call, but the user never used the hold
	Reason    Reason // for Lost
	Body      any
}

// An Answer is the server's response to the op with the given Seq. The server sends Lost for a hold
// that an operator has revoked. It sends Ended only in Attached.Replaced.
type Answer struct {
	Seq       uint64
	Status    Status
	Delegated bool // for Granted
	DataBytes int  // for Done: the size of the data in the body
	Body      any
}

// A Config configures a Session.
type Config struct {
	TTL time.Duration // lease duration

	// EndEarly moves the deadline earlier by this amount. Use it if work needs time to stop before the
	// lease expires. For example, coordctl lock gives its command a grace period before killing it.
	EndEarly time.Duration
}

// A Secret proves to the cluster that a session belongs to this client.
type Secret [16]byte

// A Range represents the sequence numbers from First to Last, inclusive.
type Range struct{ First, Last uint64 }

// An Attach is the first frame of a stream.
type Attach struct {
	Session        uint64 // the session to resume; 0 opens a new one
	Secret         Secret
	Epoch          uint64
	Wanted         []Range // ops that are outstanding or held; the cluster ends all others
	Replaces       uint64  // the lost session that a new one replaces, or 0
	ReplacesSecret Secret
}

// An Attached is the response to an Attach.
type Attached struct {
	Session      uint64
	Last         uint64   // the last seq that the cluster has applied
	ReplacedLast uint64   // the last seq applied in the replaced session
	ReplacedGone bool     // the cluster has no record of the replaced session
	Replaced     []Answer // outcomes of the replaced session's wanted ops

	UnloggedReads bool // the stream accepts unlogged reads (rule B11)
}

// An Op is one numbered message in a frame.
type Op struct {
	Seq    uint64
	Type   OpType
	Unused bool   // for OpEnd: the program never saw Target's grant
	Target uint64 // seq of the call to end, or of the hold that the call operates on
	Body   any    // for OpCall: the body passed to a Start method
}

// An OpType identifies what an Op does.
type OpType uint8

const (
	OpCall  OpType = iota + 1 // a call made by the user
	OpEnd                     // cancels the wait or releases the hold of Target
	OpNoop                    // placeholder for the seq of an abandoned call
	OpLeave                   // ends the session
)

// A Frame is a batch of ops and acknowledgements to send on the stream with the given Epoch.
type Frame struct {
	Epoch uint64
	Acks  []Range // results that the server can discard
	Ops   []Op
}

// A Renewal is the server's response to a request to renew one Lease. Its values match those in the
// API.
type Renewal uint8

const (
	Renewed Renewal = iota + 1
	RenewalOver
	RenewalRevoked
)

// A Lease is one session's entry in a Renew call. Start is the time at which the call started.
type Lease struct {
	Session uint64
	Secret  Secret
	Start   time.Duration
}
