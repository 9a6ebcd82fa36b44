package display

import (
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
)

func TestDuration(t *testing.T) {
	for want, d := range map[string]time.Duration{
		"0s":    0,
		"5ms":   5 * time.Millisecond,
		"1s":    time.Second,
		"1.5s":  1500 * time.Millisecond,
		"2s":    2*time.Second + 30*time.Millisecond,
		"59s":   59*time.Second + 900*time.Millisecond,
		"2m":    2 * time.Minute,
		"2m5s":  2*time.Minute + 5*time.Second,
		"1h":    time.Hour,
		"1h30m": 90*time.Minute + 12*time.Second,
		"2d":    48 * time.Hour,
		"1d1h":  25 * time.Hour,
	} {
		if got := Duration(d); got != want {
			t.Errorf("Duration(%v) = %s, want %s", d, got, want)
		}
	}
	if got := Duration(-time.Second); got != "0s" {
		t.Errorf("Duration of a negative duration = %s", got)
	}
}

// coordctl shows ids of sessions in hexadecimal, and the HTTP API in decimal.
func TestParseSessionID(t *testing.T) {
	for text, want := range map[string]uint64{
		"000000000000002a": 42, "42": 42, "0000000000000010": 16, "10": 10, "18446744073709551615": 1<<64 - 1,
		"7365579693621249": 7365579693621249, "001a2af5d1230001": 0x1a2af5d1230001, "ffffffffffffffff": 1<<64 - 1,
		"": 0, "0": 0, "2a": 0, "-1": 0, "0000000000000000": 0, "18446744073709551616": 0,
	} {
		if got, err := ParseSessionID(text); got != want || (err == nil) != (want > 0) {
			t.Errorf("%q: %d, %v", text, got, err)
		}
	}
}

func TestCount(t *testing.T) {
	for n, want := range map[int64]string{0: "0", 999: "999", 1000: "1,000", 100_000: "100,000", -100: "-100", -1_234_567: "-1,234,567"} {
		if got := Count(n); got != want {
			t.Errorf("Count(%d) = %q, want %q", n, got, want)
		}
	}
}

// Names that users type or clients choose cannot act on the terminal.
func TestQuote(t *testing.T) {
	for in, want := range map[string]string{
		"deploy":                 "deploy",
		"orders/42":              "orders/42",
		"größe":                  "größe",
		"":                       `""`,
		"a b":                    `"a b"`,
		"a\nb":                   `"a\nb"`,
		"\x1b[31m":               `"\x1b[31m"`,
		"\xff":                   `"\xff"`,
		strings.Repeat("x", 257): strings.Repeat("x", 64) + "...",
	} {
		if got := Quote(in); got != want {
			t.Errorf("Quote(%q) = %s, want %s", in, got, want)
		}
	}
}

// A watched semaphore may have been deleted. Its limit is then unknown, and not 0.
func TestSemaphoreWithoutLimit(t *testing.T) {
	d := &coordv1.Description{Kind: coordv1.Kind_KIND_SEMAPHORE}
	if got := Condition(d); got != "no permit held" {
		t.Error(got)
	}
	if d.Limit = 4; Condition(d) != "0 of 4 permits held" {
		t.Error(Condition(d))
	}
}

func TestMayBeDead(t *testing.T) {
	const ttl = 10 * time.Second
	for renewed, want := range map[time.Duration]bool{0: false, ttl / 2: false, ttl/2 + time.Millisecond: true, 2 * ttl: true} {
		p := &coordv1.Party{Ttl: durationpb.New(ttl), Renewed: durationpb.New(renewed)}
		s := &coordv1.Session{Ttl: p.GetTtl(), Remaining: durationpb.New(LeaseLeft(p))}
		if MayBeDead(p) != want || SessionMayBeDead(s) != want {
			t.Errorf("renewed %v ago: got %v for the party and %v for the session, want %v", renewed, MayBeDead(p), SessionMayBeDead(s), want)
		}
		if p.Redis = true; MayBeDead(p) {
			t.Errorf("renewed %v ago: a Redis client may be dead", renewed)
		}
	}
}
