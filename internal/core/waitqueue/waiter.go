package waitqueue

import (
	"math"

	"coordd.dev/internal/core"
)

// A Waiter is a blocked call. Its Arms, Rounds and Options are shared between copies of the queues,
// and must not be modified in place.
type Waiter struct {
	Arms     []core.Arm
	Commit   core.Commit
	Priority int32
	Rounds   []Round    // for each arm, from AssignRounds; nil if all are 0
	Ticket   uint64     // from NextTicket; unique per waiter
	Since    core.Clock // when the call began to wait
	Deadline core.Clock // when the wait times out; 0 means never
	Options  *Options
}

// A Place is a waiter's position in a queue. Queues are sorted by descending Priority, then by Round,
// then by Ticket.
type Place struct {
	Priority int32
	Round    Round
	Ticket   uint64
}

// Place returns an arm's position in its queue.
func (w *Waiter) Place(arm int) Place {
	switch {
	case w.Arms[arm].Fresh: // it can be blocked while other receivers could proceed, so it must be behind them all
		return Place{math.MinInt32, 1, w.Ticket}
	case w.Rounds == nil:
		return Place{w.Priority, 0, w.Ticket}
	}
	return Place{w.Priority, w.Rounds[arm], w.Ticket}
}

// PlaceIn returns the waiter's position in an object's queues.
func (w *Waiter) PlaceIn(obj core.Object) Place {
	for i := range w.Rounds {
		if w.Arms[i].On == obj {
			return w.Place(i)
		}
	}
	if len(w.Arms) == 1 {
		return w.Place(0)
	}
	return Place{w.Priority, 0, w.Ticket}
}

// Options are the optional settings of a waiting call and the resulting hold. Most calls have no
// options and use a nil pointer, which saves memory when there are millions of holds.
type Options struct {
	Delay int64 // lock-delay of the hold, in nanoseconds
	Note  string
	Trace string // trace context of the hold's span, opaque to the cluster

	Group   string // round-robin group on a semaphore
	MinHold int64  // minimum hold time, in nanoseconds

	Lineage *Lineage // the holds that the caller keeps while it waits; always nil for a hold
}

// NewOptions returns a pointer to o, or nil if o is empty.
func NewOptions(o Options) *Options {
	if o == (Options{}) {
		return nil
	}
	kept := o // copy, so that only nonempty options are heap-allocated
	return &kept
}

// Get returns the options, which are empty if o is nil.
func (o *Options) Get() Options {
	if o == nil {
		return Options{}
	}
	return *o
}

// Held returns the options to store in the hold when a call is granted. To save memory, it drops the
// lineage, which is needed only while the call is waiting.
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

// A Lineage lists the holds that a caller promises to keep while it waits (rule G1). A Lineage is
// immutable.
type Lineage struct {
	Site  string // where the program waits, as file:line
	Holds []NamedHold
}

// A NamedHold is a hold listed in a Lineage.
type NamedHold struct {
	ID   core.ID
	Site string // where the program acquired the hold, as file:line
}

// Empty reports whether the lineage has neither a call site nor any holds.
func (l *Lineage) Empty() bool { return l == nil || l.Site == "" && len(l.Holds) == 0 }

// NamedHolds returns the holds that the waiter promises to keep.
func (w *Waiter) NamedHolds() []NamedHold {
	if w.Options == nil || w.Options.Lineage == nil {
		return nil
	}
	return w.Options.Lineage.Holds
}
