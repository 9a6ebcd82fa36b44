package humanize

import (
	"strconv"
	"strings"
	"unicode"
)

// Quote makes an untrusted string safe to print on a terminal. It truncates the string after 64 characters.
func Quote(s string) string {
	const most = 64
	runes := []rune(s)
	if len(runes) <= most {
		return QuoteFull(s)
	}
	short := string(runes[:most]) + "..."
	if isPlain(s) {
		return short
	}
	return strconv.Quote(short)
}

// QuoteFull is like Quote, but does not truncate.
func QuoteFull(s string) string {
	if isPlain(s) {
		return s
	}
	return strconv.Quote(s)
}

// QuoteAll applies Quote to each string.
func QuoteAll(args []string) []string {
	out := make([]string, len(args))
	for i, arg := range args {
		out[i] = Quote(arg)
	}
	return out
}

// QuoteOrDash returns Quote(s), or "-" for the empty string.
func QuoteOrDash(s string) string {
	if s == "" {
		return "-"
	}
	return Quote(s)
}

// isPlain reports whether s is one word of printable characters, and so needs no quotes.
func isPlain(s string) bool {
	return s != "" && !strings.ContainsFunc(s, func(r rune) bool {
		return !unicode.IsGraphic(r) || unicode.IsSpace(r) || r == unicode.ReplacementChar
	})
}
