package limiter

import (
	"iter"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
	"coordd.dev/internal/core/quota"
)

// Limits. They are constants because all nodes must decide alike: a flag could differ between them.
const (
	// MaxLimiters is the number of limiters that one client may create by default, and MaxReservations that of
	// its reservations.
	MaxLimiters     = quota.CountShare
	MaxReservations = quota.CountShare

	// IdleTime is how long a limiter that was never Set stays once its bucket is full.
	IdleTime = time.Minute
)

// A Room is the state of all limiters of a cluster. Make it with NewRoom.
type Room struct {
	buckets      cow.Table[core.Object, bucket]
	reservations cow.Table[reservationKey, reservation]
	ledger       *quota.Ledger

	now core.Clock // snapshots have it in the machine
}

// NewRoom returns a Room without limiters.
func NewRoom() Room {
	return Room{
		buckets:      cow.NewTable[core.Object, bucket](),
		reservations: cow.NewTable[reservationKey, reservation](),
		ledger:       quota.NewLedger(),
	}
}

// SetLedger replaces the ledger that counts and limits the limiters. A copy shares it until it gets its own.
func (r *Room) SetLedger(l *quota.Ledger) { r.ledger = l }

// SetClock tells the Room the time of the calls that follow.
func (r *Room) SetClock(now core.Clock) { r.now = now }

// Admit returns 0 if a call may wait for the arm, else the reason for the refusal and the burst or
// limit that the arm contradicts. The first valid arm that names settings creates the limiter.
func (r *Room) Admit(a core.Arm) (core.Code, int64) {
	if a.N < 1 || a.N > core.MaxTokens {
		return core.Invalid, core.MaxTokens
	}
	b, code, value := r.open(a)
	if code != 0 {
		return code, value
	}
	if !b.allows(a.N) {
		return core.Invalid, b.burst
	}
	if _, exists := r.buckets.Get(a.On); !exists {
		r.put(a.On, b)
	}
	return 0, 0
}

// open returns the bucket that an arm names, or a new one, which the caller stores. With the code
// Mismatch it returns the bucket too.
func (r *Room) open(a core.Arm) (bucket, core.Code, int64) {
	b, exists := r.buckets.Get(a.On)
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
	if code, limit := r.ledger.Admit(quota.Limiters, 1); code != 0 {
		return b, code, limit
	}
	return bucket{rate: a.Rate, burst: a.Limit, tokens: float64(a.Limit), at: r.now, owner: r.ledger.Caller()}, 0, 0
}

// put stores a bucket that may be new.
func (r *Room) put(obj core.Object, b bucket) {
	if _, existed := r.buckets.Put(obj, b); !existed {
		r.ledger.Add(b.owner, quota.Limiters, 1)
	}
}

// Ready reports whether the bucket has the tokens of an arm now.
func (r *Room) Ready(a core.Arm) core.Readiness {
	if r.ReadyAt(a) <= r.now {
		return core.Ready
	}
	return core.Blocked
}

// ReadyAt returns from when on an admitted arm is ready if nothing else takes tokens, or Never.
func (r *Room) ReadyAt(a core.Arm) core.Clock {
	b, _ := r.buckets.Get(a.On)
	return b.timeOf(a.N)
}

// Commit takes the tokens of an arm that is ready. The value of the result is the cluster clock.
func (r *Room) Commit(_ core.ID, a core.Arm, _ int32, _ *core.Arm) core.Result {
	b, _ := r.buckets.Get(a.On)
	r.take(a.On, b, a.N, r.now)
	return core.Result{Code: core.Done, Value: int64(r.now)}
}

// take takes n tokens from a bucket at the given time, and stores the bucket.
func (r *Room) take(obj core.Object, b bucket, n int64, at core.Clock) {
	b.refill(at)
	b.add(-float64(n))
	r.put(obj, b)
}

