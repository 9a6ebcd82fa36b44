package machine

import (
	"encoding/binary"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/session"
	"coordd.dev/internal/core/waitqueue"
)

// A LimiterOp is an op on a limiter that never waits.
type LimiterOp struct {
	Verb        LimiterVerb
	Rate        core.Rate // Rate and Burst are the settings that the caller expects
	Burst       int64     // AnyCapacity accepts the stored settings
	Tokens      int64     // for LimiterReserve and LimiterAdjust
	Reservation string    // for LimiterCancel: the Data that LimiterReserve returned

	// For LimiterSet; nil leaves the setting unchanged.
	NewRate  *core.Rate
	NewBurst *int64
}

// A LimiterVerb specifies what a LimiterOp does. The values appear in the log and in messages, and
// must never be reordered.
type LimiterVerb uint8

const (
	LimiterReserve LimiterVerb = iota + 1 // the result's Value is the delay in nanoseconds
	LimiterCancel                         // the result's Value is the number of freed tokens
	LimiterAdjust                         // take or return tokens immediately
	LimiterSet                            // the result's Value is the burst
)

// ReservationSize is the length of a reservation's identifier, which is its encoded ticket.
const ReservationSize = 8

// applyLimiterOp executes an op on a limiter (rule E10).
func (m *Machine) applyLimiterOp(id core.ID, on core.Object, op *LimiterOp) {
	if m.tooManyCalls(id, m.maxCallsForResult()) {
		return
	}
	a := core.Arm{On: on, N: op.Tokens, Limit: op.Burst, Rate: op.Rate}
	r := session.StoredResult{Code: core.Invalid}
	switch op.Verb {
	case LimiterReserve:
		ticket := m.queues.NextTicket()
		if r.Code, r.Value = m.limiters.Reserve(a, ticket, m.queues.Demand(on)); r.Value > 0 {
			r.Data = string(binary.BigEndian.AppendUint64(nil, ticket))
		}
	case LimiterCancel:
		if len(op.Reservation) == ReservationSize {
			r.Code, r.Value = core.Done, m.limiters.Cancel(on, binary.BigEndian.Uint64([]byte(op.Reservation)))
		}
	case LimiterAdjust:
		r.Code, r.Value = m.limiters.Adjust(a)
	case LimiterSet:
		if r.Code, r.Value = m.limiters.Set(a, op.NewRate, op.NewBurst); r.Code == core.Done {
			m.limiterChanged(id, on)
		}
	}
	m.markChanged(on)
	if r.Code != core.Done {
		m.answer(id, r.Code, r.Value)
		return
	}
	m.markRunnable(on, core.SideNone)
	m.answerAndStore(id, r)
}

// limiterChanged rejects the waiters that request more tokens than the new settings allow.
func (m *Machine) limiterChanged(id core.ID, on core.Object) {
	t, _ := m.limiters.Traits(on)
	if t.Rate != core.InfiniteRate {
		m.refuseTooLarge(on, t.Limit)
	}
	m.addChange(ChangeResized, id, core.Arm{On: on, N: t.Limit})
}

// expectedWait returns how many nanoseconds a new waiter would wait for a limiter's tokens. If its
// priority lets it overtake other waiters, the estimate ignores all waiters, and so may be too low.
func (m *Machine) expectedWait(w *waitqueue.Waiter) int64 {
	a := w.Arms[0]
	if _, overtakes := m.queues.NextBehind(a.On, a.Side, w.Place(0)); overtakes {
		return m.limiters.ExpectedWait(a, 0)
	}
	return m.limiters.ExpectedWait(a, m.queues.Demand(a.On))
}

// limiterDueAt returns the time at which a limiter's first waiter or reservation will get its tokens. If the
// limiter is idle, it returns the time at which the limiter will be removed.
func (m *Machine) limiterDueAt(on core.Object) core.Clock {
	head, hasWaiters := m.queues.Head(on, core.SideNone)
	at := m.limiters.DueAt(on, hasWaiters)
	w, _ := m.queues.Get(head)
	if !hasWaiters || m.limiters.ReservedAhead(on, w.Ticket) {
		return at
	}
	least := core.Arm{On: on, N: core.MaxTokens}
	for i := range w.Arms {
		if a := &w.Arms[i]; a.On == on {
			least.N = min(least.N, a.N)
		}
	}
	return min(at, m.limiters.ReadyAt(least))
}

// fireLimiter handles a limiter's timer. If a reservation is due, fireLimiter consumes its tokens. Otherwise it
// marks the limiter for serveRunnable. That method either serves the waiters or removes the limiter, and then
// updates the timer.
func (m *Machine) fireLimiter(on core.Object) {
	if m.limiters.Settle(on) {
		m.updateTimer(on)
		return
	}
	m.timers.set(on, core.Never)
	m.markRunnable(on, core.SideNone)
	m.markChanged(on)
}
