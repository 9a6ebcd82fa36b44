package model

import (
	"cmp"
	"fmt"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This is the model of the options of waits, and of minimum holds (rule E1).

func done(value int64) result { return result{code: core.Done, value: value} }

func invalid(limit int64) result { return result{code: core.Invalid, value: limit} }

// answerOp answers an op, and stores the result unless it is a refusal.
func (m *Model) answerOp(s *Session, op *machine.Op, r result) {
	if r.code == core.Done {
		m.storeResult(s, op.Seq, r)
	} else {
		m.answerResult(s, op.Seq, r)
	}
}

// admitOptions checks the group, the minimum hold and FailFast of a wait.
func (m *Model) admitOptions(w *machine.Wait) result {
	const day = 24 * 60 * minute
	a := w.Arms[0]
	switch {
	case slices.ContainsFunc(w.Arms, isPrefetch) && (len(w.Arms) > 1 || !isChan(a.On.Kind) || !a.Ack || a.Fresh || !w.Try || w.LockDelay != 0 || a.Prefetch > 1024):
		m.reached["an invalid prefetch"]++
		return invalid(1024)
	case len(w.Group) > 256:
		return invalid(256)
	case w.MinHold < 0 || w.MinHold > day:
		return invalid(day)
	}
	for i, a := range w.Arms {
		if w.Group != "" && (i > 0 || !isSemaphore(a)) || w.FailFast && (i > 0 || !isLimiter(a)) || w.MinHold > 0 && a.On.Kind != core.Lock {
			m.reached["an option that does not fit the arms"]++
			return invalid(0)
		}
		if a.Fresh && (len(w.Arms) > 1 || !a.Ack || !isChan(a.On.Kind)) {
			m.reached["Fresh on an unsuitable arm"]++
			return invalid(0)
		}
	}
	return result{}
}

// letGo takes a hold from its client. It stays for its minimum time and, if it was lost, for its
// lock-delay.
func (m *Model) letGo(c *Call, how machine.Ending) {
	until := c.since + c.minHold
	if until > m.Clock {
		m.reached[fmt.Sprintf("before the minimum time, ending %d", how)]++
		m.reachedUnary(c.Session, "unary before the minimum time")
		m.reachedIf(how != machine.EndReleased, "a session ended before the minimum time")
		m.reachedIf(c.unused, "unused before the minimum time")
	}
	if how == machine.EndExpired || how == machine.EndReplaced || c.Session.revoked || c.recalledUntil != 0 {
		until = max(until, m.Clock+c.LockDelay)
	}
	switch {
	case c.DelayedUntil != 0 && how != machine.EndRevoked:
	case until <= m.Clock || how == machine.EndRevoked || c.unused:
		m.release(c, how)
	default:
		c.DelayedUntil = until
		for _, a := range c.Arms {
			m.addChange(c, a, machine.Change{Type: machine.ChangeDelayed, N: a.N, Held: m.Clock - c.since, Ending: how})
		}
		m.reachedIf(until > c.since+c.minHold, "a lock-delay began")
		m.reachedUnary(c.Session, "unary lock-delay")
		m.endRequestOf(c.Session, c.Seq, result{code: core.Over})
	}
}

// timeLeft returns what the retry of a request learns about the expiry of a once.
func (m *Model) timeLeft(r *request, arms []core.Arm) int64 {
	for i, a := range arms {
		if i == r.arm && a.On.Kind == core.Once && r.code == core.Done {
			return m.until(cmp.Or(m.resultOf(a.On), &onceResult{expires: m.Clock + 1}).expires)
		}
	}
	return 0
}
