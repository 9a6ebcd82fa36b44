package app

import (
	"slices"
	"strings"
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
		distance := editDistance([]rune(name), []rune(other))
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

// editDistance returns how many characters must be inserted, deleted, replaced or swapped with their
// neighbour to turn a into b.
func editDistance(a, b []rune) int {
	var previous []int // the row for a without its last two characters
	last := make([]int, len(b)+1)
	for j := range last {
		last[j] = j
	}
	for i := range a {
		row := make([]int, len(b)+1) // distance from a[:i+1] to each b[:j]
		row[0] = i + 1
		for j := range b {
			replace := last[j]
			if a[i] != b[j] {
				replace++
			}
			row[j+1] = min(replace, last[j+1]+1, row[j]+1)
			if i > 0 && j > 0 && a[i] == b[j-1] && a[i-1] == b[j] {
				row[j+1] = min(row[j+1], previous[j-1]+1)
			}
		}
		previous, last = last, row
	}
	return last[len(b)]
}
