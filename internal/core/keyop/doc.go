// Package keyop defines what Redis clients can do with locks: the [Op] that a command or a script
// becomes, and its [Result]. The Redis port makes ops, and the state machine executes them.
//
// A key is a lock that a Redis client holds. It has a value, by which its client proves that it is the
// holder, and mostly a TTL. These commands become these ops:
//
//	SET k v NX PX 500         Take      MatchNothing               Value v, TTL 500 ms
//	SET k w IFEQ v KEEPTTL    ExtendBy  MatchValue, Compare v      Value w, SetValue, TTL 0
//	PEXPIRE k 500             ExtendTo  MatchOwner                 TTL 500 ms
//	GET k                     Read      MatchOwner                 Reveal
//	WATCH k                   Read      MatchStamp
//	DELEX k IFEQ v            Free      MatchValue, Compare v
//
// Each op and each result has exactly one encoding. The log contains these bytes, and nodes exchange
// them, so they never change.
//
// The package is pure. It knows neither the Redis protocol nor the state of any lock.
package keyop
