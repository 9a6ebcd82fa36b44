package limiter

import (
	"cmp"
	"math"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/quota"
)

// A reservationKey orders the reservations of a limiter by their tickets.
type reservationKey struct {
	object core.Object
	ticket uint64
}

func (a reservationKey) Compare(b reservationKey) int {
	return cmp.Or(a.object.Compare(b.object), cmp.Compare(a.ticket, b.ticket))
}

// A reservation is a promise of tokens at a fixed time.
type reservation struct {
	tokens int64
	at     core.Clock
	owner  quota.Client
}

// ExpectedWait returns in how many nanoseconds an admitted arm would get its tokens, behind all
// reservations and behind waiters that ask for queued tokens. If it never would, the result exceeds
// core.MaxDelay.
func (r *Room) ExpectedWait(a core.Arm, queued int64) int64 {
	b, _ := r.buckets.Get(a.On)
	b.refill(r.now)
	at := b.timeOf(b.reserved + queued + a.N)
	if key, ok := r.reservations.Last(reservationKey{a.On, math.MaxUint64}); ok && key.object == a.On {
		last, _ := r.reservations.Get(key) // it keeps its time even if calls before it were cancelled
		at = max(at, b.after(last.at, float64(a.N)))
	}
	return int64(at - r.now)
}

// Reserve reserves the tokens of an arm under a new ticket, behind waiters that ask for queued
// tokens. It returns Done and the delay in nanoseconds; without a delay it has taken the tokens.
// Otherwise it returns TimedOut if the delay would exceed core.MaxDelay, or a refusal as Admit does.
func (r *Room) Reserve(a core.Arm, ticket uint64, queued int64) (core.Code, int64) {
	if code, value := r.Admit(a); code != 0 {
		return code, value
	}
	b, _ := r.buckets.Get(a.On)
	delay := r.ExpectedWait(a, queued)
	switch {
	case delay == 0:
		r.take(a.On, b, a.N, r.now)
	case delay > int64(core.MaxDelay):
		return core.TimedOut, 0
	default:
		if code, limit := r.ledger.Admit(quota.Reservations, 1); code != 0 {
			return code, limit
		}
		r.reservations.Put(reservationKey{a.On, ticket}, reservation{a.N, r.now + core.Clock(delay), r.ledger.Caller()})
		r.ledger.Add(r.ledger.Caller(), quota.Reservations, 1)
		b.reserved += a.N
		r.buckets.Put(a.On, b)
	}
	return core.Done, delay
}

// Cancel cancels a reservation and returns the number of its tokens, or 0 if it has taken them.
func (r *Room) Cancel(obj core.Object, ticket uint64) int64 {
	res, ok := r.removeReservation(reservationKey{obj, ticket})
	if ok {
		b, _ := r.buckets.Get(obj)
		b.reserved -= res.tokens
		r.buckets.Put(obj, b)
	}
	return res.tokens
}

// ReservedAhead reports whether a reservation is ahead of the waiter with this ticket.
func (r *Room) ReservedAhead(obj core.Object, ticket uint64) bool {
	key, _, ok := r.firstReservation(obj)
	return ok && key.ticket < ticket
}

// Settle lets the first reservation of a limiter take its tokens if its time has come, and reports
// whether it did.
func (r *Room) Settle(obj core.Object) bool {
	key, res, ok := r.firstReservation(obj)
	if !ok || res.at > r.now {
		return false
	}
	r.removeReservation(key)
	b, _ := r.buckets.Get(obj)
	b.reserved -= res.tokens
	r.take(obj, b, res.tokens, res.at)
	return true
}

// settleAll lets all reservations of a limiter take their tokens at once. The caller stores the bucket.
func (r *Room) settleAll(obj core.Object, b *bucket) {
	for key, _, ok := r.firstReservation(obj); ok; key, _, ok = r.firstReservation(obj) {
		r.removeReservation(key)
	}
	b.add(-float64(b.reserved))
	b.reserved = 0
}

func (r *Room) firstReservation(obj core.Object) (reservationKey, reservation, bool) {
	for key, res := range r.reservations.From(reservationKey{object: obj}) {
		return key, res, key.object == obj
	}
	return reservationKey{}, reservation{}, false
}

func (r *Room) removeReservation(key reservationKey) (reservation, bool) {
	res, ok := r.reservations.Delete(key)
	if ok {
		r.ledger.Add(res.owner, quota.Reservations, -1)
	}
	return res, ok
}
