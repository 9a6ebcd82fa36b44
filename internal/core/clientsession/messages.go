package clientsession

import (
	"time"
)

// A CallID names a call of the user. Unlike a seq, it stays the same when the call is sent again
// in another session. 0 names no call.
type CallID uint64

// A Class says what happens to a call whose session is lost before the call has a result.
type Class uint8

const (
	ClassWait   Class = iota + 1 // gets a hold or nothing: it is sent again in the next session
	ClassRead                    // changes nothing: it is sent again in the next session
	ClassChange                  // changes something: it is sent again only if it surely did not happen
)

// A Status is what happened to a call, in an Answer of the server or in an Event for the user.
type Status uint8

const (
	Granted   Status = iota + 1 // the call has a hold
	Done                        // the call took effect and left no hold; final
	Refused                     // the call had no effect, and the body says why; final
	NoResult                    // only in an Answer: the call was applied before, and the server kept no result
	Ended                       // the wait or the hold was ended by the user, by Close, or by a call that hands it over; final
	Recalled                    // an operator wants the hold back: the user has to stop its work and call End
	Lost                        // the hold is lost; of a change about a hold: it had no effect, because the hold was lost first
	Unknown                     // the change may have taken effect or not; final
	Withdrawn                   // only in an Event: another client waits for the hold, which is not delegated any more
	Numbered                    // only in an Event: a hold that was granted without slots has them now
)

// A Reason says why a session or a hold was lost.
type Reason uint8

const (
	ReasonExpired Reason = iota + 1 // no renewal was acknowledged in time
	ReasonPaused                    // the process or its clock stood still
	ReasonRevoked                   // an operator revoked it
	ReasonClosed                    // the user called Close
	ReasonEnded                     // the cluster says that it has ended
)

// An Event tells the user what happened to a call. Body is the Body of the server's answer. It is
// nil for Ended, Lost and Unknown.
type Event struct {
	Call          CallID
	Status        Status
	Delegated     bool   // of Granted: the client may keep the hold while its program does not use it
	Reason        Reason // of Lost
	InLostSession bool   // of Done and Refused: the call was applied in a session that is lost by now
	Body          any
}

// An Answer is what the server says about the op with a seq. A server sends Lost for a hold that
// an operator has revoked, and Ended only in Attached.Replaced.
type Answer struct {
	Seq       uint64
	Status    Status
	Delegated bool // of Granted
	HasSlots  bool // of Granted: the body has the slots of the permits
	Body      any
}

// A Config configures a Session.
type Config struct {
	TTL time.Duration // of the leases

	// EndEarly moves the deadline forward by this much, for work that takes time to stop, such as
	// the command of coordctl lock, which gets a grace period before it is killed.
	EndEarly time.Duration
}

// A Secret proves to the cluster that a session belongs to this client.
type Secret [16]byte

// A Range is the seqs from First to Last, both included.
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

// An Attached is the answer to an Attach.
type Attached struct {
	Session      uint64
	Last         uint64   // the last seq that the cluster has applied
	ReplacedLast uint64   // the same of the replaced session
	ReplacedGone bool     // the cluster no longer knows anything about the replaced session
	Replaced     []Answer // for the wanted ops of the replaced session
}

// An Op is one numbered message in a frame.
type Op struct {
	Seq    uint64
	Type   OpType
	Unused bool   // of OpEnd: the program has not seen a grant of Target
	Target uint64 // seq of the call to end, or of the hold that the call is about
	Body   any    // of OpCall: what the user passed to a Start method
}

// An OpType says what an Op does.
type OpType uint8

const (
	OpCall  OpType = iota + 1 // a call of the user
	OpEnd                     // cancels the wait or releases the hold of Target
	OpNoop                    // fills the place of a seq whose call nobody wants any more
	OpLeave                   // ends the session
)

// A Frame is a message for the stream with the same epoch.
type Frame struct {
	Epoch uint64
	Acks  []Range // results that the server need not keep any longer
	Ops   []Op
}

// A Renewal is the server's answer for one Lease. The numbers are those of the API.
type Renewal uint8

const (
	Renewed Renewal = iota + 1
	RenewalOver
	RenewalRevoked
)

// A Lease is the part of a Renew call that concerns one session. Start is when the call began.
type Lease struct {
	Session uint64
	Secret  Secret
	Start   time.Duration
}
