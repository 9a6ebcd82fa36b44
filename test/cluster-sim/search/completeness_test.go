package search

import (
	"maps"
	"strconv"
	"strings"
	"testing"
)

func TestCompleteness(t *testing.T) {
	features, err := FindFeatures("../../..")
	if err != nil {
		t.Fatal(err)
	}
	complete := Totals{Reached: map[string]int{}}
	for key, name := range features {
		if exemptions()[name] == "" {
			complete.Reached[key] = 1
		}
	}
	if err := complete.Census(features).Check(); err != nil {
		t.Fatalf("a complete search: %v", err)
	}
	for name, change := range map[string]func(reached map[string]int, f Features){
		"command: Purge":              func(r map[string]int, _ Features) { delete(r, "*machine.Purge") },
		"op: OpEnd":                   func(r map[string]int, _ Features) { delete(r, "machine.OpType(2)") },
		"map op: Load":                func(r map[string]int, _ Features) { delete(r, "table.Verb(1)") },
		"code: Busy":                  func(r map[string]int, _ Features) { delete(r, "core.Code(3)") },
		"rpc: InspectService.Watch":   func(r map[string]int, _ Features) { delete(r, "coord.v1.InspectService.Watch") },
		"a situation that was missed": func(r map[string]int, _ Features) { r["a situation that was missed"] = 0 },

		// Stale exemptions.
		"command: Sessions": func(r map[string]int, _ Features) { r["*machine.Sessions"] = 1 },
		"code: Ended":       func(_ map[string]int, f Features) { delete(f, "core.Code(13)") },
	} {
		totals, features := Totals{Reached: maps.Clone(complete.Reached)}, maps.Clone(features)
		change(totals.Reached, features)
		if err := totals.Census(features).Check(); err == nil || !strings.Contains(err.Error(), strconv.Quote(name)) {
			t.Errorf("Check() = %v, want an error about %q", err, name)
		}
	}
}

func TestFindFeaturesNeedsTheSource(t *testing.T) {
	if _, err := FindFeatures(t.TempDir()); err == nil {
		t.Error("FindFeatures succeeded in an empty directory")
	}
}
