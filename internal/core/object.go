package core

import (
	"cmp"
	"strings"
)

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

// Properties describe an object, apart from its holders and waiters.
type Properties struct {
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
