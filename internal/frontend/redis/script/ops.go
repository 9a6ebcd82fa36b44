package script

import (
	"time"

	"coordd.dev/internal/core/keyop"
)

// This file translates scripts into ops. Unless a comment says otherwise, the lock is KEYS[1], the caller's
// value is ARGV[1], and ARGV[2] is a number of milliseconds.

const ms = time.Millisecond

// ifEqual returns an op that applies only to keys with the given value.
func ifEqual(verb keyop.Verb, names []string, value string) keyop.Op {
	return keyop.Op{Verb: verb, Names: names, Match: keyop.MatchValue, Compare: value}
}

// expire runs PEXPIRE on the keys that have the given value. It releases them if remaining is 0.
func expire(names []string, value string, remaining time.Duration) keyop.Op {
	if remaining == 0 {
		return ifEqual(keyop.Free, names, value)
	}
	op := ifEqual(keyop.ExtendTo, names, value)
	op.TTL = remaining
	return op
}

// setIfAbsent runs SET NX atomically: it sets either all keys or none.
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

// takeOrRenew is like take, but also succeeds if the key already has the caller's value.
func takeOrRenew(c *call) keyop.Op {
	op := take(c)
	op.Match, op.Compare = keyop.MatchValue, op.Value
	return op
}

// takeIfAskedOrRenew renews the key. If the key is absent, it acquires the key only if ARGV[3] is "yes".
func takeIfAskedOrRenew(c *call) keyop.Op {
	if c.argIs(3, "yes") {
		return takeOrRenew(c)
	}
	return renew(c)
}

// takeOrReplace acquires the key for ARGV[3] milliseconds. The first ARGV[2] bytes of the value are a token, and the
// rest is metadata. If the key already has the same token, the op also succeeds, and replaces the metadata.
func takeOrReplace(c *call) keyop.Op {
	op := setIfAbsent(c.firstKey(), c.arg(1), c.ttl(3, ms))
	switch n := c.integer(2); {
	case n <= 0 || op.Value == "":
		c.fail(errPrefix)
	case n > int64(len(op.Value)): // the value is shorter than the token length, so it must match in full
		op.Match, op.Compare = keyop.MatchValue, op.Value
	default:
		op.Match, op.Compare = keyop.MatchPrefix, op.Value[:n]
	}
	return op
}

// takeAllOrReplace is like takeOrReplace, but for all keys. It fails if some keys are absent while the others
// have the token.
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

// extendKeyInArgument is like extend, but the key is ARGV[1] and the other arguments follow it.
func extendKeyInArgument(c *call) keyop.Op {
	return expire([]string{c.arg(1)}, c.arg(2), c.remaining(3, ms))
}

// extendSecondsOrPersist sets the TTL to ARGV[2] seconds, or removes the TTL if that number is not positive.
func extendSecondsOrPersist(c *call) keyop.Op {
	op := ifEqual(keyop.ExtendTo, c.firstKey(), c.arg(1))
	op.TTL = c.remaining(2, time.Second)
	return op
}

// addTime adds to a key's existing TTL. It rejects a negative time, because no op subtracts from a TTL.
func addTime(c *call) keyop.Op {
	op := ifEqual(keyop.ExtendBy, c.firstKey(), c.arg(1))
	if c.integer(2) < 0 {
		c.fail(errTTL)
	}
	op.TTL = c.remaining(2, ms)
	return onlyWithTTL(op)
}

// addTimeOrExtend adds to the TTL if ARGV[3] is "0", and otherwise replaces the TTL.
func addTimeOrExtend(c *call) keyop.Op {
	if c.argIs(3, "0") {
		return addTime(c)
	}
	return extendIfTTL(c)
}

// extendOrKeep and addTimeOrExtendOrKeep leave the key unchanged if its new TTL is not positive.
func extendOrKeep(c *call) keyop.Op          { return keepInsteadOfFree(extend(c)) }
func addTimeOrExtendOrKeep(c *call) keyop.Op { return keepInsteadOfFree(addTimeOrExtend(c)) }

func keepInsteadOfFree(op keyop.Op) keyop.Op {
	if op.Verb == keyop.Free {
		op.Verb = keyop.ExtendBy // by a TTL of 0
	}
	return op
}

// renew and renewAll are for scripts that extend a key with SET, which requires a positive TTL.
func renew(c *call) keyop.Op    { return expire(c.firstKey(), c.arg(1), c.ttl(2, ms)) }
func renewAll(c *call) keyop.Op { return allOrNone(expire(c.allKeys(), c.arg(1), c.ttl(2, ms))) }

func free(c *call) keyop.Op    { return ifEqual(keyop.Free, c.firstKey(), c.arg(1)) }
func freeAll(c *call) keyop.Op { return allOrNone(ifEqual(keyop.Free, c.distinctKeys(), c.arg(1))) }

// freeEach releases each key that has the caller's value. A key that is named twice is released and counted
// only once.
func freeEach(c *call) keyop.Op { return ifEqual(keyop.Free, c.distinctKeys(), c.arg(1)) }

// freeKeyInArgument is like free, but the key is ARGV[1] and the value is ARGV[2].
func freeKeyInArgument(c *call) keyop.Op { return ifEqual(keyop.Free, []string{c.arg(1)}, c.arg(2)) }

func read(c *call) keyop.Op    { return ifEqual(keyop.Read, c.firstKey(), c.arg(1)) }
func readAll(c *call) keyop.Op { return ifEqual(keyop.Read, c.allKeys(), c.arg(1)) }

// reveal reads the key regardless of who holds it, as GET does. It takes no arguments.
func reveal(c *call) keyop.Op {
	return keyop.Op{Verb: keyop.Read, Names: c.firstKey(), Match: keyop.MatchOwner, Reveal: true}
}
