package core

import (
	"cmp"
	"fmt"
)

// A SessionID identifies a session. Session ids come from a counter and are never used twice. 0
// stands for no session.
type SessionID uint64

// String returns sixteen hexadecimal digits. Tools would round a decimal number of this size.
func (s SessionID) String() string { return fmt.Sprintf("%016x", uint64(s)) }

// A Seq numbers the calls of a session: 1, 2, 3 and so on (rule B2).
type Seq uint64

// An ID identifies a call, its wait, and the hold that it gets.
type ID struct {
	Session SessionID
	Seq     Seq
}

// Compare sorts calls by session and then by seq, so that the calls of a session are a range.
func (a ID) Compare(b ID) int {
	if c := cmp.Compare(a.Session, b.Session); c != 0 {
		return c
	}
	return cmp.Compare(a.Seq, b.Seq)
}

// A Token is a fencing token (rule C1). 0 stands for no token.
type Token uint64
