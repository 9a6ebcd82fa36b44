package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"golang.org/x/time/rate"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/clientsession"
)

// A Limit is a rate in tokens per second. A [Limiter] with a rate of 0 never refills its bucket.
type Limit = rate.Limit

// Inf is an unlimited rate. A [Limiter] with this rate allows every request, regardless of its burst
// size.
const Inf = rate.Inf

// Every returns a rate of one token per interval, or [Inf] if the interval is not positive.
func Every(interval time.Duration) Limit { return rate.Every(interval) }

const (
	storedBucket = -1 // burst value that selects the settings stored in the cluster

	// tokenSettleTimeout is how long a cancelled WaitN call waits for the cluster's response. It is
	// shorter than settleTimeout, because wasting tokens is better than blocking long after the
	// context is done.
	tokenSettleTimeout = 100 * time.Millisecond
)

var (
	errTooMany     = errors.New("too many tokens")
	errTooLate     = errors.New("the tokens would not be available in time")
	errZeroLimiter = fmt.Errorf("%w: the zero Limiter is not usable; get one from Client.Limiter", ErrInvalid)
)

// A Limiter enforces a rate limit shared by many processes, for example on calls to an API. Use Wait
// to throttle work and Allow to drop it. The methods mirror those of golang.org/x/time/rate.Limiter,
// but take no time.Time arguments because the limiter uses the cluster's clock.
//
// The cluster maintains a token bucket that starts full and refills at the given rate, up to the burst
// size. Callers receive tokens in FIFO order. While the cluster has no leader, the bucket does not
// refill and no tokens are granted.
//
// Each call requires a Raft commit and the leader's timer can lag, so tokens can be granted slightly
// late. If the bucket fills up during such a delay, new tokens are discarded and the effective rate
// drops. To sustain a high rate, set the burst size to at least 10 ms worth of tokens.
//
// A request for 0 tokens succeeds without contacting the cluster. A request fails with [ErrInvalid] if
// the number of tokens is negative or greater than 2^40. The zero Limiter grants no tokens and cannot
// be reconfigured.
type Limiter struct {
	_       noCopy
	session *session // nil in the zero Limiter
	name    string
	bucket  *coordv1.TokenBucket // nil to use the stored settings
	cfg     handleConfig
}

// Limiter returns a handle to the named limiter, with rate r and burst size b.
//
// The first request for tokens stores r and b in the cluster. After that, calls on a handle with
// different settings fail with [ErrMismatch]. Allow and Reserve cannot return an error, so they obey
// both the handle's settings and the stored ones. After [Limiter.SetLimit] or [Limiter.SetBurst], the
// stored settings apply to all handles.
//
// If a limiter's bucket stays full for a minute, the cluster removes the limiter. This does not apply
// to limiters configured with SetLimit or SetBurst.
//
// If b is -1, the handle ignores r and uses the stored settings. If none are stored, calls fail with
// [ErrNotFound].
func (c *Client) Limiter(name string, r Limit, b int, opts ...HandleOption) *Limiter {
	l := &Limiter{session: c.session, name: name, cfg: c.handleOptions(KindLimiter, opts)}
	if b != storedBucket {
		l.bucket = &coordv1.TokenBucket{Rate: float64(min(r, Inf)), Burst: int64(b)}
	}
	return l
}

// Allow is equivalent to AllowN(1).
func (l *Limiter) Allow() bool { return l.AllowN(1) }

// AllowN takes n tokens if they are available immediately, and reports whether it did. It panics if
// the request is invalid or forbidden.
//
// AllowN also returns false if the call times out like [Mutex.TryLock], for example during a
// leader election. The tokens might still have been consumed. Use [Limiter.AllowContext] to distinguish
// a timeout from an empty bucket.
func (l *Limiter) AllowN(n int) bool {
	err := l.takeStricter(n, func(l *Limiter) error { return l.AllowContext(context.Background(), n) })
	return !errors.Is(err, ErrUnknown) && !isOutOfReach(err) && l.session.trySucceeded(err)
}

// AllowContext is like AllowN, but reports failure as an error. It returns a [*BusyError] if the
// tokens are not available yet, and [ErrInvalid] if n exceeds the burst size.
//
// AllowContext waits for the cluster's response until ctx is done. If ctx has no deadline, it times
// out like [Mutex.TryLock] and fails with [ErrUnavailable]. If the tokens might have been consumed, the
// error also matches [ErrUnknown].
func (l *Limiter) AllowContext(ctx context.Context, n int) error {
	switch {
	case ctx.Err() != nil:
		return contextEnded(ctx, l.ref().String(), nil)
	case n == 0:
		return nil
	}
	_, err := selectCase(ctx, selectOptions{try: true, settle: new(time.Duration)}, l.OnWait(n))
	return err
}

