package waitqueue

import "coordd.dev/internal/core"

// A Waiter is a call that waits. Copies of the queues share Arms, Rounds and Options, so none may be
// changed in place.
type Waiter struct {
	Arms     []core.Arm
	Commit   core.Commit
	Priority int32
	Rounds   []Round    // for each arm, from AssignRounds; nil if all are 0
	Ticket   uint64     // from NextTicket; no two waiters have the same
	Since    core.Clock // when the call began to wait
	Deadline core.Clock // when the wait times out; 0 is never
	Options  *Options
}

// A Place is where a waiter stands in a queue. Queues are sorted by these fields, the highest priority
// first.
type Place struct {
	Priority int32
	Round    Round
	Ticket   uint64
}

// Place returns the place of an arm.
func (w *Waiter) Place(arm int) Place {
	if w.Rounds == nil {
		return Place{w.Priority, 0, w.Ticket}
	}
	return Place{w.Priority, w.Rounds[arm], w.Ticket}
}

// PlaceIn returns the place of the waiter in the queues of an object.
func (w *Waiter) PlaceIn(obj core.Object) Place {
	for i := range w.Rounds {
		if w.Arms[i].On == obj {
			return w.Place(i)
		}
	}
	return Place{w.Priority, 0, w.Ticket}
}

// Options are what a call may add to its wait and to the hold that follows. Most calls have
// none: their pointer is nil, so that a million holds do not pay for empty fields.
type Options struct {
	Delay int64 // lock-delay of the hold, in nanoseconds
	Note  string
	Trace string // trace context of the hold's span, opaque to the cluster

	Group   string // takes turns with other groups at a semaphore
	MinHold int64  // how long the hold lasts at least, in nanoseconds

	Lineage *Lineage // the holds that the caller keeps while it waits; always nil for a hold
}

// NewOptions returns a pointer to o, or nil if o is empty.
func NewOptions(o Options) *Options {
	if o == (Options{}) {
		return nil
	}
	kept := o // so that o is only on the heap if there are any
	return &kept
}

// Get returns the options, which are empty if o is nil.
func (o *Options) Get() Options {
	if o == nil {
		return Options{}
	}
	return *o
}

// Held returns the options that a hold keeps from its wait: all but the lineage, which only
// matters during the wait and would cost memory in each hold.
func (o *Options) Held() *Options {
	if o == nil || o.Lineage == nil {
		return o
	}
	held := *o
	held.Lineage = nil
	return NewOptions(held)
}

// MaxSite is the maximum length of a Site, in bytes.
const MaxSite = 256

// A Lineage says which holds a call promises to keep until its wait ends (rule G1). It is never
// changed in place.
type Lineage struct {
	Site  string // where the program waits, as file:line
	Holds []NamedHold
}

// A NamedHold is a hold that a Lineage names.
type NamedHold struct {
	ID   core.ID
	Site string // where the program acquired the hold, as file:line
}

// Empty reports whether the lineage says nothing.
func (l *Lineage) Empty() bool { return l == nil || l.Site == "" && len(l.Holds) == 0 }

// names returns the holds that a waiter names.
func (w *Waiter) names() []NamedHold {
	if w.Options == nil || w.Options.Lineage == nil {
		return nil
	}
	return w.Options.Lineage.Holds
}
