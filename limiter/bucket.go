package limiter

import (
	"math"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
)

// maxRefill is the longest refill time that a bucket computes, in nanoseconds (73 years). Adding it to the
// cluster clock cannot overflow.
const maxRefill = 1 << 61

// A bucket is the stored state of one limiter: its token bucket and its settings.
type bucket struct {
	rate     core.Rate
	burst    int64
	changed  bool // true after Set; requests are then accepted even if their settings differ
	tokens   float64
	at       core.Clock // when the tokens field was last updated
	reserved int64      // tokens that pending reservations have yet to take
	owner    quota.Client
}

// hasSettings reports whether rate and burst match the bucket's settings. Rates may differ by one part per
// million, because "7 per minute" and "one every minute/7" yield different float64 values.
func (b *bucket) hasSettings(rate core.Rate, burst int64) bool {
	return burst == b.burst && math.Abs(rate.PerSecond()-b.rate.PerSecond()) <= b.rate.PerSecond()/1e6
}

// allows reports whether one request may ask for n tokens.
func (b *bucket) allows(n int64) bool { return n <= b.burst || b.rate == core.InfiniteRate }

// refill adds the tokens that have accrued by now.
func (b *bucket) refill(now core.Clock) {
	now = max(now, b.at)
	// The outer conversion keeps the compiler from fusing this multiplication with the addition in b.add.
	// The compiler fuses them only on some CPU architectures, so the nodes' results would diverge.
	b.add(float64(float64(now-b.at) / float64(time.Second) * b.rate.PerSecond()))
	b.at = now
}

// add adds tokens, up to the burst. A negative number takes tokens.
func (b *bucket) add(tokens float64) {
	b.tokens = min(b.tokens+tokens, float64(b.burst))
	if b.rate == core.InfiniteRate {
		b.tokens = float64(b.burst)
	}
}

// timeOf returns the time at which the bucket will contain n tokens, or Never.
func (b *bucket) timeOf(n int64) core.Clock { return b.after(b.at, float64(n)-b.tokens) }

// after returns the time at which the given number of tokens will have accrued, counting from start. It
// returns Never if that takes longer than maxRefill.
func (b *bucket) after(start core.Clock, tokens float64) core.Clock {
	if tokens <= 0 {
		return start
	}
	nanos := math.Round(float64(tokens / b.rate.PerSecond() * float64(time.Second))) // infinite at rate 0
	if nanos > maxRefill {
		return core.Never
	}
	return start + core.Clock(nanos)
}

// idleAt returns the time at which the limiter can be removed if it stays unused, or Never.
func (b *bucket) idleAt() core.Clock {
	full := b.timeOf(b.burst)
	if b.changed || b.reserved > 0 || full == core.Never {
		return core.Never
	}
	return full + core.Clock(IdleTime)
}
