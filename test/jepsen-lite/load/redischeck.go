package load

import (
	"slices"
	"time"

	"coordd.dev/test/jepsen-lite/history"
)

// CountLateReleases counts the values whose release may have been executed after their key had ended.
const CountLateReleases = "values with a late release"

// checkRedis turns what Redis clients have recorded into locks and unlocks, and checks these together with those of
// the native clients. A key whose token is not known counts only for the exclusion.
func checkRedis(ops []*history.Op) []Verdict {
	lifetime := Verdict{Checker: "lifetime of keys", Object: redisLock}
	commands := byParent(ops)
	late := firstLateFrees(ops, commands)
	var all, withTokens []*history.Op
	for _, o := range ops {
		switch {
		case o.Verb == "lock", o.Verb == "unlock":
			all, withTokens = append(all, o), append(withTokens, o)
		case o.Verb == "take" && o.Outcome == history.OK:
			limit, ok := late[o.Value]
			if !ok {
				limit = history.Never
			}
			k := followKey(o, commands[o.ID], limit)
			lifetime.Checked += k.answers
			if k.missing != nil {
				lifetime.violationf("%s did not find the key of %s at %d, which had to last until %d.", k.missing, o, k.missing.Return, k.deadline)
			}
			all = append(all, &k.lock, &k.unlock)
			if k.lock.Token != 0 {
				withTokens = append(withTokens, &k.lock, &k.unlock)
			}
		}
	}
	lifetime.count(CountLateReleases, len(late))
	verdicts := []Verdict{lifetime, checkUniqueTokens(withTokens)}
	var holds []*hold
	if b := holdHistories(all)[redisLock]; b != nil {
		verdicts, holds = append(verdicts, b.checkExclusion(exclusive)), b.holds
	}
	if b := holdHistories(withTokens)[redisLock]; b != nil {
		verdicts = append(verdicts, b.checkRisingTokens(), b.checkLinearizable(exclusive))
	}
	return append(verdicts, checkProgressOfKinds(ops, holds))
}

// A key is what the history shows of one acquisition of a Redis client.
type key struct {
	lock, unlock history.Op  // as a native client would have recorded them
	deadline     int64       // until which the client could rely on the key
	answers      int         // number of commands that were answered before the deadline
	missing      *history.Op // the first of them that did not find the key
	lateFree     *history.Op // a release that may have been executed after the deadline
}

// followKey goes through the commands that a client has sent for the key that it has taken. The client relies on the
// key until its deadline, until limit, or until it frees the key, whichever is first. Later answers say nothing,
// because they may be about another key with the same value.
func followKey(take *history.Op, commands []*history.Op, limit int64) *key {
	k := &key{lock: *take, deadline: min(take.N, limit)}
	k.lock.Verb, k.lock.N = "lock", 0
	k.unlock = history.Op{Object: take.Object, Verb: "unlock", Parent: take.ID, Outcome: history.Unknown, LastValid: history.Never}
	for _, o := range commands {
		inTime := o.Outcome == history.OK && o.Return < k.deadline
		if o.Verb == "free" {
			k.unlock.LastValid = o.Call
		}
		if inTime {
			k.answers++
		}
		switch {
		case !inTime && o.Verb == "free":
			k.lateFree = o
		case !inTime, k.missing != nil:
		case !o.Found:
			k.missing = o
		case o.Verb == "token":
			k.lock.Token = o.Token
		case o.Verb == "extend":
			k.deadline = min(o.N, limit)
		case o.Verb == "free":
			k.unlock.Call, k.unlock.Return, k.unlock.Outcome = o.Call, o.Return, history.OK
		}
	}
	k.unlock.LastValid = min(k.unlock.LastValid, k.deadline)
	return k
}

// firstLateFrees returns for each value when a client first sent a release that may have outlived its key. Such a
// release frees the key of a rival with the same value, whose own release then does the same. So nobody can rely on
// a key with that value any more.
func firstLateFrees(ops []*history.Op, commands map[history.ID][]*history.Op) map[string]int64 {
	first := map[string]int64{}
	for _, o := range ops {
		if o.Verb != "take" {
			continue
		}
		if free := followKey(o, commands[o.ID], history.Never).lateFree; free != nil {
			if at, ok := first[o.Value]; !ok || free.Call < at {
				first[o.Value] = free.Call
			}
		}
	}
	return first
}

// progressTime is the length of a history in which each kind of client must have had the lock.
const progressTime = 30 * time.Second

// checkProgressOfKinds checks that each kind of client had holds that the other checkers could use.
func checkProgressOfKinds(ops []*history.Op, holds []*hold) Verdict {
	v := Verdict{Checker: "progress of each kind", Object: redisLock, Checked: len(holds)}
	for _, h := range slices.DeleteFunc(slices.Clone(holds), func(h *hold) bool { return !h.confirmed() }) {
		v.count(h.acquired.Key+" holds", 1)
	}
	if len(ops) == 0 {
		return v
	}
	span := time.Duration(ops[len(ops)-1].Call - ops[0].Call)
	for _, kind := range clientKinds() {
		if v.Counts[kind+" holds"] == 0 && span >= progressTime {
			v.violationf("No %s client had the lock in %v.", kind, span.Round(time.Second))
		}
	}
	return v
}