// Adjust takes a.N tokens at once, or returns tokens if a.N is negative. It returns Done, or a
// refusal as Admit does.
func (r *Room) Adjust(a core.Arm) (core.Code, int64) {
	if a.N < -core.MaxTokens || a.N > core.MaxTokens {
		return core.Invalid, core.MaxTokens
	}
	b, code, value := r.open(a)
	if code != 0 {
		return code, value
	}
	r.take(a.On, b, a.N, r.now)
	return core.Done, 0
}

// Set changes the rate, the burst or both; nil keeps a value. The settings of the arm only serve to
// create the limiter if there is none. Set returns Done and the burst, or a refusal as Admit does.
func (r *Room) Set(a core.Arm, rate *core.Rate, burst *int64) (core.Code, int64) {
	if rate == nil && burst == nil || rate != nil && !rate.Valid() || burst != nil && *burst < 0 {
		return core.Invalid, 0
	}
	b, code, value := r.open(a)
	if code != 0 && code != core.Mismatch {
		return code, value
	}
	b.refill(r.now)
	if rate != nil && *rate != b.rate {
		r.settleAll(a.On, &b)
		b.rate = *rate
	}
	if burst != nil {
		b.burst = *burst
	}
	b.changed = true
	b.add(0) // applies the new burst
	r.put(a.On, b)
	return core.Done, b.burst
}

// DueAt returns when the first reservation of a limiter falls due, for Settle. If there is none and no
// call waits, it returns when Tidy will remove the limiter. Otherwise it returns Never.
func (r *Room) DueAt(obj core.Object, hasWaiters bool) core.Clock {
	if _, first, ok := r.firstReservation(obj); ok {
		return first.at
	}
	if b, ok := r.buckets.Get(obj); ok && !hasWaiters {
		return b.idleAt()
	}
	return core.Never
}

// Refilling reports whether the bucket of any limiter still gains tokens. It may read all of them.
func (r *Room) Refilling() bool {
	for _, b := range r.buckets.All() {
		if b.refill(r.now); b.tokens < float64(b.burst) && b.rate.PerSecond() > 0 {
			return true
		}
	}
	return false
}

// Tidy removes a limiter for which nobody waits if it has been idle for IdleTime.
func (r *Room) Tidy(obj core.Object) {
	if b, ok := r.buckets.Get(obj); ok && b.idleAt() <= r.now {
		r.Delete(obj)
	}
}

// Delete deletes a limiter, for which nobody waits, and its reservations.
func (r *Room) Delete(obj core.Object) (core.Code, int64) {
	b, ok := r.buckets.Delete(obj)
	if !ok {
		return core.NotFound, 0
	}
	r.settleAll(obj, &b)
	r.ledger.Add(b.owner, quota.Limiters, -1)
	return core.Done, 0
}

// Traits returns the settings of a limiter, and its present tokens less the reserved ones.
func (r *Room) Traits(obj core.Object) (core.Traits, bool) {
	b, ok := r.buckets.Get(obj)
	b.refill(r.now)
	return core.Traits{
		Limit: b.burst, Rate: b.rate, Tokens: b.tokens - float64(b.reserved), Reserved: b.reserved, Resized: b.changed,
	}, ok
}

// First returns the first limiter, from the given object on.
func (r *Room) First(from core.Object) (core.Object, bool) { return r.buckets.First(from) }

// Objects yields the limiters in order, from the given object on.
func (r *Room) Objects(from core.Object) iter.Seq[core.Object] { return r.buckets.Keys(from) }

// Exclusive returns false: tokens are used up and not held.
func (r *Room) Exclusive(core.Arm) bool { return false }

// Holders yields nothing.
func (r *Room) Holders(core.Object) iter.Seq[core.ID] {
	return func(func(core.ID) bool) {}
}

// Held panics, because nobody holds a limiter.
func (r *Room) Held(core.ID, core.Arm) core.Result {
	panic("limiter: nobody holds a limiter")
}

// Release panics, because nobody holds a limiter.
func (r *Room) Release(core.ID, core.Arm, int64) { panic("limiter: nobody holds a limiter") }
