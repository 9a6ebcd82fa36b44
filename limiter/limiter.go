package limiter

import (
	"iter"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/quota"
)

// IdleTime is how long an unused limiter is kept after its bucket fills up. Limiters configured
// with Set are kept indefinitely.
const IdleTime = time.Minute

// A Table stores all the limiters in a cluster. Use [NewTable] to create one.
type Table struct {
	buckets      cow.Table[core.Object, bucket]
	reservations cow.Table[reservationKey, reservation]
	ledger       *quota.Ledger

	now core.Clock // the cluster clock; saved in snapshots by the state machine, not by this table
}

// NewTable returns an empty table.
func NewTable() Table {
	return Table{
		buckets:      cow.NewTable[core.Object, bucket](),
		reservations: cow.NewTable[reservationKey, reservation](),
		ledger:       quota.NewLedger(),
	}
}

// SetLedger sets the ledger that tracks and enforces quotas for limiters. A copy made by Copy shares
// the ledger until SetLedger is called on the copy.
func (t *Table) SetLedger(l *quota.Ledger) { t.ledger = l }

// SetClock sets the cluster time that subsequent calls use.
func (t *Table) SetClock(now core.Clock) { t.now = now }

// Admit validates an arm and returns code 0 if it is acceptable. Otherwise it returns an error code
// and the relevant limit, such as the limiter's burst size. The first valid arm that specifies a rate
// and burst creates the limiter.
func (t *Table) Admit(a core.Arm) (core.Code, int64) {
	if a.N < 1 || a.N > core.MaxTokens {
		return core.Invalid, core.MaxTokens
	}
	b, code, value := t.open(a)
	if code != 0 {
		return code, value
	}
	if !b.allows(a.N) {
		return core.Invalid, b.burst
	}
	if _, exists := t.buckets.Get(a.On); !exists {
		t.put(a.On, b)
	}
	return 0, 0
}

// open returns the bucket that an arm refers to. If there is none, it returns a new bucket, which the
// caller must store. The returned bucket is valid even if the error code is Mismatch.
func (t *Table) open(a core.Arm) (bucket, core.Code, int64) {
	b, exists := t.buckets.Get(a.On)
	named := a.Limit != core.AnyCapacity
	switch {
	case !core.ValidName(a.On.Name):
		return b, core.Invalid, core.MaxName
	case a.On.Kind != core.Limiter, a != core.Arm{On: a.On, N: a.N, Limit: a.Limit, Rate: a.Rate},
		a.Limit < core.AnyCapacity, !a.Rate.Valid():
		return b, core.Invalid, 0
	case exists && named && !b.changed && !b.hasSettings(a.Rate, a.Limit):
		return b, core.Mismatch, b.burst
	case exists:
		return b, 0, 0
	case !named:
		return b, core.NotFound, 0
	}
	if code, limit := t.ledger.Admit(quota.Limiters, 1); code != 0 {
		return b, code, limit
	}
	return bucket{rate: a.Rate, burst: a.Limit, tokens: float64(a.Limit), at: t.now, owner: t.ledger.Caller()}, 0, 0
}

// put stores a bucket, and charges it to its owner if it is new.
func (t *Table) put(obj core.Object, b bucket) {
	if _, existed := t.buckets.Put(obj, b); !existed {
		t.ledger.Add(b.owner, quota.Limiters, 1)
	}
}

// Ready reports whether the bucket currently has enough tokens for the arm.
func (t *Table) Ready(a core.Arm) core.Readiness {
	if t.ReadyAt(a) <= t.now {
		return core.Ready
	}
	return core.Blocked
}

// ReadyAt returns the time at which the bucket will have enough tokens for an admitted arm, or Never.
// It assumes that no other call takes tokens in the meantime.
func (t *Table) ReadyAt(a core.Arm) core.Clock {
	b, _ := t.buckets.Get(a.On)
	return b.timeOf(a.N)
}

// Commit consumes the tokens for an arm that is ready. The result's Value is the current cluster time.
func (t *Table) Commit(_ core.ID, a core.Arm, _ int32, _ *core.Arm) core.Result {
	b, _ := t.buckets.Get(a.On)
	t.take(a.On, b, a.N, t.now)
	return core.Result{Code: core.Done, Value: int64(t.now)}
}

// take takes n tokens from a bucket at the given time, and stores the bucket.
func (t *Table) take(obj core.Object, b bucket, n int64, at core.Clock) {
	b.refill(at)
	b.add(-float64(n))
	t.put(obj, b)
}

