package display

import (
	"fmt"
	"math"
	"strconv"
	"time"

	units "github.com/dustin/go-humanize"
)

// Duration formats d with at most two units.
func Duration(d time.Duration) string {
	switch {
	case d <= 0:
		return "0s"
	case d < time.Second:
		return fmt.Sprintf("%dms", d.Milliseconds())
	case d < 10*time.Second && d%time.Second >= 100*time.Millisecond:
		return fmt.Sprintf("%.1fs", d.Truncate(100*time.Millisecond).Seconds())
	case d < time.Minute:
		return fmt.Sprintf("%ds", int64(d/time.Second))
	case d < time.Hour:
		return twoUnits(int64(d/time.Minute), "m", int64(d%time.Minute/time.Second), "s")
	case d < 24*time.Hour:
		return twoUnits(int64(d/time.Hour), "h", int64(d%time.Hour/time.Minute), "m")
	default:
		return twoUnits(int64(d/(24*time.Hour)), "d", int64(d%(24*time.Hour)/time.Hour), "h")
	}
}

// Approximately returns an estimated duration, such as "about 2m" and "less than a second".
func Approximately(d time.Duration) string {
	if d < time.Second {
		return "less than a second"
	}
	return "about " + Duration(d.Round(time.Second))
}

func twoUnits(big int64, unit string, small int64, sub string) string {
	if small == 0 {
		return fmt.Sprintf("%d%s", big, unit)
	}
	return fmt.Sprintf("%d%s%d%s", big, unit, small, sub)
}

// Size formats a number of bytes.
func Size(n int64) string {
	switch {
	case n < 10_000:
		return strconv.FormatInt(n, 10) + " bytes"
	case n < 10_000_000:
		return fmt.Sprintf("%.1f kB", float64(n)/1e3)
	default:
		return fmt.Sprintf("%.1f MB", float64(n)/1e6)
	}
}

// Plural counts a noun whose plural ends with s, for example "no lock", "1 lock" and "2 locks".
func Plural(n int, noun string) string {
	switch n {
	case 0:
		return "no " + noun
	case 1:
		return "1 " + noun
	default:
		return strconv.Itoa(n) + " " + noun + "s"
	}
}

// Counted is like [Plural], but separates thousands, as in "9,997 calls".
func Counted(n int64, noun string) string {
	if n < 2 {
		return Plural(int(n), noun)
	}
	return Count(n) + " " + noun + "s"
}

// IsAre returns "is" if n is 1, and "are" otherwise.
func IsAre[N int | int64](n N) string {
	if n == 1 {
		return "is"
	}
	return "are"
}

// Rate formats a per-second rate in a form that coordctl accepts, using whole numbers if possible.
func Rate(perSecond float64) string {
	switch {
	case perSecond == 0:
		return "0"
	case perSecond >= math.MaxFloat64:
		return "unlimited"
	}
	isWhole := func(n float64) bool { return n < 1e15 && math.Abs(n-math.Round(n)) < n*1e-14 }
	const day = 24 * time.Hour
	periods := map[string]time.Duration{"s": time.Second, "m": time.Minute, "h": time.Hour, "d": day, "w": 7 * day}
	for _, unit := range []string{"s", "m", "h", "d", "w"} {
		if n := perSecond * periods[unit].Seconds(); isWhole(n) {
			return strconv.FormatFloat(n, 'f', 0, 64) + "/" + unit
		}
		if seconds := 1 / perSecond; unit == "d" && isWhole(seconds) && seconds < day.Seconds() {
			return "1/" + strconv.FormatFloat(seconds, 'f', 0, 64) + "s"
		}
	}
	return strconv.FormatFloat(perSecond, 'g', -1, 64) + "/s"
}

// Bucket returns the settings of a limiter, and its tokens.
func Bucket(rate float64, burst int64, tokens float64) string {
	if rate >= math.MaxFloat64 {
		return "rate unlimited"
	}
	s := fmt.Sprintf("rate %s, burst %d, ", Rate(rate), burst)
	if tokens < 0 {
		return s + Tokens(math.Ceil(-tokens)) + " short"
	}
	return s + Tokens(math.Floor(tokens)) + " left"
}

// Tokens counts whole tokens, which may be more than an int holds.
func Tokens(n float64) string {
	if n < 2 {
		return Plural(int(n), "token")
	}
	return fmt.Sprintf("%.0f tokens", n)
}

// Count returns n with commas between the thousands.
func Count(n int64) string { return units.Comma(n) }
