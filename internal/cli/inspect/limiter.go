package inspect

import (
	"math"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/display"
	"coordd.dev/internal/display/shell"
)

// This file formats rate limiters for get, describe and explain.

// bucketJSON is the state of a limiter.
type bucketJSON struct {
	Rate      string  `json:"rate"` // in the syntax of --rate
	PerSecond float64 `json:"per_second"`
	Burst     int64   `json:"burst"`
	Tokens    float64 `json:"tokens"` // excludes reserved and awaited tokens, so it may be negative
}

func newBucketJSON(b *coordv1.TokenBucket, tokens float64) *bucketJSON {
	if b == nil {
		return nil
	}
	// Clamp the rate, because JSON cannot represent infinity.
	return &bucketJSON{display.Rate(b.GetRate()), min(b.GetRate(), math.MaxFloat64), b.GetBurst(), tokens}
}

// explainLimiter says who waits for tokens, for how long, and what the user can do.
func (x *explanation) explainLimiter(r *coordv1.ExplainObjectResponse) {
	d := r.GetDescription()
	name, rate := shell.Operand(d.GetName()), d.GetBucket().GetRate()
	x.addf("Limiter %s: %s.", display.QuoteFull(d.GetName()), display.Condition(d))
	x.addQueue(d)
	switch {
	case rate >= math.MaxFloat64, d.GetTokens() >= 1 && d.GetWaiting() == 0:
		x.addf("A token is available now.")
	case d.GetBucket().GetBurst() == 0:
		x.addf("The limiter rejects all calls until you raise its burst: coordctl limit --set --burst N %s", name)
	case rate == 0:
		x.addf("The limiter will not refill until you raise its rate: coordctl limit --set --rate RATE %s", name)
	default:
		x.addf("At this rate, %s.", expectedWaitsText(r, "proceeds"))
		x.addf("Wait, or raise the rate: coordctl limit --set --rate RATE %s", name)
	}
}
