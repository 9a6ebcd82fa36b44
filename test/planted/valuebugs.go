package main

// valueBugs appear when two versions of a Go program share a value.
func valueBugs() []bug {
	const catcher = "client TestSweepValueVersions"
	return []bug{
		{"go-cas-new-field", "CompareAndSwap rejects the value that Load returned once its type has gained a field", catcher, []edit{{
			"client/mapcompare.go", "if err != nil || stored == nil {", "if err != nil || stored == nil || true {",
		}}},
		{"go-cas-erases-field", "an old version's CompareAndSwap erases a field that a new version has added", catcher, []edit{{
			"client/mapcompare.go", `case lost != "":`, `case lost != "" && false:`,
		}}},
	}
}
