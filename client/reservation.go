package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/clientsession"
)

// InfDuration is returned by [Reservation.Delay] for a failed reservation.
const InfDuration = rate.InfDuration

// A Reservation holds [Limiter] tokens that may be used after a delay. It is independent of the
// client's session. If the process crashes, the tokens are not refunded. The zero value is a failed
// reservation.
type Reservation struct {
	limiter  *Limiter  // nil if the reservation failed
	id       []byte    // ID in the cluster; nil if there was no delay
	at       time.Time // due time, measured from the response so that it is never early
	canceled atomic.Bool

	companion *Reservation // the same tokens of the limiter's companion, or nil; see stricter.go
}

// Reserve is equivalent to ReserveN(1).
func (l *Limiter) Reserve() *Reservation { return l.ReserveN(1) }

// ReserveN reserves n tokens, queueing behind existing waiters and reservations. It returns as soon as
// the cluster responds, without waiting for the tokens. The caller must then either sleep for
// [Reservation.Delay] before proceeding, or call [Reservation.Cancel].
//
// The delay is a prediction that is never revised. A rate reduction, a cluster outage or a call to
// [Limiter.Adjust] can delay the tokens. The caller then still proceeds at the predicted time, possibly
// ahead of earlier callers. To maintain the overall rate, the limiter delays the calls that are still waiting.
//
// If n exceeds the burst size or the required delay exceeds 366 days, the reservation fails. Use
// [Reservation.OK] to check for failure.
func (l *Limiter) ReserveN(n int) (r *Reservation) {
	l.session.mustCall(l.ref(), func(ctx context.Context) (err error) {
		reserve := func(l *Limiter) error {
			next, err := l.ReserveContext(ctx, n)
			if err == nil && r != nil && r.OK() { // the call must wait for both buckets
				next.companion, next.at = r, slices.MaxFunc([]time.Time{next.at, r.at}, time.Time.Compare)
			}
			r = next
			return err
		}
		err = l.takeStricter(n, reserve)
		for errors.Is(err, ErrUnknown) && !errors.Is(err, ErrClientClosed) { // at worst, a retry wastes the first reservation
			l.session.pause(ctx, new(backOff), err)
			err = l.takeStricter(n, reserve)
		}
		if isOutOfReach(err) {
			return nil
		}
		return err
	})
	return r
}

// ReserveContext is like ReserveN, but also returns an error if the reservation fails. If n exceeds
// the burst size, the error is [ErrInvalid]. If the required delay is too long, the error is
// [ErrLimit]. If the error matches [ErrUnknown], the tokens might have been consumed.
//
// The context limits only the wait for a response, not the reservation's delay.
func (l *Limiter) ReserveContext(ctx context.Context, n int) (*Reservation, error) {
	if n == 0 {
		return &Reservation{limiter: l}, nil
	}
	op := "reserve tokens of " + l.ref().String()
	if err := l.validateTake(n); err != nil {
		return &Reservation{}, opError(op, err)
	}
	out, err := l.change(ctx, op, &coordv1.LimiterOp{Verb: coordv1.LimiterVerb_LIMITER_VERB_RESERVE, Tokens: int64(n)})
	if errors.Is(err, errTooLate) {
		err = fmt.Errorf("%w: %w: a delay can be at most 366 days", err, ErrLimit)
	}
	if err != nil {
		return &Reservation{}, err
	}
	return &Reservation{limiter: l, id: out.GetData(), at: time.Now().Add(time.Duration(out.GetValue()))}, nil
}

// OK reports whether the tokens were reserved.
func (r *Reservation) OK() bool { return r.limiter != nil }

// Delay returns how much longer the caller must wait before using the tokens. It returns 0 if they can
// be used now, and [InfDuration] if the reservation failed. It does not contact the cluster.
func (r *Reservation) Delay() time.Duration {
	if !r.OK() {
		return InfDuration
	}
	return max(0, time.Until(r.at))
}

// Cancel refunds the reserved tokens so that others can use them. Later reservations are not
// rescheduled. Cancel does not wait for the cluster to respond, but takes effect before any subsequent
// call from this client.
//
// Cancel does nothing if the reservation failed or was already cancelled. It also does nothing if the
// delay has elapsed, or if the limiter's rate has changed since the reservation was made.
func (r *Reservation) Cancel() {
	// Use the local clock to check whether the delay has elapsed. The cluster's clock stops while
	// there is no leader, so relying on it could refund tokens that have already been used.
	if !r.OK() || r.Delay() == 0 || r.canceled.Swap(true) {
		return
	}
	r.limiter.refund(&coordv1.LimiterOp{Verb: coordv1.LimiterVerb_LIMITER_VERB_CANCEL, Reservation: r.id})
	if r.companion != nil {
		r.companion.Cancel()
	}
}

// refund sends an operation that returns tokens, without waiting for the response.
func (l *Limiter) refund(body *coordv1.LimiterOp) {
	body.Name, body.Bucket = l.name, l.bucket
	op := &coordv1.Op{Op: &coordv1.Op_LimiterOp{LimiterOp: body}}
	l.session.startCall(context.Background(), clientsession.ClassChange, op, &call{}) //nolint:errcheck // a closed client leaves the tokens spent
}
