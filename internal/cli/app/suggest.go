package app

import (
	"slices"
	"strings"

	"coordd.dev/internal/platform/input"
)

// didYouMean formats a "did you mean" hint, prepending prefix to each word.
func didYouMean(prefix string, words []string) string {
	var all []string
	for _, word := range words {
		if !slices.Contains(all, prefix+word) {
			all = append(all, prefix+word)
		}
	}
	return "did you mean " + strings.Join(all, " or ") + "?"
}

// maxSuggestions is the maximum number of similar names in a hint.
const maxSuggestions = 3

// Nearest returns the names that are similar to name, the most similar first.
func Nearest(name string, names []string) []string {
	type candidate struct {
		name     string
		distance int
	}
	var all []candidate
	for _, other := range names {
		distance := input.EditDistance(name, other)
		if strings.HasPrefix(other, name) {
			distance = 1
		}
		if distance <= max(1, len([]rune(name))/3) {
			all = append(all, candidate{other, distance})
		}
	}
	slices.SortStableFunc(all, func(a, b candidate) int { return a.distance - b.distance })
	var out []string
	for _, c := range all {
		if !slices.Contains(out, c.name) && len(out) < maxSuggestions {
			out = append(out, c.name)
		}
	}
	return out
}
