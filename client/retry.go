package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/clientsession"
)

// A RetryPolicy controls what happens to a channel element after a failed delivery attempt. An attempt
// counts as failed unless the receiver calls [Delivery.Ack] or [Delivery.Requeue]. For example, it
// fails if the receiver crashes. It does not count if the reason passed to [Delivery.Fail] matches
// [ErrLimit]. The zero policy retries immediately and indefinitely.
type RetryPolicy struct {
	// MaxAttempts is the number of failed attempts after which the element moves to the dead-letter
	// channel. Zero means no limit.
	MaxAttempts int

	// Backoff is the delay before the first retry. It doubles with each retry, up to MaxBackoff. Each
	// field must be 0, or between 1 ms and 366 days. MaxBackoff defaults to that maximum.
	Backoff, MaxBackoff time.Duration

	// DeadLetter is the name of the channel that receives permanently failed elements. It must be set
	// in order to use MaxAttempts or [Delivery.Reject]. Receivers need the "acquire" permission on
	// both the source channel and the dead-letter channel.
	//
	// If the dead-letter channel does not exist, it is created with the source channel's codec and a
	// capacity of 65,536. If it is full, dead letters remain in the source channel until there is
	// space. They are not redelivered, but they count against the source channel's capacity.
	DeadLetter string
}

// A DeadLetter describes why an element was moved to a dead-letter channel.
type DeadLetter struct {
	Channel  string // name of the source channel
	Attempts int    // number of attempts made in the source channel
	Reason   string // why the last attempt failed
}

// SetRetryPolicy sets the channel's retry policy for all receivers. The channel must be buffered. A
// channel with a policy persists until it is removed with [Client.Delete]. To clear the policy, pass
// the zero RetryPolicy.
//
// SetRetryPolicy returns [ErrMismatch] if the dead-letter channel is closed, is unbuffered or uses a
// different codec. It returns [ErrNotFound] if ch was created with [AnyCapacity] and the channel does
// not exist.
func (ch *Chan[T]) SetRetryPolicy(ctx context.Context, p RetryPolicy) error {
	op := "set the retry policy of " + ch.ref.String()
	if err := errors.Join(ch.validate(), p.validate(&ch.untypedChan)); err != nil {
		return opError(op, err)
	}
	_, err := ch.session.invoke(ctx, op, clientsession.ClassChange, &coordv1.Op{Op: &coordv1.Op_SetRetryPolicy{
		SetRetryPolicy: &coordv1.SetRetryPolicy{
			Name: ch.ref.Name, Capacity: int64(ch.capacity), Codec: ch.codec.Name(),
			Policy: &coordv1.RetryPolicy{
				MaxAttempts: int64(p.MaxAttempts), DeadLetter: p.DeadLetter,
				Backoff: optionalDuration(p.Backoff), MaxBackoff: optionalDuration(p.MaxBackoff),
			},
		},
	}})
	switch m, differs := errors.AsType[*MismatchError](err); {
	case differs && m.Limit == deadLetterUnfit:
		return fmt.Errorf("%s: %w: the dead-letter channel %s is closed, has capacity 0 or uses a different codec; choose another, or delete it once it is empty",
			op, ErrMismatch, p.DeadLetter)
	case differs:
		m.Kind, m.Resizable = KindChan, !m.Codec && m.Limit != 0
		return opError(op, m)
	case errors.Is(err, ErrNotFound):
		return fmt.Errorf("%w: specify a capacity to create the channel", err)
	}
	return err
}