// Wait is equivalent to WaitN(ctx, 1).
func (l *Limiter) Wait(ctx context.Context) error { return l.WaitN(ctx, 1) }

// WaitN takes n tokens, blocking until they are available or ctx is done. If the tokens are not
// expected to be available before the context's deadline, WaitN fails immediately with an error
// matching [context.DeadlineExceeded]. It returns [ErrInvalid] if n exceeds the burst size, unless the
// rate is [Inf].
//
// When ctx is done, WaitN cancels the request and waits up to 100 ms for the cluster to respond. If
// the cancellation succeeded, WaitN takes no tokens and returns ctx.Err() without wrapping it. If the
// tokens had already been granted, WaitN returns nil. If there is no response, the returned error also
// matches [ErrUnknown]. Treat that error as a denial, even though the tokens might have been consumed.
func (l *Limiter) WaitN(ctx context.Context, n int) error {
	if n == 0 {
		return ctx.Err()
	}
	c := l.OnWait(n)
	if deadline, ok := ctx.Deadline(); ok && time.Until(deadline) <= core.MaxDelay {
		wait := c.event.request.wait
		wait.WaitLimit, wait.FailFast = optionalDuration(max(1, time.Until(deadline))), true
	}
	_, err := selectCase(ctx, selectOptions{settle: new(tokenSettleTimeout)}, c)
	if errors.Is(err, errTooLate) {
		err = fmt.Errorf("%w: %w", err, context.DeadlineExceeded)
	}
	if ctx.Err() != nil && errors.Is(err, ctx.Err()) && !errors.Is(err, ErrUnknown) {
		return ctx.Err()
	}
	return err
}

// OnWait returns a [Select] case that takes n tokens, where n must be at least 1. If the expected wait
// extends past the context's deadline, the case still waits. In contrast, [Limiter.WaitN] fails early.
func (l *Limiter) OnWait(n int) *DoneCase {
	r := newAcquireRequest(l.ref(), []*coordv1.Arm{
		{Kind: coordv1.Kind_KIND_LIMITER, Name: l.name, Count: int64(n), Bucket: l.bucket},
	}, l.cfg)
	if err := l.validateTake(n); err != nil {
		r.invalid = err
	}
	return &DoneCase{event: &arm{session: l.session, request: r, changes: true}}
}

// Adjust corrects an estimated cost after the fact, for example once a language model has reported its
// actual token usage. A positive n takes additional tokens without blocking. This can make the balance
// negative, which delays later callers. A negative n refunds tokens, up to the burst size.
func (l *Limiter) Adjust(ctx context.Context, n int) error {
	op := "adjust " + l.ref().String()
	switch tokens := int64(n); {
	case tokens == 0:
		return nil
	case tokens < -core.MaxTokens || tokens > core.MaxTokens:
		return opError(op, fmt.Errorf("%w: token count %d is not between -%[3]d and %[3]d", ErrInvalid, n, int64(core.MaxTokens)))
	}
	_, err := l.change(ctx, op, &coordv1.LimiterOp{Verb: coordv1.LimiterVerb_LIMITER_VERB_ADJUST, Tokens: int64(n)})
	return err
}

// SetLimit changes the rate for all processes, including callers that are already waiting. Existing
// reservations are not rescheduled.
//
// After SetLimit, the cluster ignores each handle's own settings. This lets old and new versions of a
// program run side by side. The limiter then persists until you remove it with [Client.Delete].
func (l *Limiter) SetLimit(r Limit) {
	l.session.mustCall(l.ref(), func(ctx context.Context) error { return l.SetLimitContext(ctx, r) })
}

// SetBurst is like SetLimit, but changes the burst size. Callers waiting for more than b tokens fail
// with [ErrInvalid].
func (l *Limiter) SetBurst(b int) {
	l.session.mustCall(l.ref(), func(ctx context.Context) error { return l.SetBurstContext(ctx, b) })
}

// SetLimitContext is like SetLimit, but takes a context and returns an error.
func (l *Limiter) SetLimitContext(ctx context.Context, r Limit) error {
	return l.set(ctx, "set the rate of ", &coordv1.LimiterOp{NewRate: new(float64(min(r, Inf)))})
}

// SetBurstContext is like SetBurst, but takes a context and returns an error.
func (l *Limiter) SetBurstContext(ctx context.Context, b int) error {
	return l.set(ctx, "set the burst of ", &coordv1.LimiterOp{NewBurst: new(int64(b))})
}

func (l *Limiter) set(ctx context.Context, action string, body *coordv1.LimiterOp) error {
	op := action + l.ref().String()
	if err := checkBucket(body.GetNewRate(), body.GetNewBurst()); err != nil {
		return opError(op, err)
	}
	body.Verb = coordv1.LimiterVerb_LIMITER_VERB_SET
	_, err := l.change(ctx, op, body)
	return err
}

