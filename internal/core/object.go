package core

import (
	"cmp"
	"strings"
)

// An Object identifies an object in the cluster, such as a lock, by kind and name.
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

// Next returns the smallest Object that sorts after a.
func (a Object) Next() Object { return Object{a.Kind, a.Name + "\x00"} }

// Properties contains an object's attributes, excluding its holders and waiters.
type Properties struct {
	Limit   int64  // effective semaphore limit, channel capacity or limiter burst
	Held    int64  // held permits, total channel elements, wait group counter or map entries
	Unacked int64  // elements that were received but not acknowledged
	Bytes   int64  // size of the elements, entries or result
	Codec   string // codec of the elements or values
	Resized bool   // arms may specify any channel capacity or limiter settings
	State   State

	Prefetched int64 // unacknowledged elements that are in batches

	Policy  RetryPolicy
	Delayed int64 // elements that are not due yet
	Aside   int64 // dead letters waiting for space in the dead-letter channel

	Rate     Rate
	Tokens   float64 // limiter tokens, excluding reserved ones
	Reserved int64
}

// A State is an object's persistent status. The values appear in messages and must never be reordered.
type State uint8

const (
	ChannelClosed     State = iota + 1 // nothing more can be sent
	OnceDone                           // the function returned
	OncePanicked                       // the function panicked
	WaitGroupCutShort                  // a session ended without calling Done
)
