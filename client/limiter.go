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

// A Limit is a rate in tokens a second. At a rate of 0 the bucket of a [Limiter] never refills.
type Limit = rate.Limit

// Inf is the rate at which a [Limiter] lets everything pass, whatever its burst.
const Inf = rate.Inf

// Every returns the rate of one token in each interval, or [Inf] if the interval is not positive.
func Every(interval time.Duration) Limit { return rate.Every(interval) }

const (
	storedBucket = -1 // the burst of a handle that uses the settings in the cluster

	// tokenSettleTimeout is the settleTimeout of WaitN. It is short because tokens that nobody uses do less
	// harm than a call that outlasts its context.
	tokenSettleTimeout = 100 * time.Millisecond
)

var (
	errTooMany     = errors.New("too many tokens")
	errTooLate     = errors.New("the tokens would come too late")
	errZeroLimiter = fmt.Errorf("%w: the zero Limiter has no tokens and no cluster; get one from Client.Limiter", ErrInvalid)
)

// A Limiter limits how often all processes together do something, such as calling an API. It has the
// methods of a Limiter of golang.org/x/time/rate, without the arguments of type time.Time, because the
// clock of the cluster counts. Use Wait to slow work down, and Allow to drop it.
//
// The cluster keeps a bucket of tokens. It begins full, gains tokens at the rate, and holds at most the
// burst. Calls get their tokens in the order in which they came. Each call takes a commit, and the
// leader's timer can be late, so choose a burst of at least 10 ms worth of tokens to reach a high rate.
// While the cluster has no leader, the bucket does not refill and nobody gets tokens.
//
// A call for 0 tokens succeeds without asking the cluster, and a number below 0 or above 2^40 is
// [ErrInvalid]. The zero Limiter gives no tokens, and cannot be changed.
type Limiter struct {
	_       noCopy
	session *session // nil in the zero Limiter
	name    string
	bucket  *coordv1.TokenBucket // nil for the stored one
	cfg     handleConfig
}

// Limiter returns a Limiter with the given name, rate r and burst b. The first call that takes tokens
// stores r and b in the cluster. Handles with other settings are then refused ([ErrMismatch]) until
// [Limiter.SetLimit] or [Limiter.SetBurst] was called; only the methods without an error result follow the stored
// settings, and log the difference. Without these two, the cluster forgets a limiter that has been full for a minute.
//
// A handle with b == -1 ignores r and uses the stored settings. It gets [ErrNotFound] if there are none.
func (c *Client) Limiter(name string, r Limit, b int, opts ...HandleOption) *Limiter {
	l := &Limiter{session: c.session, name: name, cfg: c.handleOptions(KindLimiter, opts)}
	if b != storedBucket {
		l.bucket = &coordv1.TokenBucket{Rate: float64(min(r, Inf)), Burst: int64(b)}
	}
	return l
}

// Allow is AllowN(1).
func (l *Limiter) Allow() bool { return l.AllowN(1) }

// AllowN takes n tokens if that is possible without waiting, and reports whether it did. It returns false
// if the cluster does not answer within a second, for example because it has no leader; the tokens may be
// spent all the same. It panics if the request is invalid or forbidden. Use [Limiter.AllowContext] to tell
// these cases apart.
func (l *Limiter) AllowN(n int) bool {
	err := l.followBucket(func(l *Limiter) error { return l.AllowContext(context.Background(), n) })
	return !errors.Is(err, ErrUnknown) && !isOutOfReach(err) && l.session.trySucceeded(err)
}

// AllowContext is like AllowN, but returns an error: a [*BusyError] if it would have to wait, and
// [ErrInvalid] if n is more than the burst. It waits for the answer of the cluster until ctx ends, or for a
// second if ctx has no deadline ([ErrUnavailable]). If the tokens may be spent, the error is also
// [ErrUnknown].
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

// Wait is WaitN(ctx, 1).
func (l *Limiter) Wait(ctx context.Context) error { return l.WaitN(ctx, 1) }

