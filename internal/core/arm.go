package core

// An Arm is a request for one object, like a single case in a select statement. When an arm is
// granted, it is stored in the resulting hold.
type Arm struct {
	On     Object
	Side   Side
	Shared bool // a read lock
	Ack    bool // a receive whose element is held until the receiver acknowledges it

	// Fresh is for the receive of a worker that is backing off. It skips the elements that have failed,
	// and lets all other receivers go first (rule E15). It requires Ack, and must be the call's only arm.
	Fresh bool

	// Delegated allows the client to keep the hold while the program is not using it (rule F2). Only
	// an exclusive lock can be delegated.
	Delegated bool

	// Notify asks for a notification when another call requests the lock (rule F13). In a hold, it is
	// cleared once that has happened.
	Notify bool

	// Prefetch, unless it is 0, requests a batch of up to this many elements (rule E16). It requires Ack, and must be
	// the only arm of a nonblocking call.
	Prefetch uint16

	N     int64  // semaphore permits or limiter tokens; 1 for all other kinds
	Limit int64  // semaphore limit (0 uses the stored limit), channel capacity or limiter burst
	Rate  Rate   // limiter refill rate
	After int64  // delay before a sent element can be received, in nanoseconds
	Codec string // codec of a channel's elements

	// The meaning of Value depends on the object's kind. For an election, it is the candidate's or
	// leader's value. For a channel, it is the element to send. For a condition variable, it is the
	// name of the associated lock. Once the waiter is signalled and moves to the lock's queue, Value
	// contains the condition variable's name instead.
	Value string
}

// AnyCapacity is the Limit of an arm that accepts a channel of any capacity, or a limiter with any
// settings.
const AnyCapacity = -1

// ValueBytes returns the total length of the arms' values.
func ValueBytes(arms []Arm) (n int64) {
	for i := range arms {
		n += int64(len(arms[i].Value))
	}
	return n
}

// AddsPayload reports whether an arm sends an element, or can run a function whose result is stored.
func (a Arm) AddsPayload() bool { return a.Side == SideSend || a.On.Kind == Once }

// A Commit specifies which of a waiter's arms are granted. The values appear in snapshots and messages
// and must never be reordered.
type Commit uint8

const (
	CommitAny   Commit = iota + 1 // one arm, chosen fairly among the ready ones
	CommitFirst                   // the first ready arm
	CommitAll                     // all arms, atomically
)

// A Side identifies one of an object's wait queues. Only Channel and Once objects have more than one
// queue.
type Side uint8

const (
	SideNone Side = iota // the default queue; for a once, calls that may run the function
	SideSend             // senders
	SideRecv             // receivers; for a once, calls that only wait for its result
)

// Readiness indicates whether an arm can proceed, assuming that it is first in its queue.
type Readiness uint8

const (
	Blocked    Readiness = iota + 1 // the arm must wait
	Ready                           // the arm can proceed
	Rendezvous                      // the arm can proceed together with the first waiter on the opposite side
)
