package core

import (
	"fmt"
	"iter"
)

// A Kind is a type of object. The values appear in logs, snapshots and messages and must never be
// reordered.
type Kind uint8

// The kinds of objects. Mutexes and read-write mutexes are both of kind Lock.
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

// Kinds yields all kinds in numeric order.
func Kinds() iter.Seq[Kind] {
	return func(yield func(Kind) bool) {
		for k := Lock; k < end && yield(k); k++ {
		}
	}
}

// Valid reports whether k is a known kind. Messages from newer releases may contain unknown kinds.
func (k Kind) Valid() bool { return k >= Lock && k < end }

// Optional reports whether the server may omit k when a caller asks for objects of every kind. If the
// caller lacks permission for an optional kind, the server omits that kind instead of rejecting the
// request. This preserves compatibility with older credentials files, which might not list the newer
// kinds.
func (k Kind) Optional() bool { return k > Channel }

// Stored reports whether objects of this kind can persist while unused, and can therefore be deleted.
func (k Kind) Stored() bool { return k.Valid() && k != Lock && k != Election && k != Cond }

// HasRounds reports whether objects of this kind serve groups of waiters round-robin.
func (k Kind) HasRounds() bool { return k == Semaphore }

// HasTokens reports whether objects of this kind dispense tokens that refill at a known rate.
func (k Kind) HasTokens() bool { return k == Limiter }

// HasLeader reports whether objects of this kind allow the holder to choose its successor from among
// the waiters.
func (k Kind) HasLeader() bool { return k == Election }

// CanDeadlock reports whether waiting for an object of this kind can cause a deadlock.
func (k Kind) CanDeadlock() bool { return k == Lock || k == Semaphore || k == Election || k == Once }

// String returns the kind's name as used in commands, permissions and metrics, such as "waitgroup".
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
