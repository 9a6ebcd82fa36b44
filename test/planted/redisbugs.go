package main

// redisBugs are on the way of a Redis client's command from its node to the leader.
func redisBugs() []bug {
	const (
		dir      = "internal/server/keys/"
		inServer = "internal/server "
	)
	return []bug{
		{"redis-no-undo", "a take whose answer was not written stays", inServer + "TestUnansweredTakeIsUndone", []edit{{
			dir + "link.go", "if err != nil || len(created) == 0 {", "if err != nil || len(created) >= 0 {",
		}}},
		{"redis-no-wait", "a repeated take does not wait until the first one is undone", inServer + "TestUnansweredTakeIsUndone", []edit{{
			dir + "client.go", "	s.takes.awaitEqual(sending, op)\n", "",
		}}},
		{"redis-equal-value", "an equal value counts as a repetition without the operator's promise", inServer + "TestRivalsWithAConstantValue", []edit{{
			dir + "client.go", "if s.cfg.UniqueValues && op.Match", "if op.Match",
		}}},
		{"redis-stale-refusal", "a leader that is cut off refuses from its state", inServer + "TestKeysWithoutALeader", []edit{{
			dir + "checker.go", "func(k Check) bool { return k.Refused }", "func(Check) bool { return false }",
		}}},
		{"redis-poll-entries", "each try of a client that polls makes an entry", inServer + "TestPollingMakesNoEntries", []edit{{
			dir + "checker.go", "checks[i].Result = k.Refused, k.Result", "checks[i].Result = k.Refused && op.Verb != keyop.Take, k.Result",
		}}},
		{"redis-stale-guess", "a follower that lags behind sends each try to the log", inServer + "TestPollingAtAFollowerThatLagsBehind", []edit{{
			dir + "hints.go", "max(known.until, applied+1)", "known.until",
		}}},
		{"redis-place-lost", "a try does not keep the place of its client", inServer + "TestPlacesKeepTheirOrder", []edit{{
			dir + "places.go", "	t.places[place] = now\n", "",
		}}},
		{"redis-watch-ignored", "EXEC changes a key that has changed since WATCH", "test/redis TestTransactionsWithRealRedis", []edit{{
			"internal/frontend/redis/transaction.go", "	op.Match, op.Compare = keyop.MatchStamp, w.key.Value\n", "	op.Match = keyop.MatchOwner\n",
		}}},
		{"redis-client-op", "any client may send ops on keys, in the name of any owner", inServer + "TestOnlyNodesMaySendKeyOps", []edit{{
			"internal/server/admission/caller.go", "nodeKey, ownCallKey, authorizationKey", "nodeKey, authorizationKey",
		}}},
	}
}
