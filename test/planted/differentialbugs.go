package main

// differentialBugs make the Go client differ from Go itself: in a result, in blocking, in a panic, and in a value.
func differentialBugs() []bug {
	const catcher = "test/differential TestSameAsGo"
	return []bug{
		{"sync-swap", "CompareAndSwap compares with the new value", catcher, []edit{{
			"client/map.go", "key, &old, &new)", "key, &new, &new)",
		}}},
		{"sync-signal", "Cond.Signal wakes all waiters", catcher, []edit{{
			"client/cond.go", "Name: c.ref.Name, All: all}", "Name: c.ref.Name, All: true}",
		}}},
		{"sync-once-panic", "a handle runs another function after one has panicked", catcher, []edit{{
			"client/once.go", "onceOptions{syncStyle: true}", "onceOptions{}",
		}}},
		{"sync-empty-value", "a struct without exported fields arrives empty", catcher, []edit{{
			"client/jsoncheck.go", "f.Name != \"_\" &&", "(f.IsExported() || f.Anonymous) &&",
		}}},
	}
}
