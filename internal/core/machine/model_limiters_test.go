package machine_test

import (
	"math"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// This is the model of limiters (rule E10). It has no timers: each entry refills all buckets. It also
// has no floating-point numbers. Histories use only rates that divide a million, so that counting
// billionths of tokens is exact.

const (
	oneToken = int64(1e9)
	never    = int64(1) << 61
	year     = 366 * 24 * 60 * minute
)

type modelLimiter struct {
	rate         core.Rate
	burst        int64
	wasSet       bool
	level        int64 // in billionths of a token
	clock        int64 // up to which the bucket was refilled
	fullSince    int64 // and unused
	reservations []modelReservation
	owner        quota.Client
}

type modelReservation struct {
	ticket int
	n, at  int64
	owner  quota.Client
}

func isLimiter(a core.Arm) bool { return a.On.Kind == core.Limiter }

func (l *modelLimiter) infinite() bool { return l.rate.PerSecond() == math.MaxFloat64 }

func (l *modelLimiter) missing() int64 { return l.burst*oneToken - l.level }

// timeFor returns how long it takes to gather so many billionths of a token.
func (l *modelLimiter) timeFor(amount int64) int64 {
	switch {
	case amount <= 0 || l.infinite():
		return 0
	case l.rate == 0:
		return never
	}
	return amount / int64(l.rate.PerSecond())
}

func (l *modelLimiter) refill(until int64) {
	switch full := l.clock + l.timeFor(l.missing()); {
	case l.missing() == 0:
	case full <= until:
		l.level, l.fullSince = l.burst*oneToken, full
	default:
		l.level += (until - l.clock) * int64(l.rate.PerSecond())
	}
	l.clock = until
}

func (l *modelLimiter) take(n int64) {
	l.level, l.fullSince = l.level-n*oneToken, l.clock
	if l.infinite() || l.missing() < 0 {
		l.level = l.burst * oneToken
	}
}

func (l *modelLimiter) reserved() (n int64) {
	for _, r := range l.reservations {
		n += r.n
	}
	return n
}

// delayOf returns how long n tokens take behind all reservations and behind waiters for so many tokens.
func (l *modelLimiter) delayOf(n, ahead int64) int64 {
	delay := l.timeFor((ahead+l.reserved()+n)*oneToken - l.level)
	for _, r := range l.reservations {
		delay = max(delay, r.at-l.clock+l.timeFor(n*oneToken))
	}
	return delay
}

func (m *model) refillLimiters() {
	for _, l := range m.limiters {
		for ; len(l.reservations) > 0 && l.reservations[0].at <= m.clock; l.reservations = l.reservations[1:] {
			l.refill(l.reservations[0].at)
			l.take(l.reservations[0].n)
			m.reached["a reservation fell due"]++
		}
		l.refill(m.clock)
	}
}

func (m *model) removeIdleLimiters() {
	for on, l := range m.limiters {
		if !l.wasSet && l.missing() == 0 && m.clock-l.fullSince >= minute && l.reserved()+m.wanted(on) == 0 {
			delete(m.limiters, on)
			m.reached["a limiter vanished"]++
		}
	}
}

// wanted returns the tokens of all arms that wait for a limiter.
func (m *model) wanted(on core.Object) (n int64) {
	for _, c := range m.queue(on) {
		for _, a := range c.arms {
			if a.On == on {
				n += a.N
			}
		}
	}
	return n
}

// findLimiter returns the limiter that a request names. If it is new, the caller stores it.
func (m *model) findLimiter(a core.Arm) (*modelLimiter, modelResult) {
	switch l := m.limiters[a.On]; {
	case a.On.Name == "":
		return nil, invalid(256)
	case a.Limit < -1 || a.Rate.PerSecond() < 0 || a.Shared:
		return nil, invalid(0)
	case l == nil && a.Limit == -1:
		return nil, modelResult{code: core.NotFound}
	case l == nil:
		if limit := m.lacksOne(quota.Limiters); limit != 0 {
			return nil, overLimit(limit)
		}
		return &modelLimiter{rate: a.Rate, burst: a.Limit, level: a.Limit * oneToken, clock: m.clock, fullSince: m.clock, owner: m.caller}, modelResult{}
	case a.Limit == -1 || l.wasSet || a.Limit == l.burst && a.Rate == l.rate:
		return l, modelResult{}
	default:
		m.reached["other settings of a limiter"]++
		return l, modelResult{code: core.Mismatch, value: l.burst}
	}
}

func (m *model) admitTokens(a core.Arm) modelResult {
	l, refusal := m.findLimiter(a)
	switch {
	case a.N < 1:
		return invalid(1 << 40)
	case refusal.code != 0:
		return refusal
	case a.N > l.burst && !l.infinite():
		m.reached["more than the burst"]++
		return invalid(l.burst)
	}
	m.limiters[a.On] = l
	return modelResult{}
}

func (m *model) tokensReady(c *modelCall, a core.Arm) bool {
	l := m.limiters[a.On]
	switch q := m.queue(a.On); {
	case l.level < a.N*oneToken && !l.infinite(), len(q) > 0 && before(q[0], c) < 0:
		return false
	case slices.ContainsFunc(l.reservations, func(r modelReservation) bool { return r.ticket < c.ticket }):
		m.reached["waits behind a reservation"]++
		return false
	}
	return true
}

// takeTokens commits an arm on a limiter. It returns false for all other arms.
func (m *model) takeTokens(c *modelCall, arm int) bool {
	a := c.arms[arm]
	if !isLimiter(a) {
		return false
	}
	m.reachedWait("took tokens", c.state == parked, len(c.arms) > 1)
	m.reachedUnary(c.s, "unary took tokens")
	m.limiters[a.On].take(a.N)
	c.state = closed
	m.storeResult(c.s, c.seq, modelResult{code: core.Done, value: m.clock, arm: arm})
	return true
}

// expectedWait counts all waiters, or none if the call overtakes one.
func (m *model) expectedWait(c *modelCall) int64 {
	a := c.arms[0]
	if slices.ContainsFunc(m.queue(a.On), func(o *modelCall) bool { return o.prio < c.prio }) {
		return m.limiters[a.On].delayOf(a.N, 0)
	}
	return m.limiters[a.On].delayOf(a.N, m.wanted(a.On))
}

func (m *model) applyLimiterOp(s *modelSession, op *machine.Op) modelResult {
	o := op.LimiterOp
	a := core.Arm{On: op.On, N: o.Tokens, Limit: o.Burst, Rate: o.Rate}
	switch o.Verb {
	case machine.LimiterReserve:
		return m.reserve(a)
	case machine.LimiterCancel:
		return m.cancelReservation(op.On, o.Reservation)
	case machine.LimiterSet:
		return m.setLimiter(s, op, a)
	case machine.LimiterAdjust:
		l, refusal := m.findLimiter(a)
		if refusal.code != 0 {
			return refusal
		}
		m.limiters[a.On] = l
		if l.take(a.N); l.level < 0 {
			m.reached["adjusted into debt"]++
		}
		return done(0)
	}
	return invalid(0)
}

func (m *model) reserve(a core.Arm) modelResult {
	m.ticket++
	if refusal := m.admitTokens(a); refusal.code != 0 {
		return refusal
	}
	l := m.limiters[a.On]
	delay := l.delayOf(a.N, m.wanted(a.On))
	switch {
	case delay == 0:
		m.reached["reserved without a delay"]++
		l.take(a.N)
		return done(0)
	case delay > year:
		m.reached["a reservation would never fall due"]++
		return modelResult{code: core.TimedOut}
	case m.wanted(a.On) > 0:
		m.reached["reserved behind waiters"]++
	}
	if limit := m.lacksOne(quota.Reservations); limit != 0 {
		return overLimit(limit)
	}
	l.reservations = append(l.reservations, modelReservation{m.ticket, a.N, m.clock + delay, m.caller})
	return modelResult{code: core.Done, value: delay, data: reservationName(m.ticket)}
}

func (m *model) cancelReservation(on core.Object, name string) modelResult {
	if len(name) != 8 {
		return invalid(0)
	}
	if l := m.limiters[on]; l != nil {
		for i, r := range l.reservations {
			if reservationName(r.ticket) == name {
				m.reached["a reservation cancelled"]++
				l.reservations = slices.Delete(l.reservations, i, i+1)
				return done(r.n)
			}
		}
	}
	return done(0)
}

func (m *model) setLimiter(s *modelSession, op *machine.Op, a core.Arm) modelResult {
	rate, burst := op.LimiterOp.NewRate, op.LimiterOp.NewBurst
	if rate == nil && burst == nil || rate != nil && rate.PerSecond() < 0 || burst != nil && *burst < 0 {
		return invalid(0)
	}
	l, refusal := m.findLimiter(a)
	if l == nil {
		return refusal
	}
	m.limiters[a.On], l.wasSet = l, true
	if rate != nil && *rate != l.rate {
		m.reached["a new rate settled reservations"] += len(l.reservations)
		l.take(l.reserved())
		l.rate, l.reservations = *rate, nil
	}
	if burst != nil {
		l.burst = *burst
	}
	l.take(0)
	for _, c := range m.queue(a.On) {
		if !l.infinite() && slices.ContainsFunc(c.arms, func(b core.Arm) bool { return b.On == a.On && b.N > l.burst }) {
			m.reached["refused by a lower burst"]++
			m.cancelWait(c, "a resize")
			m.answer(c.s, c.seq, core.Invalid, l.burst)
		}
	}
	m.addChange(&modelCall{s: s, seq: op.Seq}, core.Arm{On: a.On}, machine.Change{Type: machine.ChangeResized, N: l.burst})
	return done(l.burst)
}

func (m *model) describeLimiter(d *machine.Description) {
	if l := m.limiters[d.On]; l != nil {
		d.Stored, d.Rate, d.Limit, d.Resized, d.Reserved = true, l.rate, l.burst, l.wasSet, l.reserved()
		d.Tokens = float64(l.level-(l.reserved()+m.wanted(d.On))*oneToken) / float64(oneToken)
	}
}
