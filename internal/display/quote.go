package display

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

// Blockquote makes untrusted text of several lines, such as a stack trace, safe to print on a terminal. Each line gets a
// prefix, so that it cannot be mistaken for the surrounding output. Blank lines are dropped.
func Blockquote(text string) (lines []string) {
	for _, line := range nonblankLines(text) {
		lines = append(lines, "  | "+line)
	}
	return lines
}

// OneLine is like Blockquote, but joins the lines for use in a sentence or a table cell.
func OneLine(text string) string {
	lines := nonblankLines(text)
	for i, line := range lines {
		lines[i] = strings.TrimSpace(line)
	}
	return strings.Join(lines, " | ")
}

// nonblankLines splits text into sanitized lines that keep their indentation.
func nonblankLines(text string) (lines []string) {
	for line := range strings.FieldsFuncSeq(text, func(r rune) bool { return r == '\n' || r == '\r' }) {
		if line = strings.TrimRightFunc(line, unicode.IsSpace); line != "" {
			lines = append(lines, Sanitize(strings.ReplaceAll(line, "\t", "    ")))
		}
	}
	return lines
}

// isPlain reports whether s is one word of printable characters, and so needs no quotes.
func isPlain(s string) bool {
	return s != "" && !strings.ContainsFunc(s, func(r rune) bool {
		return !unicode.IsGraphic(r) || unicode.IsSpace(r) || r == unicode.ReplacementChar
	})
}
