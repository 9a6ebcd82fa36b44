package model

import (
	"encoding/binary"
	"math"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/core/quota"
)

// This is the model of limiters (rule E10). It has no timers: each entry refills all buckets. Its rounding
// errors therefore differ from the machine's, and tests must not let them decide. So no token may be due
// exactly between two nanoseconds, and no bucket may have half a billionth of a token. This holds for whole
// milliseconds at rates that divide a million, and at any time for rates that are odd multiples of a third.

const oneToken = 1e9

// A Limiter is a token bucket.
type Limiter struct {
	Rate         core.Rate
	Burst        int64
	wasSet       bool
	level        float64 // in billionths of a token
	clock        int64   // up to which the bucket was refilled
	fullSince    int64   // and unused
	Reservations []Reservation
	owner        quota.Client
}

// A Reservation is a promise of tokens at a fixed time.
type Reservation struct {
	Ticket int
	n, at  int64
	owner  quota.Client
}

func isLimiter(a core.Arm) bool { return a.On.Kind == core.Limiter }

func (l *Limiter) infinite() bool { return l.Rate.PerSecond() == math.MaxFloat64 }

// lacking returns how many billionths the bucket lacks for n tokens.
func (l *Limiter) lacking(n int64) float64 { return float64(n)*oneToken - l.level }

func (l *Limiter) missing() float64 { return l.lacking(l.Burst) }

// timeFor returns how long it takes to gather so many billionths of a token.
func (l *Limiter) timeFor(amount float64) int64 {
	switch {
	case amount <= 0 || l.infinite():
		return 0
	case l.Rate == 0:
		return never
	}
	return int64(math.Round(amount / l.Rate.PerSecond()))
}

func (l *Limiter) refill(until int64) {
	switch gain := float64(until-l.clock) * l.Rate.PerSecond(); {
	case l.missing() == 0:
	case gain >= l.missing():
		l.level, l.fullSince = float64(l.Burst)*oneToken, l.clock+l.timeFor(l.missing())
	default:
		l.level += gain
	}
	l.clock = until
}

func (l *Limiter) take(n int64) {
	l.level, l.fullSince = l.level-float64(n)*oneToken, l.clock
	if l.infinite() || l.missing() < 0 {
		l.level = float64(l.Burst) * oneToken
	}
}

func (l *Limiter) reserved() (n int64) {
	for _, r := range l.Reservations {
		n += r.n
	}
	return n
}

// delayOf returns how long n tokens take behind all reservations and behind waiters for so many tokens.
func (l *Limiter) delayOf(n, ahead int64) int64 {
	delay := l.timeFor(l.lacking(ahead + l.reserved() + n))
	for _, r := range l.Reservations {
		delay = max(delay, r.at-l.clock+l.timeFor(float64(n)*oneToken))
	}
	return delay
}

func (m *Model) refillLimiters() {
	for _, l := range m.Limiters {
		for ; len(l.Reservations) > 0 && l.Reservations[0].at <= m.Clock; l.Reservations = l.Reservations[1:] {
			l.refill(l.Reservations[0].at)
			l.take(l.Reservations[0].n)
			m.reached["a reservation fell due"]++
		}
		l.refill(m.Clock)
	}
}

func (m *Model) removeIdleLimiters() {
	for on, l := range m.Limiters {
		if !l.wasSet && l.missing() == 0 && m.Clock-l.fullSince >= minute && l.reserved()+m.wanted(on) == 0 {
			delete(m.Limiters, on)
			m.reached["a limiter vanished"]++
		}
	}
}

// wanted returns the tokens of all arms that wait for a limiter.
func (m *Model) wanted(on core.Object) (n int64) {
	for _, c := range m.Queue(on) {
		for _, a := range c.Arms {
			if a.On == on {
				n += a.N
			}
		}
	}
	return n
}

// findLimiter returns the limiter that a request names. If it is new, the caller stores it.
func (m *Model) findLimiter(a core.Arm) (*Limiter, result) {
	switch l := m.Limiters[a.On]; {
	case a.On.Name == "":
		return nil, invalid(256)
	case a.Limit < -1 || a.Rate.PerSecond() < 0 || a.Shared:
		return nil, invalid(0)
	case l == nil && a.Limit == -1:
		return nil, result{code: core.NotFound}
	case l == nil:
		if limit := m.lacksOne(quota.Limiters); limit != 0 {
			return nil, overLimit(limit)
		}
		return &Limiter{Rate: a.Rate, Burst: a.Limit, level: float64(a.Limit) * oneToken, clock: m.Clock, fullSince: m.Clock, owner: m.caller}, result{}
	case a.Limit == -1 || l.wasSet || a.Limit == l.Burst && a.Rate == l.Rate:
		return l, result{}
	default:
		m.reached["other settings of a limiter"]++
		return l, result{code: core.Mismatch, value: l.Burst}
	}
}

func (m *Model) admitTokens(a core.Arm) result {
	l, refusal := m.findLimiter(a)
	switch {
	case a.N < 1:
		return invalid(1 << 40)
	case refusal.code != 0:
		return refusal
	case a.N > l.Burst && !l.infinite():
		m.reached["more than the burst"]++
		return invalid(l.Burst)
	}
	m.Limiters[a.On] = l
	return result{}
}

func (m *Model) tokensReady(c *Call, a core.Arm) bool {
	l := m.Limiters[a.On]
	switch q := m.Queue(a.On); {
	case l.timeFor(l.lacking(a.N)) > 0, len(q) > 0 && before(q[0], c) < 0:
		return false
	case l.reservedBefore(c):
		m.reached["waits behind a reservation"]++
		return false
	}
	return true
}

