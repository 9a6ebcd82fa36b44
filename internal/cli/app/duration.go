package app

import (
	"errors"
	"math"
	"strconv"
	"strings"
	"time"
)

// A Duration is a flag that takes a Go duration, days such as 30d, or, as flock(1) does, a number of
// seconds.
type Duration time.Duration

// String returns "0" for no duration, because pflag then shows no default in help texts.
func (d *Duration) String() string {
	switch v := time.Duration(*d); {
	case v == 0:
		return "0"
	case v%Day == 0:
		return strconv.FormatInt(int64(v/Day), 10) + "d"
	default:
		return v.String()
	}
}

// Type returns the placeholder that help texts show for the value.
func (d *Duration) Type() string { return "DUR" }

// Set parses the value of the flag.
func (d *Duration) Set(s string) error {
	v, err := ParseDuration(s)
	if err != nil {
		return err
	}
	*d = Duration(v)
	return nil
}

// Day is the longest unit of a Duration.
const Day = 24 * time.Hour

// ParseDuration reads the text of a [Duration].
func ParseDuration(s string) (time.Duration, error) {
	v, err := time.ParseDuration(s)
	if days, found := strings.CutSuffix(s, "d"); found {
		n, derr := strconv.ParseUint(days, 10, 16)
		v, err = time.Duration(n)*Day, derr
	}
	if err != nil {
		seconds, ferr := strconv.ParseFloat(s, 64)
		if ferr != nil || math.IsNaN(seconds) || math.Abs(seconds) > math.MaxInt64/float64(time.Second)/2 {
			return 0, errors.New("not a duration: write 90s, 1m30s, 7d or a number of seconds")
		}
		v = time.Duration(seconds * float64(time.Second))
	}
	if v < 0 {
		return 0, errors.New("must not be negative")
	}
	return v, nil
}
