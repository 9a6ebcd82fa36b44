package run

import (
	"errors"
	"testing"

	"coordd.dev/client"
)

// A rate is printed in a form that gives exactly the same number again, because the cluster compares them.
func TestRates(t *testing.T) {
	for typed, want := range map[string]string{
		"100/m": "100/m", "100/min": "100/m", "100 per minute": "100/m", "10r/s": "10/s", "60/m": "1/s", "0.5/s": "30/m",
		"5000/hour": "5000/h", "300/15m": "20/m", "300 / 15 minutes": "20/m", "3/1h30m": "2/h", "1/100ms": "10/s", "1/7s": "1/7s",
		"1000/day": "1000/d", "1/7d": "1/w", "3/1d12h": "2/d", "2/11s": "0.18181818181818182/s", "0": "0", "Inf": "unlimited", "1e308/ms": "unlimited",
	} {
		var r, again tokenRate
		if err := errors.Join(r.Set(typed), again.Set(r.String())); err != nil || r.String() != want || again != r {
			t.Errorf("%q is %s (%v, read again %v), error %v; want %s", typed, &r, r, again, err, want)
		}
	}
	for _, typed := range []string{"", "100", "/s", "1/", "1/0s", "1/-1s", "-1/s", "NaN/s", "1/month", "1/M", "1/60", "1/s/s"} {
		if r := tokenRate(0); r.Set(typed) == nil {
			t.Errorf("%q is accepted as %s", typed, &r)
		}
	}
}

// The time that a waiter is told does not include the waiters behind it.
func TestTokenWaitText(t *testing.T) {
	d := &client.Description{Rate: 0.5, Tokens: -12, Waiting: 2, Waiters: []client.Holder{{Count: 3}, {Count: 10}}}
	for place, want := range []string{", about 4s to go", ", about 24s to go", ""} {
		if got := tokenWaitText(d, place); got != want {
			t.Errorf("place %d: %q, want %q", place, got, want)
		}
	}
}
