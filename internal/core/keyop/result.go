package keyop

import (
	"time"

	"coordd.dev/internal/core"
)

// A Result is the outcome of an Op.
type Result struct {
	Status Status
	Keys   []Key  // one for each of Op.Names if Status is OK; otherwise none
	Limit  string // encoded quota.Usage for OverQuota and ClusterIsFull, since state machine version 9
}

// A Status indicates whether an Op was executed. The values are stored in snapshots and must never be
// reordered.
type Status uint8

const (
	OK            Status = iota + 1 // the op was executed; Key.Applied reports its effect
	Invalid                         // the op is invalid, or a key's TTL would exceed MaxTTL
	Forbidden                       // with MatchOwner: a key belongs to another owner
	OverQuota                       // the client would have too many keys
	ClusterIsFull                   // the client or the cluster has reached its limit on holds
)

// A Holder indicates who holds a lock. The values are stored in snapshots and must never be reordered.
type Holder uint8

const (
	HolderNone Holder = iota + 1 // the lock is free
	HolderKey                    // a key of Op.Owner
	// HolderOther is a native client, another owner's key, or a queue place whose client has not yet
	// claimed the lock. If a Take is rejected even though nobody holds the lock, it is the first waiter.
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
	Session   core.SessionID // the holder's session; if Created, the new key's session
	Token     core.Token     // the token of Session's hold; set only if Applied
	Remaining time.Duration  // time until the hold would have expired; 0 if never, or if there was no hold

	// These fields are set only with Op.Reveal, and only if the op did not change any key.
	Value    string // for HolderKey; with MatchStamp, the stamp, even without Op.Reveal
	Metadata string // for HolderOther: human-readable description of the holder

	// Twin is set if a Take is rejected and the holder is a key with the same owner and value that is at
	// most one second old. It is a human-readable description of that key's client.
	Twin string
}

// NumApplied returns the number of keys that the op was applied to.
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
