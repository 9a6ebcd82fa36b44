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
	for pair, want := range map[[2]string]int{{"", "abc"}: 3, {"abc", ""}: 3, {"kitten", "sitting"}: 3, {"ab", "ba"}: 1, {"ß", "ss"}: 2} {
		if got := editDistance([]rune(pair[0]), []rune(pair[1])); got != want {
			t.Errorf("%q: %d, want %d", pair, got, want)
		}
	}
}
