package session

import (
	"cmp"
	"math"

	"coordd.dev/internal/core"
)

// A timer fires at a given cluster time. If id.Seq is 0, the timer belongs to a session, and fires
// when the lease expires or when the ended session's records are due to be removed. If id.Seq is
// nonzero, the timer belongs to a call, and fires when the call times out or its lock-delay ends.
type timer struct {
	at core.Clock
	id core.ID
}

func (a timer) Compare(b timer) int {
	if c := cmp.Compare(a.at, b.at); c != 0 {
		return c
	}
	return a.id.Compare(b.id)
}

// SetTimer sets the timer for a waiting call or a hold.
func (t *Table) SetTimer(at core.Clock, id core.ID) {
	t.timers.Put(timer{at, id}, struct{}{})
}

// StopTimer removes the timer that SetTimer set.
func (t *Table) StopTimer(at core.Clock, id core.ID) { t.timers.Delete(timer{at, id}) }

// setLeaseTimer sets or moves a session's timer.
func (t *Table) setLeaseTimer(s core.SessionID, at core.Clock) {
	t.stopLeaseTimer(s)
	t.modify(s).timerAt = at
	t.SetTimer(at, core.ID{Session: s})
}

func (t *Table) stopLeaseTimer(s core.SessionID) {
	if st, _ := t.State(s); st.timerAt != 0 {
		t.StopTimer(st.timerAt, core.ID{Session: s})
	}
}

// NextDue returns the time at which the next timer fires. A lease timer may fire before the lease
// actually expires.
func (t *Table) NextDue() (core.Clock, bool) {
	a, _, ok := t.timers.First(timer{at: -1 << 63})
	return a.at, ok && a.at != core.Never
}

// Due returns the first session or call whose timer has expired as of the given time. It keeps
// returning the same ID until the caller has handled that timer.
//
// Lease timers can differ between nodes: Renew sometimes leaves a timer set too early, whereas
// restoring a snapshot sets every timer exactly. All nodes must still expire sessions in the same
// order. When Due finds an early timer, it therefore reschedules the timer for the lease's actual
// expiry time, even if that time has also passed.
func (t *Table) Due(clock core.Clock) (core.ID, bool) {
	for {
		next, _, ok := t.timers.First(timer{at: math.MinInt64})
		if !ok || next.at > clock {
			return core.ID{}, false
		}
		if next.id.Seq != 0 {
			return next.id, true
		}
		at := t.dueAt(next.id.Session)
		if next.at >= at {
			return next.id, true
		}
		t.setLeaseTimer(next.id.Session, at)
	}
}

// dueAt returns the time at which a live session expires or an ended session is removed.
func (t *Table) dueAt(s core.SessionID) core.Clock {
	st, ok := t.State(s)
	if !ok {
		panic("session: a timer of an unknown session")
	}
	switch {
	case st.Ended:
		return st.ForgetAt
	case st.lease.TTL == 0:
		return core.Never
	}
	return st.RenewedAt + core.Clock(st.lease.TTL)
}
