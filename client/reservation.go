package client

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core/clientsession"
)

// InfDuration is the delay of a [Reservation] that is not OK.
const InfDuration = rate.InfDuration

// A Reservation is the right to use tokens of a [Limiter] from a fixed time on. It does not depend on the
// session of the client: if the process dies, the tokens are spent. The zero value is not OK.
type Reservation struct {
	limiter  *Limiter  // nil if it is not OK
	id       []byte    // names it in the cluster; nil if it had no delay
	at       time.Time // counted from the arrival of the answer, so that it is never early
	canceled atomic.Bool
}

// Reserve is ReserveN(1).
func (l *Limiter) Reserve() *Reservation { return l.ReserveN(1) }

// ReserveN reserves n tokens behind all calls that wait and all earlier reservations. It waits for the
// answer of the cluster, but not for the tokens: sleep for [Reservation.Delay] before you act, or call
// [Reservation.Cancel]. The reservation is not OK if n is more than the burst, or if the delay would be
// more than 366 days.
func (l *Limiter) ReserveN(n int) (r *Reservation) {
	l.session.mustCall(l.ref(), func(ctx context.Context) (err error) {
		reserve := func(l *Limiter) (err error) {
			r, err = l.ReserveContext(ctx, n)
			return err
		}
		err = l.followBucket(reserve)
		for errors.Is(err, ErrUnknown) && !errors.Is(err, ErrClientClosed) { // at worst, nobody uses the first reservation
			l.session.conn.pause(ctx, new(backOff), err)
			err = l.followBucket(reserve)
		}
		if isOutOfReach(err) {
			return nil
		}
		return err
	})
	return r
}

// ReserveContext is like ReserveN, but also returns an error if the reservation is not OK: [ErrInvalid] if
// n is more than the burst, and [ErrLimit] if the delay would be too long. ctx limits the wait for the
// answer, and not the delay. After [ErrUnknown] the tokens may be spent.
func (l *Limiter) ReserveContext(ctx context.Context, n int) (*Reservation, error) {
	if n == 0 {
		return &Reservation{limiter: l}, nil
	}
	op := "reserve tokens of " + l.ref().String()
	if err := l.validateTake(n); err != nil {
		return &Reservation{}, fmt.Errorf("%s: %w", op, err)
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

// Delay returns how much longer the caller has to wait until it may act: 0 if the time has come, and
// [InfDuration] if r is not OK. It does not call the cluster.
func (r *Reservation) Delay() time.Duration {
	if !r.OK() {
		return InfDuration
	}
	return max(0, time.Until(r.at))
}

// Cancel gives the tokens back, so that others can have them. Later reservations keep their time. Cancel
// does nothing if r is not OK or was canceled, if its time has come, or if the rate has changed since. It
// does not wait for the network, but takes effect before all later calls of the client.
func (r *Reservation) Cancel() {
	// The clock of the cluster stops without a leader, so it might still take back tokens that were used.
	if !r.OK() || r.Delay() == 0 || r.canceled.Swap(true) {
		return
	}
	body := &coordv1.Op{Op: &coordv1.Op_LimiterOp{LimiterOp: &coordv1.LimiterOp{
		Name: r.limiter.name, Verb: coordv1.LimiterVerb_LIMITER_VERB_CANCEL, Reservation: r.id,
	}}}
	r.limiter.session.startCall(context.Background(), clientsession.ClassChange, body, &call{}) //nolint:errcheck // a closed client leaves the tokens spent
}
