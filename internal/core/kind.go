package core

import (
	"fmt"
	"iter"
)

// A Kind is a kind of object. Logs, snapshots and messages contain the values: never reorder them.
type Kind uint8

// The kinds. Mutexes and read-write mutexes are both locks.
const (
	Lock Kind = iota + 1
	Semaphore
	Election
	WaitGroup
	Once
	Cond
	Map
	Channel
	Limiter

	end // one above the last kind
)

// NumKinds is the number of kinds. They have the values 1 to NumKinds.
const NumKinds = int(end) - 1

// Kinds yields all kinds in the order of their values.
func Kinds() iter.Seq[Kind] {
	return func(yield func(Kind) bool) {
		for k := Lock; k < end && yield(k); k++ {
		}
	}
}

// Valid reports whether k is one of the kinds. A message of a later version may have others.
func (k Kind) Valid() bool { return k >= Lock && k < end }

// Optional reports whether calls about all kinds need no right to this one. Credentials files may name
// each kind of the first release, and cannot know later ones.
func (k Kind) Optional() bool { return k > Channel }

// Stored reports whether objects of the kind can stay without a user, so that they can be deleted.
func (k Kind) Stored() bool { return k.Valid() && k != Lock && k != Election && k != Cond }

// HasRounds reports whether the queue of such an object serves groups in turn.
func (k Kind) HasRounds() bool { return k == Semaphore }

// HasTokens reports whether the waiters of such an object use up what they get, at a known rate.
func (k Kind) HasTokens() bool { return k == Limiter }

// HasLeader reports whether the holder of an object can hand it over to a waiter of its choice.
func (k Kind) HasLeader() bool { return k == Election }

// CanDeadlock reports whether waits for the kind can be stuck behind the holds of other waits.
func (k Kind) CanDeadlock() bool { return k == Lock || k == Semaphore || k == Election || k == Once }

// String returns the name of the kind in commands, rights and metrics, such as "waitgroup".
func (k Kind) String() string {
	switch k {
	case Lock:
		return "lock"
	case Semaphore:
		return "semaphore"
	case Election:
		return "election"
	case WaitGroup:
		return "waitgroup"
	case Once:
		return "once"
	case Cond:
		return "cond"
	case Map:
		return "map"
	case Channel:
		return "channel"
	case Limiter:
		return "limiter"
	default:
		return fmt.Sprintf("kind %d", uint8(k))
	}
}