func (l *Limiter) reservedBefore(c *Call) bool {
	return len(l.Reservations) > 0 && l.Reservations[0].Ticket < c.ticket
}

// tokensDue returns when the first reservation or waiter of a limiter gets its tokens, or never.
func (m *Model) tokensDue(on core.Object) int64 {
	l, due := m.Limiters[on], never
	if len(l.Reservations) > 0 {
		due = l.Reservations[0].at
	}
	if q := m.Queue(on); len(q) > 0 && !l.reservedBefore(q[0]) {
		for _, a := range q[0].Arms {
			if a.On == on {
				due = min(due, m.Clock+l.timeFor(l.lacking(a.N)))
			}
		}
	}
	return due
}

// takeTokens commits an arm on a limiter. It returns false for all other arms.
func (m *Model) takeTokens(c *Call, arm int) bool {
	a := c.Arms[arm]
	if !isLimiter(a) {
		return false
	}
	m.reachedWait("took tokens", c.State == Parked, len(c.Arms) > 1)
	m.reachedUnary(c.Session, "unary took tokens")
	m.Limiters[a.On].take(a.N)
	c.State = Closed
	m.storeResult(c.Session, c.Seq, result{code: core.Done, value: m.Clock, arm: arm})
	return true
}

// expectedWait counts all waiters, or none if the call overtakes one.
func (m *Model) expectedWait(c *Call) int64 {
	a := c.Arms[0]
	if slices.ContainsFunc(m.Queue(a.On), func(o *Call) bool { return o.prio < c.prio }) {
		return m.Limiters[a.On].delayOf(a.N, 0)
	}
	return m.Limiters[a.On].delayOf(a.N, m.wanted(a.On))
}

func (m *Model) applyLimiterOp(s *Session, op *machine.Op) result {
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
		m.Limiters[a.On] = l
		if l.take(a.N); l.level < 0 {
			m.reached["adjusted into debt"]++
		}
		return done(0)
	}
	return invalid(0)
}

func (m *Model) reserve(a core.Arm) result {
	m.Ticket++
	if refusal := m.admitTokens(a); refusal.code != 0 {
		return refusal
	}
	l := m.Limiters[a.On]
	delay := l.delayOf(a.N, m.wanted(a.On))
	switch {
	case delay == 0:
		m.reached["reserved without a delay"]++
		l.take(a.N)
		return done(0)
	case delay > year:
		m.reached["a reservation would never fall due"]++
		return result{code: core.TimedOut}
	case m.wanted(a.On) > 0:
		m.reached["reserved behind waiters"]++
	}
	if limit := m.lacksOne(quota.Reservations); limit != 0 {
		return overLimit(limit)
	}
	l.Reservations = append(l.Reservations, Reservation{m.Ticket, a.N, m.Clock + delay, m.caller})
	return result{code: core.Done, value: delay, data: ReservationName(m.Ticket)}
}

func (m *Model) cancelReservation(on core.Object, name string) result {
	if len(name) != 8 {
		return invalid(0)
	}
	if l := m.Limiters[on]; l != nil {
		for i, r := range l.Reservations {
			if ReservationName(r.Ticket) == name {
				m.reached["a reservation cancelled"]++
				l.Reservations = slices.Delete(l.Reservations, i, i+1)
				return done(r.n)
			}
		}
	}
	return done(0)
}

func (m *Model) setLimiter(s *Session, op *machine.Op, a core.Arm) result {
	rate, burst := op.LimiterOp.NewRate, op.LimiterOp.NewBurst
	if rate == nil && burst == nil || rate != nil && rate.PerSecond() < 0 || burst != nil && *burst < 0 {
		return invalid(0)
	}
	l, refusal := m.findLimiter(a)
	if l == nil {
		return refusal
	}
	m.Limiters[a.On], l.wasSet = l, true
	if rate != nil && *rate != l.Rate {
		m.reached["a new rate settled reservations"] += len(l.Reservations)
		l.take(l.reserved())
		l.Rate, l.Reservations = *rate, nil
	}
	if burst != nil {
		l.Burst = *burst
	}
	l.take(0)
	for _, c := range m.Queue(a.On) {
		if !l.infinite() && slices.ContainsFunc(c.Arms, func(b core.Arm) bool { return b.On == a.On && b.N > l.Burst }) {
			m.reached["refused by a lower burst"]++
			m.cancelWait(c, "a resize")
			m.answer(c.Session, c.Seq, core.Invalid, l.Burst)
		}
	}
	m.addChange(&Call{Session: s, Seq: op.Seq}, core.Arm{On: a.On}, machine.Change{Type: machine.ChangeResized, N: l.Burst})
	return done(l.Burst)
}

// describeLimiter counts the tokens that are left for others once reservations and so many wanted ones are served.
func (m *Model) describeLimiter(d *machine.Description, wanted int64) {
	if l := m.Limiters[d.On]; l != nil {
		d.Stored, d.Rate, d.Limit, d.Resized, d.Reserved = true, l.Rate, l.Burst, l.wasSet, l.reserved()
		d.Tokens = roundTokens(-l.lacking(l.reserved()+wanted) / oneToken)
	}
}

// ReservationName returns the name that the machine gives to the reservation with a ticket.
func ReservationName(ticket int) string {
	return string(binary.BigEndian.AppendUint64(nil, uint64(ticket)))
}
