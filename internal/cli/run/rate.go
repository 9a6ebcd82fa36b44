package run

import (
	"errors"
	"math"
	"strconv"
	"strings"
	"time"
	"unicode"

	"coordd.dev/internal/cli/app"
	"coordd.dev/internal/humanize"
)

// A tokenRate is a number of tokens a second. As a flag it takes rates such as 100/m or 5/10s.
type tokenRate float64

// unlimited is the rate that allows everything.
const unlimited tokenRate = math.MaxFloat64

// Type returns the placeholder that help texts show for the value.
func (r *tokenRate) Type() string { return "RATE" }

// String returns "0" for no rate, because pflag then shows no default in help texts.
func (r *tokenRate) String() string { return humanize.Rate(float64(*r)) }

// Set parses the value of the flag.
func (r *tokenRate) Set(s string) (err error) {
	*r, err = parseRate(s)
	return err
}

func parseRate(s string) (tokenRate, error) {
	s = strings.ReplaceAll(strings.Replace(s, " per ", "/", 1), " ", "")
	if strings.EqualFold(s, "inf") || strings.EqualFold(s, "unlimited") {
		return unlimited, nil
	}
	count, per, hasPeriod := strings.Cut(s, "/")
	n, err := strconv.ParseFloat(strings.TrimSuffix(count, "r"), 64) // nginx writes 10r/s
	switch {
	case err != nil || math.IsNaN(n):
		return 0, errors.New("not a rate: write 10/s, 100/m, 5000/h, 300/15m or unlimited")
	case math.Signbit(n):
		return 0, errors.New("must not be negative")
	case !hasPeriod && n == 0:
		return 0, nil
	case !hasPeriod: // a guess could be 60 times too fast
		return 0, errors.New("the period is missing: write " + count + "/s, " + count + "/m or " + count + "/h")
	}
	seconds := periodSeconds(per)
	if seconds <= 0 {
		return 0, errors.New("the period after / must be s, m, h, d, or a duration such as 15m")
	}
	return min(tokenRate(n/seconds), unlimited), nil
}

// periodSeconds returns the length of a period such as "m", "15min" or "1h30m", or 0 if s is none.
func periodSeconds(s string) float64 {
	if d, err := time.ParseDuration(s); err == nil {
		return d.Seconds()
	}
	number := strings.TrimRightFunc(s, unicode.IsLetter)
	unit := map[string]time.Duration{
		"ms": time.Millisecond,
		"s":  time.Second, "sec": time.Second, "second": time.Second, "seconds": time.Second,
		"m": time.Minute, "min": time.Minute, "minute": time.Minute, "minutes": time.Minute,
		"h": time.Hour, "hr": time.Hour, "hour": time.Hour, "hours": time.Hour,
		"d": app.Day, "day": app.Day, "days": app.Day,
		"w": 7 * app.Day, "week": 7 * app.Day, "weeks": 7 * app.Day,
	}[s[len(number):]]
	if number == "" {
		return unit.Seconds()
	}
	n, err := strconv.ParseFloat(number, 64)
	if err != nil {
		return 0
	}
	return n * unit.Seconds()
}
