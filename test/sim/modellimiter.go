package main

import (
	"math"
	"slices"
	"time"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// The machine rounds times to nanoseconds, and adds up tokens in other portions than the model.
const (
	tokenTolerance = 1e-6
	clockTolerance = 10
)

// A bucket is the state of a limiter (rule E10). It gains tokens only at its rate and up to its burst, so a check
// that each call finds its tokens proves the bound for every interval of the cluster clock.
type bucket struct {
	rate         core.Rate
	burst        int64
	tokens       float64
	at           core.Clock
	reservations []reservation // the oldest first
	changed      bool          // by Set
	used         bool          // a call was done; until then, the calls that named the limiter may not have created it
}

type reservation struct {
	name   string
	tokens int64
	at     core.Clock
	step   int // in which it was made
}

// openBucket creates the limiter if a call names its settings. All calls name the same.
func (o *objectState) openBucket(rate core.Rate, burst int64, now core.Clock) {
	if o.bucket == nil && burst != core.AnyCapacity {
		o.bucket = &bucket{rate: rate, burst: burst, tokens: float64(burst), at: now}
	}
}

func (b *bucket) isInfinite() bool { return b.rate == core.InfiniteRate }

func (b *bucket) allows(n int64) bool { return n <= b.burst || b.isInfinite() }

func (b *bucket) has(n float64) bool { return n <= b.tokens || b.isInfinite() }

// surelyHas is like has, but allows for rounding errors, which a bucket at rate 0 never makes up for.
func (b *bucket) surelyHas(n int64) bool {
	return b.has(float64(n)+tokenTolerance) || b.rate != 0 && b.has(float64(n))
}

func (b *bucket) add(n float64) {
	if b.tokens += n; b.has(float64(b.burst)) {
		b.tokens = float64(b.burst)
	}
}

func (b *bucket) refill(now core.Clock) {
	b.add(time.Duration(now-b.at).Seconds() * b.rate.PerSecond())
	b.at = now
}

func (b *bucket) passTime(w *world, now core.Clock) {
	for ; len(b.reservations) > 0 && b.reservations[0].at <= now; b.reservations = b.reservations[1:] {
		b.refill(b.reservations[0].at)
		b.add(-float64(b.reservations[0].tokens))
		w.coverage.hit(reachedReservationDue)
	}
	b.refill(now)
}

func (b *bucket) reserved() (n int64) {
	for _, r := range b.reservations {
		n += r.tokens
	}
	return n
}

func (b *bucket) settleAll() {
	b.add(-float64(b.reserved()))
	b.reservations = nil
}

func (b *bucket) reservedBefore(x *waiter) bool {
	return len(b.reservations) > 0 && b.reservations[0].step < x.cameStep
}

// timeToGain returns the nanoseconds in which the bucket gains n tokens. They are infinite at rate 0.
func (b *bucket) timeToGain(n float64) float64 {
	if n <= 0 || b.rate == 0 && n < tokenTolerance {
		return 0
	}
	return n / b.rate.PerSecond() * float64(time.Second)
}

// expectedWait returns the nanoseconds after which a call gets n tokens, behind all reservations and behind
// waiters that ask for queued tokens.
func (b *bucket) expectedWait(n, queued int64) float64 {
	wait := b.timeToGain(float64(b.reserved()+queued+n) - b.tokens)
	for _, r := range b.reservations {
		wait = max(wait, float64(r.at-b.at)+b.timeToGain(float64(n)))
	}
	return wait
}

func (b *bucket) compare(w *world, on core.Object, got core.Properties) {
	if got.Rate != b.rate || got.Limit != b.burst || got.Reserved != b.reserved() ||
		math.Abs(got.Tokens+float64(got.Reserved)-b.tokens) > tokenTolerance {
		w.failf("limiter: %s has %v free and %d reserved tokens of %d, at rate %v; want %+v",
			on.Name, got.Tokens, got.Reserved, got.Limit, got.Rate.PerSecond(), *b)
	}
}

// demand returns the tokens for which calls wait.
func (o *objectState) demand() (n int64) {
	for _, x := range o.queues[core.SideNone] {
		for _, a := range x.wait.Arms {
			if a.On == o.on {
				n += a.N
			}
		}
	}
	return n
}

// limiterDueAt returns when the first reservation or waiter gets its tokens, or Never.
func (o *objectState) limiterDueAt() core.Clock {
	b, at := o.bucket, core.Never
	if len(b.reservations) > 0 {
		at = b.reservations[0].at
	}
	if x := o.firstExcept(core.SideNone, nil); x != nil && !b.reservedBefore(x) && b.rate != 0 {
		for _, a := range x.wait.Arms {
			if a.On == o.on {
				at = min(at, b.at+core.Clock(b.timeToGain(float64(a.N)-b.tokens)))
			}
		}
	}
	return at
}

// checkTokensTaken handles a wait that got its tokens.
func (m *logModel) checkTokensTaken(w *world, b *bucket, x *waiter, e *machine.Event) {
	switch a := x.wait.Arms[e.Arm]; {
	case b == nil || !b.has(float64(a.N)-tokenTolerance):
		w.failf("limiter: call %v gets %d tokens that %s does not have: %+v", x.id, a.N, a.On.Name, b)
	case b.reservedBefore(x):
		w.failf("limiter: call %v overtakes a reservation of %s", x.id, a.On.Name)
	case e.Value != int64(m.clock):
		w.failf("limiter: call %v gets its tokens at %d, but is told %d", x.id, m.clock, e.Value)
	default:
		b.add(-float64(a.N))
		b.used = true
		w.coverage.hitIf(x.cameStep < m.step, reachedRefilled)
	}
}

// checkFailFast checks that a new wait, which is the last in its queue, times out at once if and only if its
// expected wait exceeds its time limit.
func (m *logModel) checkFailFast(w *world, x *waiter, timedOut bool) {
	a := x.wait.Arms[0]
	on := m.state(a.On)
	queued := on.demand() - a.N
	if slices.ContainsFunc(on.queues[a.Side], func(other *waiter) bool { return other.wait.Priority < x.wait.Priority }) {
		queued = 0
	}
	excess := on.bucket.expectedWait(a.N, queued) - float64(x.wait.TimeLimit)
	if math.Abs(excess) > clockTolerance && timedOut != (excess > 0) {
		w.failf("limiter: the expected wait of call %v exceeds its limit by %.0f ns; it times out at once: %v", x.id, excess, timedOut)
	}
	w.coverage.hitIf(timedOut, reachedFailedFast)
}

// checkTokensRefused checks the refusal of a wait whose only arm is on a limiter.
func (m *logModel) checkTokensRefused(w *world, x *waiter, e *machine.Event) {
	a := x.wait.Arms[0]
	switch b := m.state(a.On).bucket; {
	case e.Code == core.TimedOut && x.cameStep == m.step:
		m.checkFailFast(w, x, true)
	case e.Code == core.TimedOut, e.Code == core.Busy && !m.couldProceed(x):
	case b.explains(e, a.N, a.Limit):
		w.coverage.hitIf(x.cameStep < m.step, reachedBurstLowered)
	default:
		w.failf("limiter: call %v is refused as %s without a reason: %s: %+v", x.id, codeText(e.Code), waitText(x.wait), b)
	}
}

// explains reports whether a call for n tokens may be refused as it was. The bucket may be nil.
func (b *bucket) explains(e *machine.Event, n, namedBurst int64) bool {
	if e.Code == core.NotFound {
		return namedBurst == core.AnyCapacity && (b == nil || !b.used)
	}
	return e.Code == core.Invalid && b != nil && !b.allows(n) && e.Value == b.burst
}

// readLimiterOp reads an op. A Set takes effect here, because its answer follows those of the waits that it refuses.
func (m *logModel) readLimiterOp(w *world, on *objectState, op *machine.LimiterOp) {
	on.openBucket(op.Rate, op.Burst, m.clock)
	if op.Verb != machine.LimiterSet {
		return
	}
	b := on.bucket
	if op.NewRate != nil && *op.NewRate != b.rate {
		w.coverage.hitIf(len(b.reservations) > 0, reachedRateChanged)
		b.settleAll()
		b.rate = *op.NewRate
	}
	if op.NewBurst != nil {
		b.burst = *op.NewBurst
	}
	b.add(0)
	b.changed, b.used = true, true
	m.expect(machine.ChangeResized, on.on, "", "")
}

// checkLimiterOp handles the answer to an op.
func (m *logModel) checkLimiterOp(w *world, on *objectState, op *machine.LimiterOp, e *machine.Event) {
	switch b := on.bucket; {
	case e.Code == core.TimedOut && b.rate == 0 && float64(b.reserved()+on.demand()+op.Tokens) > b.tokens-tokenTolerance:
	case e.Code != core.Done:
		if !b.explains(e, op.Tokens, op.Burst) {
			w.failf("limiter: %s is refused as %s without a reason: %+v", limiterOpText(op), codeText(e.Code), b)
		}
	case op.Verb == machine.LimiterReserve:
		m.checkReserved(w, on, op.Tokens, e)
	case op.Verb == machine.LimiterCancel:
		b.checkCancelled(w, op.Reservation, e)
	case op.Verb == machine.LimiterAdjust:
		b.add(-float64(op.Tokens))
		b.used = true
		w.coverage.hitIf(b.tokens < 0, reachedDebt)
	default:
		for _, x := range on.queues[core.SideNone] {
			if slices.ContainsFunc(x.wait.Arms, func(a core.Arm) bool { return a.On == on.on && !b.allows(a.N) }) {
				w.failf("limiter: call %v still waits for more than the new burst of %s", x.id, on.on.Name)
			}
		}
	}
}

func (m *logModel) checkReserved(w *world, on *objectState, n int64, e *machine.Event) {
	b := on.bucket
	want := b.expectedWait(n, on.demand())
	if !b.allows(n) || math.Abs(want-float64(e.Value)) > clockTolerance || (e.Value == 0) != (e.Data == "") {
		w.failf("limiter: %d tokens of %s are reserved in %d ns as %q, want %.0f ns: %+v", n, on.on.Name, e.Value, e.Data, want, *b)
	}
	if b.used = true; e.Value == 0 {
		b.add(-float64(n))
		return
	}
	b.reservations = append(b.reservations, reservation{e.Data, n, m.clock + core.Clock(e.Value), m.step})
	w.coverage.hitIf(on.demand() > 0, reachedReservedBehind)
}

func (b *bucket) checkCancelled(w *world, name string, e *machine.Event) {
	var freed int64
	if i := slices.IndexFunc(b.reservations, func(r reservation) bool { return r.name == name }); i >= 0 {
		freed = b.reservations[i].tokens
		b.reservations = slices.Delete(b.reservations, i, i+1)
		w.coverage.hit(reachedReservationCancelled)
	}
	if e.Value != freed {
		w.failf("limiter: cancelling reservation %x frees %d tokens, want %d", name, e.Value, freed)
	}
}