// Limit reads the stored rate from the cluster.
//
// Limit, Burst and Tokens also work before the limiter exists in the cluster. In that case, they use
// the settings passed to [Client.Limiter] and assume a full bucket. If no settings were passed, they
// return 0. To read all three values with a context, use [Client.Describe].
func (l *Limiter) Limit() Limit { return l.describe().Rate }

// Burst reads the bucket size from the cluster. This is also the maximum number of tokens that a
// single call can take.
func (l *Limiter) Burst() int { return l.describe().Burst }

// Tokens reads the number of available tokens from the cluster. The result can be negative, because
// reservations and pending requests are subtracted from it.
func (l *Limiter) Tokens() float64 { return l.describe().Tokens }

func (l *Limiter) describe() *Description {
	d := &coordv1.Description{Bucket: l.bucket, Tokens: float64(l.bucket.GetBurst())}
	if l.session == nil {
		return descriptionFrom(d)
	}
	l.session.mustCall(l.ref(), func(ctx context.Context) error {
		stored, err := l.session.describe(ctx, "read "+l.ref().String(), KindLimiter, l.name)
		if err == nil {
			d = stored
		} else if !errors.Is(err, ErrNotFound) {
			return err
		}
		return nil
	})
	return descriptionFrom(d)
}

func (l *Limiter) ref() Ref { return Ref{Kind: KindLimiter, Name: l.name} }

// change adds l's name and settings to the request body, sends the request, and waits for the result.
func (l *Limiter) change(ctx context.Context, op string, body *coordv1.LimiterOp) (*coordv1.Outcome, error) {
	if err := l.validate(); err != nil {
		return nil, opError(op, err)
	}
	body.Name, body.Bucket = l.name, l.bucket
	e, err := l.session.invokeForEvent(ctx, op, clientsession.ClassChange, &coordv1.Op{Op: &coordv1.Op_LimiterOp{LimiterOp: body}})
	switch {
	case err != nil:
		return nil, err
	case e.Status != clientsession.Done:
		return nil, limiterError(op, body.GetTokens(), e)
	}
	return resultOf(op, e)
}

func (l *Limiter) validate() error {
	if l.session == nil {
		return errZeroLimiter
	}
	return errors.Join(checkName(l.name), checkBucket(l.bucket.GetRate(), l.bucket.GetBurst()), l.cfg.invalid)
}

// validateTake checks that l is valid and that n is within the allowed range.
func (l *Limiter) validateTake(n int) error {
	switch {
	case n < 1:
		return fmt.Errorf("%w: cannot take %d tokens", ErrInvalid, n)
	case int64(n) > core.MaxTokens:
		return fmt.Errorf("%w: %w: one call can take at most %d", ErrInvalid, errTooMany, int64(core.MaxTokens))
	}
	return l.validate()
}

func checkBucket(r float64, burst int64) error {
	switch {
	case r < 0 || math.IsNaN(r):
		return fmt.Errorf("%w: rate %v must be 0 or more", ErrInvalid, r)
	case burst < 0:
		return fmt.Errorf("%w: burst %d is negative", ErrInvalid, burst)
	}
	return nil
}

// isOutOfReach reports whether err means that the limiter cannot supply the tokens in time. As in
// x/time/rate, that is an ordinary denial and must not cause a panic.
func isOutOfReach(err error) bool {
	return errors.Is(err, errTooMany) || errors.Is(err, errTooLate) || errors.Is(err, errZeroLimiter)
}

// limiterError converts the final event of a failed request for n tokens into an error.
func limiterError(op string, n int64, e clientsession.Event) error {
	out, _ := e.Body.(*coordv1.Outcome)
	switch code := out.GetCode(); {
	case code == coordv1.Code_CODE_BUSY:
		return outcomeError(out) // the message already names the limiter
	case code == coordv1.Code_CODE_INVALID && n > out.GetValue():
		return opError(op, fmt.Errorf("%w: %w: requested %d, but the burst is %d", ErrInvalid, errTooMany, n, out.GetValue()))
	case code == coordv1.Code_CODE_TIMED_OUT:
		return opError(op, errTooLate)
	case code == coordv1.Code_CODE_MISMATCH:
		return opError(op, &MismatchError{Kind: KindLimiter, Limit: out.GetValue()})
	case code == coordv1.Code_CODE_NOT_FOUND:
		return opError(op, fmt.Errorf("%w: no rate and burst have been set; pass them to Client.Limiter", ErrNotFound))
	}
	_, err := resultOf(op, e)
	return err
}
