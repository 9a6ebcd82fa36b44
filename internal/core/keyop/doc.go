// Package keyop defines the lock operations available to Redis clients. The Redis listener translates
// each command or script into an [Op], and the state machine executes it and returns a [Result].
//
// A key is a lock held by a Redis client. It has a value, which the client uses to prove ownership,
// and usually a TTL. Commands map to ops as follows:
//
//	SET k v NX PX 500         Take      MatchNothing               Value v, TTL 500 ms
//	SET k w IFEQ v KEEPTTL    ExtendBy  MatchValue, Compare v      Value w, SetValue, TTL 0
//	PEXPIRE k 500             ExtendTo  MatchOwner                 TTL 500 ms
//	GET k                     Read      MatchOwner                 Reveal
//	WATCH k                   Read      MatchStamp
//	DELEX k IFEQ v            Free      MatchValue, Compare v
//
// Every op and result has exactly one encoding. The encoding must never change, because it is stored
// in the log and exchanged between nodes.
//
// The package is pure. It does not parse the Redis protocol or access lock state.
package keyop
