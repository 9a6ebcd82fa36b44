package query

// A Substring finds a text in others. It ignores the case of ASCII letters. Every text contains the
// zero Substring.
type Substring struct{ lower string }

// NewSubstring returns a Substring that finds text.
func NewSubstring(text string) Substring {
	b := []byte(text)
	for i, c := range b {
		b[i] = lowerASCII(c)
	}
	return Substring{string(b)}
}

// In reports whether text contains s. It does not allocate. It tests eight positions at once for the
// first and the last byte of s, and compares the rest only where both may fit.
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
	_ = s[7] // with one check of the bounds, the compiler makes a single load of the rest
	return uint64(s[0]) | uint64(s[1])<<8 | uint64(s[2])<<16 | uint64(s[3])<<24 |
		uint64(s[4])<<32 | uint64(s[5])<<40 | uint64(s[6])<<48 | uint64(s[7])<<56
}

// startsIn reports whether text has s at a position from first up to end.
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
