package protocol

import (
	"cmp"

	"google.golang.org/protobuf/types/known/durationpb"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/server/apierror"
)

// This file converts and checks retry policies, delays and dead letters.

// ParseRetryPolicy converts a policy. A nil policy is equivalent to an empty one.
func ParseRetryPolicy(p *coordv1.RetryPolicy) *core.RetryPolicy {
	return &core.RetryPolicy{
		MaxAttempts: p.GetMaxAttempts(), Backoff: Nanos(p.GetBackoff()), MaxBackoff: Nanos(p.GetMaxBackoff()),
		DeadLetter: Clip(p.GetDeadLetter(), core.MaxName),
	}
}

// CheckRetryPolicy validates a retry policy for the arm's channel.
func CheckRetryPolicy(action string, a *core.Arm, p *coordv1.RetryPolicy) error {
	first, err := ParseDuration(action, "backoff", p.GetBackoff(), int64(core.MaxDelay))
	if err != nil {
		return err
	}
	longest, err := ParseDuration(action, "max_backoff", p.GetMaxBackoff(), int64(core.MaxDelay))
	switch {
	case err != nil:
		return err
	case a.Limit == 0:
		return apierror.Invalid(action, policyWithoutBuffer, policyWithoutBufferHint)
	case longest != 0 && longest < first:
		return apierror.Invalid(action, "max_backoff is shorter than backoff", "increase or omit max_backoff")
	case p.GetMaxAttempts() < 0:
		return CheckCount(action, "max_attempts", p.GetMaxAttempts())
	case p.GetMaxAttempts() > 0 || p.GetDeadLetter() != "":
		return CheckDeadLetter(action, a.On.Name, p.GetDeadLetter())
	}
	return nil
}

// CheckDeadLetter validates deadLetter as the dead-letter channel of the named channel.
func CheckDeadLetter(action, name, deadLetter string) error {
	switch deadLetter {
	case "":
		return apierror.Invalid(action, "dead_letter is empty", "specify the channel for elements that run out of attempts")
	case name:
		return apierror.Invalid(action, "dead_letter is the channel itself", "name another channel")
	}
	return checkNameIn(action, "dead_letter", deadLetter)
}

// ParseDelay validates the delay of a channel arm, and stores it in the arm.
func ParseDelay(action string, delay *durationpb.Duration, a *core.Arm) (err error) {
	switch a.After, err = ParseDuration(action, "delay", delay, int64(core.MaxDelay)); {
	case a.After == 0:
		return err
	case a.Side != core.SideSend:
		return apierror.Invalid(action, "delay is not allowed on a receive", "omit it")
	case a.Limit == 0:
		return apierror.Invalid(action, delayWithoutBuffer, delayWithoutBufferHint)
	}
	return nil
}

// Messages for errors that are detected in two places. The server detects them if the call specifies the channel's
// capacity. Otherwise, the state machine does.
const (
	delayWithoutBuffer      = "a channel with capacity 0 cannot store a delayed element"
	delayWithoutBufferHint  = "send without delay"
	policyWithoutBuffer     = "a channel with capacity 0 has no elements to retry"
	policyWithoutBufferHint = "use a channel with a capacity of 1 or more"
)

func encodeRetryPolicy(p core.RetryPolicy) *coordv1.RetryPolicy {
	if p == (core.RetryPolicy{}) {
		return nil
	}
	return &coordv1.RetryPolicy{
		MaxAttempts: p.MaxAttempts, Backoff: OptionalDuration(p.Backoff), MaxBackoff: OptionalDuration(p.MaxBackoff),
		DeadLetter: p.DeadLetter,
	}
}

// omittedReason replaces a reason that a dead letter does not store (rule E15).
const omittedReason = "the reason was not stored, because the cluster was full"

// EncodeDeadLetter converts a dead letter, which may be nil.
func EncodeDeadLetter(d *core.DeadLetter) *coordv1.DeadLetter {
	if d == nil {
		return nil
	}
	return &coordv1.DeadLetter{Channel: d.Channel, Attempts: d.Attempts, Reason: cmp.Or(d.Reason, omittedReason)}
}
