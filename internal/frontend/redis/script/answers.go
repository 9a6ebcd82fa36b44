package script

import "coordd.dev/internal/core/keyop"

// This file computes a script's reply from the per-key results of its op. There is always at least one key.

// either returns a function that chooses between two replies: the first if the op was applied to all keys, and the
// second otherwise.
func either(yes, no Reply) func([]keyop.Key) Reply {
	return func(keys []keyop.Key) Reply {
		if numApplied(keys) == len(keys) {
			return yes
		}
		return no
	}
}

func numApplied(keys []keyop.Key) int { return keyop.Result{Keys: keys}.NumApplied() }

func howMany(keys []keyop.Key) Reply { return integer(int64(numApplied(keys))) }

// minusOneIfAbsent is like howMany, but replies with -1 if the key does not exist. This distinguishes an
// expired key from one that has another value.
func minusOneIfAbsent(keys []keyop.Key) Reply {
	if keys[0].Holder == keyop.HolderNone {
		return integer(-1)
	}
	return howMany(keys)
}

// bulkIfRenewed replies with OK as a status if the op acquired the key, and as a bulk string if the op renewed it.
func bulkIfRenewed(keys []keyop.Key) Reply {
	switch {
	case keys[0].Created:
		return okay()
	case keys[0].Applied:
		return bulk("OK")
	}
	return null()
}

// pttl returns the value that PTTL would return for k.
func pttl(k keyop.Key) int64 {
	switch {
	case k.Holder == keyop.HolderNone:
		return -2
	case k.Remaining == 0:
		return -1
	}
	return k.Remaining.Milliseconds()
}

func pttlOrMinusThree(keys []keyop.Key) Reply {
	if !keys[0].Applied {
		return integer(-3)
	}
	return integer(pttl(keys[0]))
}

// shortestTTL replies with the shortest positive PTTL, or 0 if there is none. If any key does not match, it uses the
// given reply instead.
func shortestTTL(no Reply) func([]keyop.Key) Reply {
	return func(keys []keyop.Key) Reply {
		var shortest int64
		for _, k := range keys {
			if !k.Applied {
				return no
			}
			if ttl := pttl(k); ttl > 0 && (shortest == 0 || ttl < shortest) {
				shortest = ttl
			}
		}
		return integer(shortest)
	}
}

// valueAndPTTL replies with a key's value and PTTL. If the key does not exist, it uses the given reply instead.
func valueAndPTTL(absent Reply) func([]keyop.Key) Reply {
	return func(keys []keyop.Key) Reply {
		if keys[0].Holder == keyop.HolderNone {
			return absent
		}
		return array(bulk(keys[0].Value), integer(pttl(keys[0])))
	}
}
