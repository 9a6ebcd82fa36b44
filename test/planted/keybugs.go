package main

// keyBugs are in the machine's rules for the keys and places of Redis clients.
func keyBugs() []bug {
	const (
		dir     = "internal/core/machine/"
		catcher = simulation + " kinds=lock redis=3"
		inModel = "internal/core/machine TestKeysAgainstModel"
	)
	return []bug{
		{"key-equal-value", "a Take with the value of the holder counts as a repetition", catcher, []edit{{
			dir + "keyplan.go", "k.Applied = op.Matches(key.Owner, value) &&", "k.Applied = (sameTake || op.Matches(key.Owner, value)) &&",
		}}},
		{"key-timer-stays", "the timer of a key that is shortened does not move", catcher, []edit{{
			"internal/core/session/key.go", "t.setLeaseTimer(s, t.dueAt(s))", "t.setLeaseTimer(s, max(t.dueAt(s), t.modify(s).timerAt))",
		}}},
		{"key-any-value", "an op matches the keys of its owner, whatever their values", catcher, []edit{{
			"internal/core/keyop/op.go", "owner == op.Owner && value == op.Compare", "owner == op.Owner",
		}}},
		{"key-any-owner", "an op matches the key of another owner that has its value", catcher, []edit{{
			"internal/core/keyop/op.go", "owner == op.Owner && value == op.Compare", "value == op.Compare",
		}}},
		{"key-overtakes", "a Take gets a free lock for which a LockAll waits", catcher, []edit{{
			dir + "keyplan.go", "if !waits {", "if !waits || first.Seq > 0 {",
		}}},
		{"key-not-stored", "the result of a key op is not stored, so its retry has a second effect", catcher, []edit{{
			dir + "keys.go", "m.answerAndStore(id, answer)", "m.answerResult(id, answer)",
		}}},
		{"key-undo-confirmed", "Undo frees a key that its client has found in the meantime", catcher, []edit{{
			dir + "keys.go", "key != nil && !key.Confirmed && !key.Place", "key != nil && !key.Place",
		}}},
		{"key-collected-ended", "EndPlaces ends a place that has become a key", catcher, []edit{{
			dir + "keys.go", "key != nil && key.Place {", "key != nil {",
		}}},
		{"key-not-restored", "a restore drops the keys", catcher + " faults=restore", []edit{{
			dir + "restore.go", "m.restoreKeys(keys)", "m.restoreKeys(keys[:0])",
		}}},
		{"key-restored-token", "a restore gives keys new tokens, with which a stale holder passes the fence", catcher + " faults=restore", []edit{{
			dir + "keys.go", "		m.locks.Commit(id, arms[0], 0, nil)\n", "		m.locks.Commit(id, arms[0], 0, nil)\n		m.lastToken++\n		k.token = m.lastToken\n",
		}}},
		{"key-frees-native", "Free ends the session of a native holder", catcher, []edit{{
			dir + "keyplan.go", "	if key == nil { // rule R10\n", "	if key == nil {\n		k.Applied = op.Verb == keyop.Free && !st.Ended\n",
		}}},
		{"key-stale-check", "the leader refuses an op by what remained of a key at the last entry", inModel, []edit{{
			dir + "keyplan.go", "m.clock+core.Clock(elapsed))", "m.clock)",
		}}},
	}
}
