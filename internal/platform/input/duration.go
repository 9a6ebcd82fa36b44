package input

import (
	"errors"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode"
)

// Day is 24 hours.
const Day = 24 * time.Hour

var errNoDuration = errors.New("not a duration: use a value such as 500ms, 90s, 5m or 1d12h")

// ParseDuration parses a non-negative duration: one or more numbers with units from nanoseconds to weeks,
// such as "1m30s", "5min", "1d12h" or "2 hours". The unit may be omitted only for 0.
func ParseDuration(s string) (time.Duration, error) {
	s = strings.TrimSpace(s)
	d, err := time.ParseDuration(s)
	if err != nil {
		d, err = sumTerms(strings.TrimPrefix(s, "-"))
	}
	switch {
	case err != nil:
		return 0, err
	case strings.HasPrefix(s, "-") && d != 0:
		return 0, errors.New("must not be negative")
	}
	return d, nil
}

// sumTerms parses s as a sequence of numbers with units, and returns their sum.
func sumTerms(s string) (sum time.Duration, err error) {
	term := regexp.MustCompile(`^(\d+\.?\d*|\.\d+)\s*(\pL+)\s*`)
	for {
		m := term.FindStringSubmatch(s)
		if m == nil {
			return 0, errNoDuration
		}
		if m[2] == "M" {
			return 0, errors.New("the unit M may mean minutes or months: use m for minutes, or a number of days such as 30d")
		}
		n, _ := strconv.ParseFloat(m[1], 64) // on overflow, n is infinite and is rejected below
		length := math.Round(n * float64(unit(m[2])))
		switch {
		case unit(m[2]) == 0:
			return 0, errNoDuration
		case length+float64(sum) >= math.MaxInt64:
			return 0, errors.New("must be less than 292 years")
		}
		if sum, s = sum+time.Duration(length), s[len(m[0]):]; s == "" {
			return sum, nil
		}
	}
}

// unit returns the duration of a unit, or 0 if word is not a unit. Months and years are not supported,
// because their length varies.
func unit(word string) time.Duration {
	switch strings.ToLower(word) {
	case "ns":
		return time.Nanosecond
	case "us", "µs", "μs":
		return time.Microsecond
	case "ms", "msec", "millisecond", "milliseconds":
		return time.Millisecond
	case "s", "sec", "secs", "second", "seconds":
		return time.Second
	case "m", "min", "mins", "minute", "minutes":
		return time.Minute
	case "h", "hr", "hrs", "hour", "hours":
		return time.Hour
	case "d", "day", "days":
		return Day
	case "w", "week", "weeks":
		return 7 * Day
	}
	return 0
}

// ParseRate parses a rate such as "100/m", "300/15min", "5 per second" or "unlimited", and returns it in
// events per second. An unlimited rate is [math.MaxFloat64]. The period may be omitted only for 0.
func ParseRate(s string) (float64, error) {
	s = strings.ReplaceAll(strings.Replace(s, " per ", "/", 1), " ", "")
	if strings.EqualFold(s, "inf") || strings.EqualFold(s, "unlimited") {
		return math.MaxFloat64, nil
	}
	count, per, hasPeriod := strings.Cut(s, "/")
	n, err := strconv.ParseFloat(strings.TrimSuffix(count, "r"), 64) // nginx writes 10r/s
	switch {
	case err != nil || math.IsNaN(n):
		return 0, errors.New("not a rate: use 10/s, 100/m, 5000/h, 300/15m or unlimited")
	case math.Signbit(n):
		return 0, errors.New("must not be negative")
	case !hasPeriod && n == 0:
		return 0, nil
	case !hasPeriod: // guessing the period could make the rate 60 times too high
		return 0, errors.New("the period is missing: use " + count + "/s, " + count + "/m or " + count + "/h")
	}
	if strings.IndexFunc(per, unicode.IsLetter) == 0 {
		per = "1" + per
	}
	period, err := ParseDuration(per)
	if err != nil || period == 0 {
		return 0, errors.New("the period after / must be s, m, h, d, or a duration such as 15m")
	}
	return min(n/period.Seconds(), math.MaxFloat64), nil
}
