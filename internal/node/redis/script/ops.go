package script

import (
	"time"

	"coordd.dev/internal/core/keyop"
)

// This file says what scripts do. Unless a comment says otherwise, the lock is KEYS[1], the caller's value
// is ARGV[1], and ARGV[2] is a number of milliseconds.

const ms = time.Millisecond

// ifEqual is an op on those keys that have the value.
func ifEqual(verb keyop.Verb, names []string, value string) keyop.Op {
	return keyop.Op{Verb: verb, Names: names, Match: keyop.MatchValue, Compare: value}
}

// expire is PEXPIRE on the keys that have the value. It frees them if no time remains.
func expire(names []string, value string, remaining time.Duration) keyop.Op {
	if remaining == 0 {
		return ifEqual(keyop.Free, names, value)
	}
	op := ifEqual(keyop.ExtendTo, names, value)
	op.TTL = remaining
	return op
}

// setIfAbsent is SET NX on all keys or none.
func setIfAbsent(names []string, value string, ttl time.Duration) keyop.Op {
	return keyop.Op{Verb: keyop.Take, Names: names, Match: keyop.MatchNothing, Value: value, TTL: ttl}
}

func allOrNone(op keyop.Op) keyop.Op {
	op.All = true
	return op
}

func onlyWithTTL(op keyop.Op) keyop.Op {
	op.If = keyop.IfTTL
	return op
}

func take(c *call) keyop.Op        { return setIfAbsent(c.firstKey(), c.arg(1), c.ttl(2, ms)) }
func takeSeconds(c *call) keyop.Op { return setIfAbsent(c.firstKey(), c.arg(1), c.ttl(2, time.Second)) }
func takeUntil(c *call) keyop.Op   { return setIfAbsent(c.firstKey(), c.arg(1), c.ttlUntil(2)) }
func takeAll(c *call) keyop.Op     { return setIfAbsent(c.allKeys(), c.arg(1), c.ttl(2, ms)) }

// takeOrRenew also succeeds if the key has the value already.
func takeOrRenew(c *call) keyop.Op {
	op := take(c)
	op.Match, op.Compare = keyop.MatchValue, op.Value
	return op
}

// takeIfAskedOrRenew takes an absent key only if ARGV[3] is "yes".
func takeIfAskedOrRenew(c *call) keyop.Op {
	if c.argIs(3, "yes") {
		return takeOrRenew(c)
	}
	return renew(c)
}

// takeOrReplace takes the key for ARGV[3] milliseconds. It also succeeds if the first ARGV[2] bytes of the
// values, the token, are equal; the rest is metadata, which it replaces.
func takeOrReplace(c *call) keyop.Op {
	op := setIfAbsent(c.firstKey(), c.arg(1), c.ttl(3, ms))
	switch n := c.integer(2); {
	case n <= 0 || op.Value == "":
		c.fail(errPrefix)
	case n > int64(len(op.Value)): // only the whole value is equal to that many bytes
		op.Match, op.Compare = keyop.MatchValue, op.Value
	default:
		op.Match, op.Compare = keyop.MatchPrefix, op.Value[:n]
	}
	return op
}

// takeAllOrReplace is takeOrReplace for all keys. It refuses if some are absent and the others have the token.
func takeAllOrReplace(c *call) keyop.Op {
	op := takeOrReplace(c)
	op.Names = c.distinctKeys()
	return allOrNone(op)
}

func extend(c *call) keyop.Op      { return expire(c.firstKey(), c.arg(1), c.remaining(2, ms)) }
func extendUntil(c *call) keyop.Op { return expire(c.firstKey(), c.arg(1), c.remainingUntil(2)) }
func extendIfTTL(c *call) keyop.Op { return onlyWithTTL(extend(c)) }

func extendAll(c *call) keyop.Op {
	return allOrNone(expire(c.distinctKeys(), c.arg(1), c.remaining(2, ms)))
}

// extendKeyInArgument has the key in ARGV[1], and the other arguments after it.
func extendKeyInArgument(c *call) keyop.Op {
	return expire([]string{c.arg(1)}, c.arg(2), c.remaining(3, ms))
}

// extendSecondsOrPersist removes the TTL if ARGV[2], a number of seconds, is not positive.
func extendSecondsOrPersist(c *call) keyop.Op {
	op := ifEqual(keyop.ExtendTo, c.firstKey(), c.arg(1))
	op.TTL = c.remaining(2, time.Second)
	return op
}

// addTime adds to the TTL of a key that has one. No op subtracts from it.
func addTime(c *call) keyop.Op {
	op := ifEqual(keyop.ExtendBy, c.firstKey(), c.arg(1))
	if c.integer(2) < 0 {
		c.fail(errTTL)
	}
	op.TTL = c.remaining(2, ms)
	return onlyWithTTL(op)
}

// addTimeOrExtend adds if ARGV[3] is "0".
func addTimeOrExtend(c *call) keyop.Op {
	if c.argIs(3, "0") {
		return addTime(c)
	}
	return extendIfTTL(c)
}

// renew and renewAll extend by means of SET, which needs a positive TTL.
func renew(c *call) keyop.Op    { return expire(c.firstKey(), c.arg(1), c.ttl(2, ms)) }
func renewAll(c *call) keyop.Op { return allOrNone(expire(c.allKeys(), c.arg(1), c.ttl(2, ms))) }

func free(c *call) keyop.Op    { return ifEqual(keyop.Free, c.firstKey(), c.arg(1)) }
func freeAll(c *call) keyop.Op { return allOrNone(ifEqual(keyop.Free, c.distinctKeys(), c.arg(1))) }

// freeEach frees those keys that have the value. A key that is named twice is freed, and counted, once.
func freeEach(c *call) keyop.Op { return ifEqual(keyop.Free, c.distinctKeys(), c.arg(1)) }

// freeKeyInArgument has the key in ARGV[1], and the value in ARGV[2].
func freeKeyInArgument(c *call) keyop.Op { return ifEqual(keyop.Free, []string{c.arg(1)}, c.arg(2)) }

func read(c *call) keyop.Op    { return ifEqual(keyop.Read, c.firstKey(), c.arg(1)) }
func readAll(c *call) keyop.Op { return ifEqual(keyop.Read, c.allKeys(), c.arg(1)) }

// reveal reads the key whoever holds it, as GET does. It has no arguments.
func reveal(c *call) keyop.Op {
	return keyop.Op{Verb: keyop.Read, Names: c.firstKey(), Match: keyop.MatchOwner, Reveal: true}
}
