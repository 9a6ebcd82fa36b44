package redis

import (
	"math"
	"time"

	"coordd.dev/internal/core/keyop"
)

// An expiry is the format in which a command specifies a key's expiration time.
type expiry uint8

const (
	inSeconds      expiry = iota + 1 // EX
	inMilliseconds                   // PX
	atSecond                         // EXAT
	atMillisecond                    // PXAT
)

// ttl converts a command's time argument into a TTL, which is 0 if the time has passed. A Unix time is
// converted once, using this node's wall clock, so that all nodes apply the same TTL.
func (e expiry) ttl(command string, n int64, now time.Time) (time.Duration, error) {
	if e == inSeconds || e == atSecond {
		if n > math.MaxInt64/1000 || n < math.MinInt64/1000 {
			return 0, invalidExpiry(command)
		}
		n *= 1000
	}
	n = max(n, 0)
	if e == atSecond || e == atMillisecond {
		n = max(n-now.UnixMilli(), 0)
	} else if n > math.MaxInt64-now.UnixMilli() {
		return 0, invalidExpiry(command)
	}
	if n > keyop.MaxTTL.Milliseconds() {
		return 0, invalidExpiry(command) + ": a TTL may be at most 366 days"
	}
	return time.Duration(n) * time.Millisecond, nil
}
