package app

import (
	"strings"
	"testing"

	"github.com/clipperhouse/displaywidth"
)

func TestFitLine(t *testing.T) {
	long := strings.Repeat("x", 50)
	for _, tt := range [][3]string{
		{"name", ": held", "name: held"},
		{long, ": held", "xxxxxxxxxxx...: held"},
		{"name", ": " + long, "name: xxxxxxxxxxx..."},
		{long, ": " + long, "xxxxxxx...: xxxxx..."},
		{strings.Repeat("鍵", 10), ": held", "鍵鍵鍵鍵鍵...: held"},
	} {
		if got := fitLine(tt[0], tt[1], 20); got != tt[2] {
			t.Errorf("got %q, want %q", got, tt[2])
		}
		for width := -lineMargin; width < 120; width++ {
			if got := fitLine(tt[0], tt[1], width); displaywidth.String(got) > max(width, 0) {
				t.Errorf("%q is wider than %d columns", got, width)
			}
		}
	}
}
