package protocol

import (
	"fmt"
	"math"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
)

// This file converts and validates rate limiter calls, and explains why they are rejected.

// parseBucket converts the bucket settings in a call. A nil bucket matches whatever settings are stored.
func parseBucket(b *coordv1.TokenBucket) (rate core.Rate, burst int64) {
	switch {
	case b == nil:
		return 0, core.AnyCapacity
	case b.GetBurst() < 0:
		return 0, core.AnyCapacity - 1 // an invalid value, which the state machine rejects
	}
	return core.NewRate(b.GetRate()), b.GetBurst()
}

// ParseLimiterOp converts an op on a limiter.
func ParseLimiterOp(out *machine.Op, in *coordv1.LimiterOp) {
	op := &machine.LimiterOp{Tokens: in.GetTokens(), Reservation: clipBytes(in.GetReservation(), machine.ReservationSize)}
	if verb := in.GetVerb(); verb > 0 && verb <= coordv1.LimiterVerb_LIMITER_VERB_SET {
		op.Verb = machine.LimiterVerb(verb) // the two enums have the same values
	}
	op.Rate, op.Burst = parseBucket(in.GetBucket())
	if op.Verb == machine.LimiterSet {
		if op.NewBurst = in.NewBurst; in.NewRate != nil {
			op.NewRate = new(core.NewRate(in.GetNewRate()))
		}
	}
	out.Type, out.On, out.LimiterOp = machine.OpLimiter, Object(core.Limiter, in.GetName()), op
}

// CheckLimiterOp validates a limiter op from a unary call.
func CheckLimiterOp(action string, in *coordv1.LimiterOp) error {
	if err := CheckName(action, in.GetName()); err != nil {
		return err
	}
	switch n := in.GetTokens(); in.GetVerb() {
	case coordv1.LimiterVerb_LIMITER_VERB_RESERVE:
		return checkTokens(action, n, in.GetBucket())
	case coordv1.LimiterVerb_LIMITER_VERB_CANCEL:
		if len(in.GetReservation()) != machine.ReservationSize {
			return apierror.Invalid(action, "reservation is malformed", "use the reservation that ReserveTokens returned")
		}
		return nil
	case coordv1.LimiterVerb_LIMITER_VERB_ADJUST:
		if n < -core.MaxTokens || n > core.MaxTokens {
			return apierror.Invalid(action, fmt.Sprintf("delta is %d", n), fmt.Sprintf("choose a value from -%d to %[1]d", int64(core.MaxTokens)))
		}
		return checkBucket(action, in.GetBucket())
	default:
		if in.NewRate == nil && in.NewBurst == nil {
			return apierror.Invalid(action, "the call changes nothing", "specify a rate, a burst or both")
		}
		return checkBucket(action, &coordv1.TokenBucket{Rate: in.GetNewRate(), Burst: in.GetNewBurst()})
	}
}

// checkTokens validates a request for tokens. A count of 0 means 1.
func checkTokens(action string, count int64, b *coordv1.TokenBucket) error {
	if count < 0 || count > core.MaxTokens {
		return apierror.Invalid(action, fmt.Sprintf("count is %d", count), fmt.Sprintf("choose a value from 1 to %d", int64(core.MaxTokens)))
	}
	return checkBucket(action, b)
}

func checkBucket(action string, b *coordv1.TokenBucket) error {
	if !core.NewRate(b.GetRate()).Valid() {
		return apierror.Invalid(action, fmt.Sprintf("rate is %v", b.GetRate()), "choose 0 or more tokens per second")
	}
	return CheckCount(action, "burst", b.GetBurst())
}

// EncodeBucket returns a limiter's settings. It returns nil if the object is not a stored limiter.
func EncodeBucket(kind core.Kind, stored bool, t *core.Properties) *coordv1.TokenBucket {
	if kind != core.Limiter || !stored {
		return nil
	}
	return &coordv1.TokenBucket{Rate: t.Rate.PerSecond(), Burst: t.Limit}
}

// limiterState explains why no tokens are currently available.
func limiterState(d *machine.Description) string {
	text := fmt.Sprintf("the limiter has %.0f of %d tokens and gains %g per second", math.Floor(d.Tokens), d.Limit, d.Rate.PerSecond())
	if d.Waiting > 0 {
		text += fmt.Sprintf(", %d ahead in the queue", d.Waiting)
	}
	return text
}

// bucketMismatchText explains how an arm's bucket conflicts with the stored limiter, which has the given
// burst. It returns empty strings if there is no conflict.
func bucketMismatchText(a core.Arm, burst int64, stored func(core.Object) core.Properties) (cause, hint string) {
	if a.On.Kind != core.Limiter || a.Limit == core.AnyCapacity {
		return "", ""
	}
	t := stored(a.On)
	if t.Resized || t.Limit != burst || t.Limit == a.Limit && t.Rate == a.Rate {
		return "", ""
	}
	return fmt.Sprintf("limiter %s has rate %g and burst %d", a.On.Name, t.Rate.PerSecond(), burst), "use that bucket, omit the bucket, or change it with SetLimiter"
}

const (
	aboveBurst         = "the call requests more tokens than the burst of %d"
	aboveBurstHint     = "raise the burst, or request fewer tokens"
	unknownLimiter     = "there is no limiter with this name, and the call specifies no bucket to create it with"
	unknownLimiterHint = "specify a rate and a burst"
)