// WaitN takes n tokens, and waits for them as long as ctx allows. If the cluster expects them only after
// the deadline of ctx, WaitN fails at once with an error that is [context.DeadlineExceeded]. The error is
// [ErrInvalid] if n is more than the burst and the rate is not [Inf].
//
// If ctx ends, WaitN takes nothing and returns ctx.Err() itself, or returns nil if the cluster has just
// granted the tokens. If the cluster does not say within 100 ms which of the two happened, the error is
// also [ErrUnknown]: do not act, although the tokens may be spent.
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

// OnWait returns a case that takes n tokens, which must be 1 or more. Unlike [Limiter.WaitN], it also
// waits if they are expected after the deadline.
func (l *Limiter) OnWait(n int) *DoneCase {
	r := newAcquireRequest(l.ref(), []*coordv1.Arm{
		{Kind: coordv1.Kind_KIND_LIMITER, Name: l.name, Count: int64(n), Bucket: l.bucket},
	}, l.cfg)
	r.minVersion = core.VersionOfLimiters
	if err := l.validateTake(n); err != nil {
		r.invalid = err
	}
	return &DoneCase{event: &arm{session: l.session, request: r, changes: true}}
}

// Adjust corrects the cost of work afterwards, for example when the answer of a language model says how
// many tokens it took. A positive n takes n more tokens without waiting, even if that leaves a debt for
// which later calls have to wait. A negative n returns tokens, as far as the burst has room for them.
func (l *Limiter) Adjust(ctx context.Context, n int) error {
	op := "adjust " + l.ref().String()
	switch tokens := int64(n); {
	case tokens == 0:
		return nil
	case tokens < -core.MaxTokens || tokens > core.MaxTokens:
		return fmt.Errorf("%s: %w: %d tokens are not within -%[4]d to %[4]d", op, ErrInvalid, n, int64(core.MaxTokens))
	}
	_, err := l.change(ctx, op, &coordv1.LimiterOp{Verb: coordv1.LimiterVerb_LIMITER_VERB_ADJUST, Tokens: int64(n)})
	return err
}

// SetLimit changes the rate for all processes, also for calls that wait. Reservations keep their time.
// From then on the cluster accepts handles with any settings and uses the new ones, so that old and new
// versions of a program can run side by side, and keeps the limiter until [Client.Delete].
func (l *Limiter) SetLimit(r Limit) {
	l.session.mustCall(l.ref(), func(ctx context.Context) error { return l.SetLimitContext(ctx, r) })
}

// SetBurst is like SetLimit for the burst. Calls that wait for more than b tokens get [ErrInvalid].
func (l *Limiter) SetBurst(b int) {
	l.session.mustCall(l.ref(), func(ctx context.Context) error { return l.SetBurstContext(ctx, b) })
}

// SetLimitContext is like SetLimit, but returns an error.
func (l *Limiter) SetLimitContext(ctx context.Context, r Limit) error {
	return l.set(ctx, "set the rate of ", &coordv1.LimiterOp{NewRate: new(float64(min(r, Inf)))})
}

// SetBurstContext is like SetBurst, but returns an error.
func (l *Limiter) SetBurstContext(ctx context.Context, b int) error {
	return l.set(ctx, "set the burst of ", &coordv1.LimiterOp{NewBurst: new(int64(b))})
}

func (l *Limiter) set(ctx context.Context, action string, body *coordv1.LimiterOp) error {
	op := action + l.ref().String()
	if err := checkBucket(body.GetNewRate(), body.GetNewBurst()); err != nil {
		return fmt.Errorf("%s: %w", op, err)
	}
	body.Verb = coordv1.LimiterVerb_LIMITER_VERB_SET
	_, err := l.change(ctx, op, body)
	return err
}

// Limit asks the cluster for the rate. If the limiter is not stored, Limit, Burst and Tokens answer for a
// full bucket with the settings of l, or return 0 if l has none. [Client.Describe] reads all three with a
// context.
func (l *Limiter) Limit() Limit { return l.describe().Rate }

