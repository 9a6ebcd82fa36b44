package input

// EditDistance returns how many characters must be inserted, deleted, replaced or swapped with their
// neighbour to turn one word into another.
func EditDistance(from, to string) int {
	a, b := []rune(from), []rune(to)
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
