package core

import (
	"cmp"
	"fmt"
)

// A SessionID identifies a session. IDs come from a counter and are never reused. Zero means no
// session.
type SessionID uint64

// String formats the ID as sixteen hexadecimal digits, because some tools would round a decimal number
// this large.
func (s SessionID) String() string { return fmt.Sprintf("%016x", uint64(s)) }

// A Seq is a call's sequence number within its session, starting at 1 (rule B2).
type Seq uint64

// FirstUnloggedSeq is the lowest seq of an unlogged read, which is outside its session's sequence (rule B11).
const FirstUnloggedSeq Seq = 1 << 63

// An ID identifies a call. The same ID refers to the call while it waits and to any hold that it
// acquires.
type ID struct {
	Session SessionID
	Seq     Seq
}

// Compare sorts calls by session and then by seq, so that each session's calls are contiguous.
func (a ID) Compare(b ID) int {
	if c := cmp.Compare(a.Session, b.Session); c != 0 {
		return c
	}
	return cmp.Compare(a.Seq, b.Seq)
}

// A Token is a fencing token (rule C1). Zero means no token.
type Token uint64
