package keyop

import (
	"time"

	"coordd.dev/internal/core"
)

// A Result is the answer to an Op.
type Result struct {
	Status Status
	Keys   []Key  // one for each of Op.Names if Status is OK; otherwise none
	Limit  string // for OverQuota and ClusterIsFull, from version 9 of the machine: the encoded quota.Usage
}

// A Status indicates whether an Op was executed. The values are stored in snapshots and must never be
// reordered.
type Status uint8

const (
	OK            Status = iota + 1 // the op was executed; Key.Applied reports its effect
	Invalid                         // the op is not valid, or a key would last longer than MaxTTL
	Forbidden                       // with MatchOwner: a key belongs to another owner
	OverQuota                       // the client would have too many keys
	ClusterIsFull                   // the client or the cluster has as many holds as it may have
)

// A Holder indicates who holds a lock. The values are stored in snapshots and must never be reordered.
type Holder uint8

const (
	HolderNone Holder = iota + 1 // the lock is free
	HolderKey                    // a key of Op.Owner
	// HolderOther is a native client, a key of another owner, or a place whose client has not come for
	// the lock yet. For a refused Take of a lock that nobody holds, it is the first waiter.
	HolderOther
)

// A Key describes what an Op did to one lock, and who held the lock before.
type Key struct {
	// Applied reports whether the op acquired, extended or released the key. For Read, it reports
	// whether the key matches.
	Applied bool

	// Created reports whether a Take op acquired a lock that the client did not already hold.
	Created bool

	Holder    Holder
	Session   core.SessionID // of the holder; if Created, that of the new key
	Token     core.Token     // likewise, but only if Applied
	Remaining time.Duration  // until the hold would have ended by itself; 0 if never, or if there was none

	// These are only set with Op.Reveal, if the op has changed no key.
	Value    string // for HolderKey; with MatchStamp it is the stamp, also without Op.Reveal
	Metadata string // for HolderOther: describes the holder to people

	// Twin is set for a refused Take if the holder is a key with the same owner and value, at most a
	// second old. It describes the client of that key to people.
	Twin string
}

// NumApplied returns to how many keys the op was applied.
func (r Result) NumApplied() (n int) {
	for i := range r.Keys {
		if r.Keys[i].Applied {
			n++
		}
	}
	return n
}

// Created returns the sessions of the keys that a Take has created.
func (r Result) Created() (sessions []core.SessionID) {
	for i := range r.Keys {
		if r.Keys[i].Created {
			sessions = append(sessions, r.Keys[i].Session)
		}
	}
	return sessions
}
