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

// ExpectedWait returns how long an admitted arm has to wait for its tokens, in nanoseconds. It assumes
// that all reservations and existing waiters are served first; queued is the number of tokens that
// those waiters need. If the arm can never be served, the result exceeds core.MaxDelay.
func (t *Table) ExpectedWait(a core.Arm, queued int64) int64 {
	b, _ := t.buckets.Get(a.On)
	b.refill(t.now)
	at := b.timeOf(b.reserved + queued + a.N)
	if key, ok := t.reservations.Last(reservationKey{a.On, math.MaxUint64}); ok && key.object == a.On {
		// The new reservation must come after the last one, whose due time does not move up when earlier calls are
		// cancelled.
		last, _ := t.reservations.Get(key)
		at = max(at, b.after(last.at, float64(a.N)))
	}
	return int64(at - t.now)
}

// Reserve reserves tokens for an arm. The ticket is the reservation's position in the queue, and must
// come after those of all existing waiters. As in ExpectedWait, queued is the number of tokens that
// those waiters need.
//
// On success, Reserve returns Done and the delay in nanoseconds. A delay of 0 means that the tokens
// have already been consumed. If the required delay exceeds core.MaxDelay, Reserve fails with
// TimedOut. It can also return any of Admit's error codes.
func (t *Table) Reserve(a core.Arm, ticket uint64, queued int64) (core.Code, int64) {
	if code, value := t.Admit(a); code != 0 {
		return code, value
	}
	b, _ := t.buckets.Get(a.On)
	delay := t.ExpectedWait(a, queued)
	switch {
	case delay == 0:
		t.take(a.On, b, a.N, t.now)
	case delay > int64(core.MaxDelay):
		return core.TimedOut, 0
	default:
		if code, limit := t.ledger.Admit(quota.Reservations, 1); code != 0 {
			return code, limit
		}
		t.reservations.Put(reservationKey{a.On, ticket}, reservation{a.N, t.now + core.Clock(delay), t.ledger.Caller()})
		t.ledger.Add(t.ledger.Caller(), quota.Reservations, 1)
		b.reserved += a.N
		t.buckets.Put(a.On, b)
	}
	return core.Done, delay
}

// Cancel cancels a reservation and returns the number of tokens that were reserved. It returns 0 if
// the tokens have already been consumed.
func (t *Table) Cancel(obj core.Object, ticket uint64) int64 {
	res, ok := t.removeReservation(reservationKey{obj, ticket})
	if ok {
		b, _ := t.buckets.Get(obj)
		b.reserved -= res.tokens
		t.buckets.Put(obj, b)
	}
	return res.tokens
}

// ReservedAhead reports whether a reservation is ahead of the waiter with this ticket.
func (t *Table) ReservedAhead(obj core.Object, ticket uint64) bool {
	key, _, ok := t.firstReservation(obj)
	return ok && key.ticket < ticket
}

// Settle reports whether a limiter's first reservation is due and, if so, consumes its tokens.
func (t *Table) Settle(obj core.Object) bool {
	key, res, ok := t.firstReservation(obj)
	if !ok || res.at > t.now {
		return false
	}
	t.removeReservation(key)
	b, _ := t.buckets.Get(obj)
	b.reserved -= res.tokens
	t.take(obj, b, res.tokens, res.at)
	return true
}

// settleAll makes all of a limiter's reservations take their tokens immediately. The caller stores the
// bucket.
func (t *Table) settleAll(obj core.Object, b *bucket) {
	for key, _, ok := t.firstReservation(obj); ok; key, _, ok = t.firstReservation(obj) {
		t.removeReservation(key)
	}
	b.add(-float64(b.reserved))
	b.reserved = 0
}

func (t *Table) firstReservation(obj core.Object) (reservationKey, reservation, bool) {
	for key, res := range t.reservations.From(reservationKey{object: obj}) {
		return key, res, key.object == obj
	}
	return reservationKey{}, reservation{}, false
}

func (t *Table) removeReservation(key reservationKey) (reservation, bool) {
	res, ok := t.reservations.Delete(key)
	if ok {
		t.ledger.Add(res.owner, quota.Reservations, -1)
	}
	return res, ok
}