// Adjust immediately consumes a.N tokens, or refunds tokens if a.N is negative. It returns Done or one
// of Admit's error codes.
func (t *Table) Adjust(a core.Arm) (core.Code, int64) {
	if a.N < -core.MaxTokens || a.N > core.MaxTokens {
		return core.Invalid, core.MaxTokens
	}
	b, code, value := t.open(a)
	if code != 0 {
		return code, value
	}
	t.take(a.On, b, a.N, t.now)
	return core.Done, 0
}

// Set changes a limiter's rate, burst or both. A nil argument leaves that setting unchanged. If the
// limiter does not exist, Set first creates it with the settings in the arm. Set returns Done and the
// resulting burst, or one of Admit's error codes.
func (t *Table) Set(a core.Arm, rate *core.Rate, burst *int64) (core.Code, int64) {
	if rate == nil && burst == nil || rate != nil && !rate.Valid() || burst != nil && *burst < 0 {
		return core.Invalid, 0
	}
	b, code, value := t.open(a)
	if code != 0 && code != core.Mismatch {
		return code, value
	}
	b.refill(t.now)
	if rate != nil && *rate != b.rate {
		t.settleAll(a.On, &b)
		b.rate = *rate
	}
	if burst != nil {
		b.burst = *burst
	}
	b.changed = true
	b.add(0) // caps the tokens at the new burst
	t.put(a.On, b)
	return core.Done, b.burst
}

// DueAt returns the next time at which the state machine must update a limiter. If the limiter has
// reservations, this is when the first one becomes due and Settle must be called. If the limiter has
// neither reservations nor waiters, this is when Tidy can remove it. In all other cases, DueAt returns
// Never.
func (t *Table) DueAt(obj core.Object, hasWaiters bool) core.Clock {
	if _, first, ok := t.firstReservation(obj); ok {
		return first.at
	}
	if b, ok := t.buckets.Get(obj); ok && !hasWaiters {
		return b.idleAt()
	}
	return core.Never
}

// Refilling reports whether any bucket is still refilling. It may scan every limiter.
func (t *Table) Refilling() bool {
	for _, b := range t.buckets.All() {
		if b.refill(t.now); b.tokens < float64(b.burst) && b.rate.PerSecond() > 0 {
			return true
		}
	}
	return false
}

// Tidy removes a limiter that has been idle for IdleTime. The limiter must have no waiters.
func (t *Table) Tidy(obj core.Object) {
	if b, ok := t.buckets.Get(obj); ok && b.idleAt() <= t.now {
		t.Delete(obj)
	}
}

// Delete deletes a limiter and its reservations. The limiter must have no waiters.
func (t *Table) Delete(obj core.Object) (core.Code, int64) {
	b, ok := t.buckets.Delete(obj)
	if !ok {
		return core.NotFound, 0
	}
	t.settleAll(obj, &b)
	t.ledger.Add(b.owner, quota.Limiters, -1)
	return core.Done, 0
}

// Traits returns a limiter's settings and its current token count, excluding reserved tokens.
func (t *Table) Traits(obj core.Object) (core.Properties, bool) {
	b, ok := t.buckets.Get(obj)
	b.refill(t.now)
	return core.Properties{
		Limit: b.burst, Rate: b.rate, Tokens: b.tokens - float64(b.reserved), Reserved: b.reserved, Resized: b.changed,
	}, ok
}

// First returns the first limiter whose name sorts at or after from.
func (t *Table) First(from core.Object) (core.Object, bool) { return t.buckets.First(from) }

// Objects yields the limiters in name order, starting at from.
func (t *Table) Objects(from core.Object) iter.Seq[core.Object] { return t.buckets.Keys(from) }

// Exclusive always returns false, because tokens are consumed rather than held.
func (t *Table) Exclusive(core.Arm) bool { return false }

// Holders yields nothing, because a limiter cannot be held.
func (t *Table) Holders(core.Object) iter.Seq[core.ID] {
	return func(func(core.ID) bool) {}
}

// Held panics, because a limiter cannot be held.
func (t *Table) Held(core.ID, core.Arm) core.Result {
	panic("limiter: nobody holds a limiter")
}

// Release panics, because a limiter cannot be held.
func (t *Table) Release(core.ID, core.Arm, int64) { panic("limiter: nobody holds a limiter") }
