package keyop

import (
	"slices"
	"strings"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
)

// Limits of an Op. They are constants because all nodes must decide alike.
const (
	MaxKeys  = 100                  // of one op
	MaxValue = 4 << 10              // bytes in the value of a key
	MinTTL   = time.Millisecond     // unless the key has none
	MaxTTL   = 366 * 24 * time.Hour // also of what remains after ExtendBy

	// MaxKeysPerClient is how many keys and places one Op.Client may have by default.
	MaxKeysPerClient = quota.NamedShare

	// PlaceTTL is how long a place in a queue stays after the last try of its client, and how long a
	// lock waits for that client once it is its turn.
	PlaceTTL = time.Second
)

// A Verb specifies what an Op does. The values are stored in the log and must never be reordered.
type Verb uint8

const (
	// Take takes all keys or none. Each lock must be free and without waiters, or its key must match. All
	// keys then have Op.Value and Op.TTL. A key that matches keeps its token and, with IfLonger, an end that is
	// later than Op.TTL. With Op.All, either all keys must be new or all must match.
	Take Verb = iota + 1

	ExtendTo // matching keys end Op.TTL from now, or never if that is 0
	ExtendBy // matching keys end Op.TTL later; keys without a TTL stay without
	Read     // only describes the keys
	Free     // frees matching keys

	// Undo frees the keys with Op.Sessions, which a Take has created for a client that did not get the
	// answer. It leaves a key alone if a later op has matched it, because a client may rely on it then.
	Undo
)

// A Match specifies which keys an Op applies to. Ops never apply to a native client's lock. The values
// are stored in the log and must never be reordered.
type Match uint8

const (
	MatchNothing  Match = iota + 1
	MatchValue          // keys of Op.Owner whose value is Op.Compare
	MatchPrefix         // keys of Op.Owner whose value begins with Op.Compare
	MatchOwner          // all keys of Op.Owner; to extend or free that of another one is Forbidden
	MatchAnyOwner       // all keys; only for administrators

	// MatchStamp matches the key of Op.Owner whose stamp is Op.Compare. A Read with it gives the key a stamp, which
	// every later change replaces. It needs version 9 of the machine.
	MatchStamp
)

// A Condition limits ExtendTo, ExtendBy and Free to keys with certain TTLs. No TTL counts as the longest,
// and Free ends a key sooner than any TTL. The log contains the values: never reorder them.
type Condition uint8

// Conditions are bits, all of which must hold. 0 always holds.
const (
	IfNoTTL   Condition = 1 << iota // the key has no TTL
	IfTTL                           // the key has a TTL
	IfLonger                        // the key would end later
	IfShorter                       // the key would end sooner

	allConditions = IfNoTTL | IfTTL | IfLonger | IfShorter
)

// An Op does one thing to 1 to MaxKeys keys, in one step.
type Op struct {
	Verb    Verb
	Names   []string // of the locks; distinct
	Match   Match
	Compare string // for MatchValue, MatchPrefix and MatchStamp

	Value    string        // for Take, and with SetValue
	SetValue bool          // for ExtendTo and ExtendBy: the keys also get Value
	TTL      time.Duration // 0, or MinTTL to MaxTTL; see the verbs

	If     Condition // keys that do not fulfill it count as not matching
	All    bool      // change nothing unless all keys match
	Reveal bool      // the result has Key.Value and Key.Metadata, unless the op changes a key

	// Queue gives a Take of one key a place in the queue of the lock if it is refused. A later Take
	// with the same owner and value gets the lock once it is the turn of that place.
	Queue bool

	Sessions []core.SessionID // for Undo, which has no Names

	// The node to which the client is connected fills in these.
	Owner    string // the principal of the client; "" if the cluster has no credentials
	Client   string // to whom new keys count; "" for nobody
	Metadata string // describes the client of new keys to people
}

// Matches reports whether the op applies to a key with this owner and value, apart from Op.If. For MatchStamp,
// value is the stamp of the key.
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

// Valid reports whether the op keeps all limits and its fields fit its verb.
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
