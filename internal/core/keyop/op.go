package keyop

import (
	"slices"
	"strings"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
)

// Limits on an Op. They are constants because all nodes must enforce the same values.
const (
	MaxKeys  = 100                  // per op
	MaxValue = 4 << 10              // bytes in a key's value
	MinTTL   = time.Millisecond     // unless the key has no TTL
	MaxTTL   = 366 * 24 * time.Hour // also limits the remaining TTL after ExtendBy

	// MaxKeysPerClient is the default limit on the keys and queue places of one Op.Client.
	MaxKeysPerClient = quota.NamedShare

	// PlaceTTL is how long a place in a queue is kept after its client's last attempt. It is also how long the
	// lock is reserved for that client when its turn comes.
	PlaceTTL = time.Second
)

// A Verb specifies what an Op does. The values are stored in the log and must never be reordered.
type Verb uint8

const (
	// Take acquires all the keys or none. Each lock must either be free with no waiters, or be held by a
	// matching key. Take sets every key's value to Op.Value and its TTL to Op.TTL. A matching key keeps its
	// token. With IfLonger, it also keeps its expiry if that is later than Op.TTL from now. With Op.All, the
	// keys must either all be new or all match.
	Take Verb = iota + 1

	ExtendTo // matching keys expire Op.TTL from now, or never if Op.TTL is 0
	ExtendBy // matching keys expire Op.TTL later; keys without a TTL still never expire
	Read     // describes the keys without changing them
	Free     // releases matching keys

	// Undo releases the keys in Op.Sessions, which a Take created for a client that did not receive the
	// response. It skips any key that a later op has matched, because a client may be relying on that key.
	Undo
)

// A Match specifies which keys an Op applies to. Ops never apply to a native client's lock. The values
// are stored in the log and must never be reordered.
type Match uint8

const (
	MatchNothing  Match = iota + 1
	MatchValue          // keys of Op.Owner whose value is Op.Compare
	MatchPrefix         // keys of Op.Owner whose value begins with Op.Compare
	MatchOwner          // all keys of Op.Owner; extending or freeing another owner's key is Forbidden
	MatchAnyOwner       // all keys; only for administrators

	// MatchStamp matches Op.Owner's key if its stamp is Op.Compare. A Read with MatchStamp assigns the key a
	// stamp, which changes whenever the key does. It requires state machine version 9.
	MatchStamp
)

// A Condition restricts ExtendTo, ExtendBy and Free to keys with certain TTLs. A key without a TTL is
// treated as having an infinite one, and Free is treated as shortening any TTL. The values are stored in
// the log and must never be reordered.
type Condition uint8

// Conditions are bit flags, all of which must be satisfied. The zero value is always satisfied.
const (
	IfNoTTL   Condition = 1 << iota // the key has no TTL
	IfTTL                           // the key has a TTL
	IfLonger                        // the key would expire later
	IfShorter                       // the key would expire sooner

	allConditions = IfNoTTL | IfTTL | IfLonger | IfShorter
)

// An Op is a single atomic operation on 1 to MaxKeys keys.
type Op struct {
	Verb    Verb
	Names   []string // lock names; must be distinct
	Match   Match
	Compare string // for MatchValue, MatchPrefix and MatchStamp

	Value    string        // for Take, and with SetValue
	SetValue bool          // for ExtendTo and ExtendBy: also set the keys to Value
	TTL      time.Duration // 0, or MinTTL to MaxTTL; see the verbs

	If     Condition // keys that fail the condition are treated as not matching
	All    bool      // change nothing unless all keys match
	Reveal bool      // return Key.Value and Key.Metadata, unless the op changes a key

	// Queue reserves a place in the lock's queue if a single-key Take is rejected. Once that place reaches
	// its turn, a later Take with the same owner and value acquires the lock.
	Queue bool

	Sessions []core.SessionID // for Undo, which has no Names

	// These fields are filled in by the node that the client is connected to.
	Owner    string // the principal of the client; "" if the cluster has no credentials
	Client   string // the client charged for new keys; "" for quota.Nobody
	Metadata string // human-readable description of the client, stored with new keys
}

// Matches reports whether the op applies to a key with the given owner and value, ignoring Op.If. For
// MatchStamp, value is the key's stamp.
func (op *Op) Matches(owner, value string) bool {
	switch op.Match {
	case MatchValue, MatchStamp:
		return owner == op.Owner && value == op.Compare
	case MatchPrefix:
		return owner == op.Owner && strings.HasPrefix(value, op.Compare)
	case MatchOwner:
		return owner == op.Owner
	case MatchAnyOwner:
		return true
	default:
		return false
	}
}

// Valid reports whether the op is within all limits and its fields are valid for its verb.
func (op *Op) Valid() bool {
	switch {
	case op.Verb == Undo:
		return len(op.Names) == 0 && len(op.Sessions) > 0 && len(op.Sessions) <= MaxKeys
	case op.Verb < Take || op.Verb > Undo, op.Match < MatchNothing || op.Match > MatchStamp, op.If > allConditions,
		len(op.Names) == 0 || len(op.Names) > MaxKeys || len(op.Sessions) > 0,
		op.TTL != 0 && (op.TTL < MinTTL || op.TTL > MaxTTL),
		max(len(op.Value), len(op.Compare)) > MaxValue,
		max(len(op.Owner), len(op.Client), len(op.Metadata)) > core.MaxMetadata,
		op.Verb == Take && op.Match > MatchPrefix,
		op.Verb == Take && op.If&^IfLonger != 0, op.Verb == Read && op.If != 0,
		op.Queue && (op.Verb != Take || len(op.Names) > 1):
		return false
	}
	for i, name := range op.Names {
		if !core.ValidName(name) || slices.Contains(op.Names[:i], name) {
			return false
		}
	}
	return true
}
