package script

import "coordd.dev/internal/core/keyop"

// This file says what scripts answer, given what their op has done to each key. There is at least one key.

// either answers yes if the op has applied to all keys, and otherwise no.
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

// minusOneIfAbsent tells a key that has ended from one that has another value.
func minusOneIfAbsent(keys []keyop.Key) Reply {
	if keys[0].Holder == keyop.HolderNone {
		return integer(-1)
	}
	return howMany(keys)
}

// bulkIfRenewed answers OK as a status if it has taken the key, but as a string if it has renewed it.
func bulkIfRenewed(keys []keyop.Key) Reply {
	switch {
	case keys[0].Created:
		return okay()
	case keys[0].Applied:
		return bulk("OK")
	}
	return null()
}

// pttl returns what PTTL answers.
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

// shortestTTL answers the shortest positive PTTL, or 0 if there is none. It answers no unless all keys match.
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

// valueAndPTTL answers with GET and PTTL of a key that exists, and otherwise with absent.
func valueAndPTTL(absent Reply) func([]keyop.Key) Reply {
	return func(keys []keyop.Key) Reply {
		if keys[0].Holder == keyop.HolderNone {
			return absent
		}
		return array(bulk(keys[0].Value), integer(pttl(keys[0])))
	}
}
