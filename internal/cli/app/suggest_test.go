package app

import (
	"slices"
	"testing"
)

func TestNearest(t *testing.T) {
	names := []string{"deploy-a", "depoly", "deploy2", "nightly", "d", "deploy2", "größe"}
	for name, want := range map[string][]string{
		"deploy": {"deploy-a", "depoly", "deploy2"},
		"nighty": {"nightly"},
		"grösse": {"größe"},
		"x":      {"d"},
		"backup": nil,
	} {
		if got := Nearest(name, names); !slices.Equal(got, want) {
			t.Errorf("%s: %q, want %q", name, got, want)
		}
	}
}
