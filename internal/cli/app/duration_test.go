package app

import (
	"testing"
	"time"

	"pgregory.net/rapid"

	"coordd.dev/internal/display"
)

// Flags accept what display.Duration prints.
func TestFormatDurationParses(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d := time.Duration(rapid.Int64Range(0, int64(9000*time.Hour)).Draw(t, "d"))
		got, err := ParseDuration(display.Duration(d))
		if err != nil || got > d {
			t.Fatalf("%v is formatted as %s, which parses as %v, %v", d, display.Duration(d), got, err)
		}
	})
}

func TestParseDuration(t *testing.T) {
	for _, c := range []struct {
		in   string
		want time.Duration
		ok   bool
	}{
		{"0", 0, true},
		{"3", 3 * time.Second, true},
		{"0.5", 500 * time.Millisecond, true},
		{"1e2", 100 * time.Second, true},
		{"90s", 90 * time.Second, true},
		{"1m30s", 90 * time.Second, true},
		{"30d", 30 * 24 * time.Hour, true},
		{"d", 0, false},
		{"170000d", 0, false},
		{"", 0, false},
		{"soon", 0, false},
		{"-1", 0, false},
		{"-1s", 0, false},
		{"NaN", 0, false},
		{"Inf", 0, false},
		{"1e300", 0, false},
		{"9999999999999h", 0, false},
	} {
		got, err := ParseDuration(c.in)
		if got != c.want || (err == nil) != c.ok {
			t.Errorf("parseDuration(%q) = %v, %v", c.in, got, err)
		}
	}
}
