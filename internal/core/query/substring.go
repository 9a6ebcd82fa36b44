package query

// A Substring is a search pattern that matches anywhere in a string, ignoring ASCII case. The zero
// value matches every string.
type Substring struct{ lower string }

// NewSubstring returns a Substring that searches for text.
func NewSubstring(text string) Substring {
	b := []byte(text)
	for i, c := range b {
		b[i] = lowerASCII(c)
	}
	return Substring{string(b)}
}

// In reports whether text contains s, without allocating. For speed, it checks eight positions at a
// time against the first and last bytes of s. It does a full comparison only if that check finds a
// possible match.
func (s Substring) In(text string) bool {
	const ones, caseBits, highBits = 0x0101010101010101, 0x2020202020202020, 0x8080808080808080
	n := len(s.lower)
	positions := len(text) - n + 1
	if n == 0 || positions < 8 {
		return s.startsIn(text, 0, positions)
	}
	first, last := uint64(s.lower[0])*ones|caseBits, uint64(s.lower[n-1])*ones|caseBits
	for i := 0; i < positions; i += 8 {
		at := min(i, positions-8)
		differences := ((eightBytes(text[at:]) | caseBits) ^ first) | ((eightBytes(text[at+n-1:]) | caseBits) ^ last)
		if hasZeroByte := (differences-ones)&^differences&highBits != 0; hasZeroByte && s.startsIn(text, at, at+8) {
			return true
		}
	}
	return false
}

func eightBytes(s string) uint64 {
	_ = s[7] // bounds check hint, so that the compiler combines the reads into one load
	return uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 |
		uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
}

// startsIn reports whether s occurs in text at an offset in the range [first, end).
func (s Substring) startsIn(text string, first, end int) bool {
	for at := first; at < end; at++ {
		i := 0
		for i < len(s.lower) && lowerASCII(text[at+i]) == s.lower[i] {
			i++
		}
		if i == len(s.lower) {
			return true
		}
	}
	return false
}

func lowerASCII(c byte) byte {
	if c >= 'A' && c <= 'Z' {
		return c + 'a' - 'A'
	}
	return c
}
