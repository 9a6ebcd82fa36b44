package shell

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// IsWord reports whether s needs no quoting in any shell, and cannot be mistaken for a flag.
func IsWord(s string) bool {
	return s != "" && s[0] != '-' && !strings.ContainsFunc(s, func(r rune) bool {
		return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("_-./:+%,@", r)
	})
}

// Quote quotes s as a single shell word. The result contains only visible characters and spaces.
func Quote(s string) string {
	if IsWord(s) {
		return s
	}
	var b strings.Builder
	b.WriteByte('\'')
	for len(s) > 0 {
		r, size := utf8.DecodeRuneInString(s)
		switch {
		case r == '\'' || r == '\\': // fish interprets escapes inside single quotes
			b.WriteString(`'\` + s[:size] + `'`)
		case unicode.IsPrint(r) && r != utf8.RuneError:
			b.WriteRune(r)
		default:
			b.WriteString(`'"$(printf '`)
			for _, c := range []byte(s[:size]) {
				fmt.Fprintf(&b, `\%03o`, c)
			}
			b.WriteString(`')"'`)
		}
		s = s[size:]
	}
	return b.String() + "'"
}

// Operand is like [Quote], for a positional argument that is not followed by any flags. If s looks like a flag,
// Operand puts "--" before it.
func Operand(s string) string {
	if strings.HasPrefix(s, "-") {
		return "-- " + Quote(s)
	}
	return Quote(s)
}
