package core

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
