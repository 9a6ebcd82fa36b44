package figure

import (
	"strings"
	"time"
	"unicode"

	"github.com/clipperhouse/displaywidth"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
)

// Sizes of the text in a graph, in pixels. They must match figure.css.
const (
	nameSize   = 13
	detailSize = 12
)

// runeWidth estimates the width of r in hundredths of the font size. The server does not know the browser's font, so
// the estimates are based on a wide font, DejaVu Sans.
func runeWidth(r rune) int {
	switch {
	case r >= '0' && r <= '9':
		return 64
	case r <= unicode.MaxASCII:
		return asciiWidth(byte(r))
	case unicode.Is(unicode.Mn, r):
		// A combining mark has no width. Give it a small one anyway, to limit how many marks a label can have.
		return 20
	case unicode.IsSymbol(r):
		return 130
	}
	if displaywidth.Rune(r) > 1 || !unicode.IsLetter(r) {
		return 105
	}
	return 80
}

func asciiWidth(c byte) int {
	switch c {
	case 'i', 'j', 'l', 'I', 'J', '\'', ' ', '.', ',':
		return 31
	case 'f', 'r', 't', '-', '/', ':', ';', '(', ')', '[', ']', '|', '!':
		return 39
	case 'm', 'M', 'W', '@', '%':
		return 99
	case 'w', '#', '+', '<', '=', '>', '^', '~':
		return 84
	}
	if c >= 'A' && c <= 'Z' || c == '&' {
		return 77
	}
	return 63
}

// textWidth estimates the width of s in pixels.
func textWidth(s string, size int) int {
	sum := 0
	for _, r := range s {
		sum += runeWidth(r)
	}
	return (sum*size + 99) / 100
}

// shorten replaces the middle of s with an ellipsis if s is wider than limit pixels. It keeps the end, because names,
// process ids and source code locations usually differ there.
func shorten(s string, size, limit int) string {
	if textWidth(s, size) <= limit {
		return s
	}
	runes := []rune(s)
	room := limit*100/size - runeWidth('…')
	head, tail := 0, len(runes)
	for used := 0; used+runeWidth(runes[head]) <= room*2/5; head++ {
		used += runeWidth(runes[head])
	}
	for _, r := range runes[:head] {
		room -= runeWidth(r)
	}
	for ; runeWidth(runes[tail-1]) <= room; tail-- {
		room -= runeWidth(runes[tail-1])
	}
	return string(runes[:head]) + "…" + string(runes[tail:])
}

// clientLines returns the two lines of a client's node: its process, and the name that its program chose.
func clientLines(session uint64, who *coordv1.Who, redis bool) (process, name string) {
	process = display.Holder(session, &coordv1.Who{Metadata: who.GetMetadata()}, "", redis)
	if !redis {
		return process, display.Sanitize(who.GetName())
	}
	process, _, _ = strings.Cut(strings.TrimPrefix(process, "Redis client "), " (")
	return process, "Redis client"
}

// duration is like display.Duration, but formats a positive duration below a millisecond as "<1ms".
func duration(d time.Duration) string {
	if d > 0 && d < time.Millisecond {
		return "<1ms"
	}
	return display.Duration(d)
}

func ago(d time.Duration) string {
	if d <= 0 {
		return "now"
	}
	return duration(d) + " ago"
}
