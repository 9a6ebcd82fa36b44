package inspect

import (
	"strconv"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
)

func capitalize(s string) string {
	if s == "" {
		return s
	}
	return strings.ToUpper(s[:1]) + s[1:]
}

// formatNonZero formats n. For 0 it returns "", which the JSON output omits.
func formatNonZero(n uint64) string {
	if n == 0 {
		return ""
	}
	return strconv.FormatUint(n, 10)
}

func formatMillis(d time.Duration) string { return d.Round(time.Millisecond).String() }

// formatOptional is like formatMillis, but returns "" if d is unset. The JSON output omits that.
func formatOptional(d *durationpb.Duration) string {
	if d == nil {
		return ""
	}
	return formatMillis(d.AsDuration())
}

// clockTime formats t in local time, and includes the date unless t is recent.
func clockTime(t time.Time) string {
	t = t.Local()
	if time.Since(t) < 20*time.Hour {
		return t.Format(time.TimeOnly)
	}
	return t.Format("2006-01-02 15:04")
}

// stateName returns a state for JSON, or "" if there is none.
func stateName(s coordv1.ObjectState) string {
	if s == coordv1.ObjectState_OBJECT_STATE_UNSPECIFIED {
		return ""
	}
	return enumName(s.String(), "OBJECT_STATE_")
}

// grantedInTurn reports whether objects of kind k pass to the next waiter when a hold ends. The explain
// command can estimate waits only for these kinds.
func grantedInTurn(k coordv1.Kind) bool {
	return k == coordv1.Kind_KIND_LOCK || k == coordv1.Kind_KIND_SEMAPHORE || k == coordv1.Kind_KIND_ELECTION
}

// enumName returns the name of a protobuf enum value for JSON. A value that only newer nodes know appears
// as a number.
func enumName(name, prefix string) string { return strings.ToLower(strings.TrimPrefix(name, prefix)) }