// Burst asks the cluster for the size of the bucket, which is also the most that one call can take.
func (l *Limiter) Burst() int { return l.describe().Burst }

// Tokens asks the cluster for the tokens in the bucket, less those that calls wait for or have reserved.
// The result can be negative.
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

// followBucket calls f with l. If the limiter has other settings, it calls f again with a handle that uses those.
func (l *Limiter) followBucket(f func(*Limiter) error) error {
	for {
		err := f(l)
		m, differs := errors.AsType[*MismatchError](err)
		if !differs {
			return err
		}
		l.session.warnOfOtherSettings(l.ref(), fmt.Sprintf("rate %v, burst %d", l.bucket.GetRate(), l.bucket.GetBurst()), m)
		if err = f(&Limiter{session: l.session, name: l.name, cfg: l.cfg}); !errors.Is(err, ErrNotFound) { // else it has just vanished
			return err
		}
	}
}

// change completes body with the name and the settings of l, sends it, and waits for its result.
func (l *Limiter) change(ctx context.Context, op string, body *coordv1.LimiterOp) (*coordv1.Outcome, error) {
	if err := l.validate(); err != nil {
		return nil, fmt.Errorf("%s: %w", op, err)
	}
	if err := l.session.requireVersion(ctx, op, core.VersionOfLimiters, waitTimers{}); err != nil {
		return nil, err
	}
	body.Name, body.Bucket = l.name, l.bucket
	e, _, err := l.session.invokeForEvent(ctx, op, clientsession.ClassChange, &coordv1.Op{Op: &coordv1.Op_LimiterOp{LimiterOp: body}})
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
	return errors.Join(checkName(l.name), checkBucket(l.bucket.GetRate(), l.bucket.GetBurst()), l.cfg.checkWaitOptions(KindLimiter))
}

// validateTake returns an error if no call of l can ask for n tokens.
func (l *Limiter) validateTake(n int) error {
	switch {
	case n < 1:
		return fmt.Errorf("%w: %d tokens", ErrInvalid, n)
	case int64(n) > core.MaxTokens:
		return fmt.Errorf("%w: %w: one call can take at most %d", ErrInvalid, errTooMany, int64(core.MaxTokens))
	}
	return l.validate()
}

func checkBucket(r float64, burst int64) error {
	switch {
	case r < 0 || math.IsNaN(r):
		return fmt.Errorf("%w: rate %v is not 0 or more", ErrInvalid, r)
	case burst < 0:
		return fmt.Errorf("%w: burst %d is negative", ErrInvalid, burst)
	}
	return nil
}

// isOutOfReach reports whether err says that the limiter cannot give that many tokens in time. As in
// x/time/rate, this is an answer and no reason for a panic.
func isOutOfReach(err error) bool {
	return errors.Is(err, errTooMany) || errors.Is(err, errTooLate) || errors.Is(err, errZeroLimiter)
}

// limiterError returns the error for a call about n tokens whose final event is not Done.
func limiterError(op string, n int64, e clientsession.Event) error {
	out, _ := e.Body.(*coordv1.Outcome)
	switch code := out.GetCode(); {
	case code == coordv1.Code_CODE_BUSY:
		return outcomeError(out) // its text names the limiter already
	case code == coordv1.Code_CODE_INVALID && n > out.GetValue():
		return fmt.Errorf("%s: %w: %w: %d is more than the burst of %d", op, ErrInvalid, errTooMany, n, out.GetValue())
	case code == coordv1.Code_CODE_TIMED_OUT:
		return fmt.Errorf("%s: %w", op, errTooLate)
	case code == coordv1.Code_CODE_MISMATCH:
		return fmt.Errorf("%s: %w", op, &MismatchError{Kind: KindLimiter, Limit: out.GetValue()})
	case code == coordv1.Code_CODE_NOT_FOUND:
		return fmt.Errorf("%s: %w: it has no rate and burst yet; pass them to Client.Limiter", op, ErrNotFound)
	}
	_, err := resultOf(op, e)
	return err
}