func (p RetryPolicy) validate(ch *untypedChan) error {
	errs := []error{
		checkSetting("Backoff", p.Backoff, core.MaxDelay),
		checkSetting("MaxBackoff", p.MaxBackoff, core.MaxDelay),
	}
	if ch.capacity == 0 {
		errs = append(errs, fmt.Errorf("%w: a retry policy requires a capacity of 1 or more", ErrInvalid))
	}
	if p.MaxAttempts < 0 {
		errs = append(errs, fmt.Errorf("%w: MaxAttempts %d is negative", ErrInvalid, p.MaxAttempts))
	}
	if p.MaxBackoff > 0 && p.MaxBackoff < p.Backoff {
		errs = append(errs, fmt.Errorf("%w: MaxBackoff %v is less than Backoff %v", ErrInvalid, p.MaxBackoff, p.Backoff))
	}
	switch err := checkName(p.DeadLetter); {
	case p.DeadLetter == "" && p.MaxAttempts > 0:
		errs = append(errs, fmt.Errorf("%w: MaxAttempts requires a DeadLetter channel", ErrInvalid))
	case p.DeadLetter == "":
	case p.DeadLetter == ch.ref.Name:
		errs = append(errs, fmt.Errorf("%w: DeadLetter must name another channel", ErrInvalid))
	case err != nil:
		errs = append(errs, fmt.Errorf("DeadLetter: %w", err))
	}
	return errors.Join(errs...)
}

// Redrive moves the dead letters that came from ch back into ch, where they start again at attempt 1.
// Use it after fixing the cause of the failures. Call it on the source channel, not on the dead-letter
// channel.
//
// The limit argument is the maximum number of elements to move. If it is 0, Redrive counts the dead
// letters first and uses that count as the limit. This ensures that Redrive finishes even if the moved
// elements keep failing and becoming dead letters again.
//
// Redrive returns the number of elements moved, even on error. It returns [ErrBusy] if ch fills up,
// [ErrClosed] if ch is closed, and [ErrNotFound] if ch has no dead-letter channel. If the error
// matches [ErrUnknown], the count might be too low.
func (ch *Chan[T]) Redrive(ctx context.Context, limit int) (moved int, err error) {
	op := "redrive " + ch.ref.String()
	if limit < 0 {
		return 0, opError(op, fmt.Errorf("%w: limit %d is negative", ErrInvalid, limit))
	}
	from, most, err := ch.findDeadLetters(ctx, op)
	if err != nil {
		return 0, err
	}
	if limit > 0 {
		most = min(most, limit)
	}
	for moved < most {
		out, err := ch.session.invoke(ctx, op, clientsession.ClassChange, &coordv1.Op{Op: &coordv1.Op_Redrive{
			Redrive: &coordv1.Redrive{Name: ch.ref.Name, DeadLetter: from, Count: int64(min(most-moved, core.MaxRedrive))},
		}})
		if errors.Is(err, ErrBusy) {
			return moved, opError(op, fmt.Errorf("%w: the channel is full; retry after some elements have been received", ErrBusy))
		}
		if err != nil || out.GetValue() <= 0 {
			return moved, err
		}
		moved += int(out.GetValue())
	}
	return moved, nil
}

// findDeadLetters returns the name of ch's dead-letter channel, and an upper bound on the number of ch's dead
// letters. The actual number can be lower, because other channels might share the dead-letter channel.
func (ch *untypedChan) findDeadLetters(ctx context.Context, op string) (name string, most int, err error) {
	d, err := ch.session.describe(ctx, op, KindChan, ch.ref.Name)
	switch name = d.GetRetryPolicy().GetDeadLetter(); {
	case err != nil:
		return "", 0, err
	case name == "":
		return "", 0, opError(op, fmt.Errorf("%w: this channel has no dead-letter channel; specify the channel that the dead letters came from", ErrNotFound))
	case State(d.GetState()) == StateClosed:
		return "", 0, opError(op, ErrClosed)
	}
	dead, err := ch.session.describe(ctx, op, KindChan, name)
	if err != nil && !errors.Is(err, ErrNotFound) {
		return "", 0, err
	}
	return name, int(d.GetSetAside() + dead.GetHeld() - dead.GetUnacknowledged()), nil
}

func retryPolicyFrom(p *coordv1.RetryPolicy) RetryPolicy {
	return RetryPolicy{
		MaxAttempts: int(p.GetMaxAttempts()), DeadLetter: p.GetDeadLetter(),
		Backoff: p.GetBackoff().AsDuration(), MaxBackoff: p.GetMaxBackoff().AsDuration(),
	}
}

func deadLetterFrom(d *coordv1.DeadLetter) *DeadLetter {
	if d == nil {
		return nil
	}
	return &DeadLetter{Channel: d.GetChannel(), Attempts: int(d.GetAttempts()), Reason: d.GetReason()}
}
