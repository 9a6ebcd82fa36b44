package session

import (
	"cmp"
	"math"

	"coordd.dev/internal/core"
)

// A timer fires at a time of the cluster clock. The id is a session with seq 0 for the end of its
// lease or, if the session has ended, for the time to forget it; otherwise the id is a call, whose
// wait times out or whose lock-delay is over.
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

// SetTimer sets the timer of a call that waits or holds.
func (t *Table) SetTimer(at core.Clock, id core.ID) {
	t.timers.Put(timer{at, id}, struct{}{})
}

// StopTimer removes the timer that SetTimer set.
func (t *Table) StopTimer(at core.Clock, id core.ID) { t.timers.Delete(timer{at, id}) }

// setLeaseTimer sets or moves the timer of a session.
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

// NextDue returns when the next timer fires. A lease may end later than its timer says.
func (t *Table) NextDue() (core.Clock, bool) {
	a, _, ok := t.timers.First(timer{at: -1 << 63})
	return a.at, ok && a.at != core.Never
}

// Due returns the first session or call whose time has come by clock. The caller must deal with it,
// or Due returns it again. If the timer of a lease is too early, Due moves it, even if the lease
// has run out as well: the order in which sessions end must not depend on whether this node has
// restored a snapshot, after which all timers are exact.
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

// dueAt returns when the lease of a live session ends, or when an ended session is forgotten.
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
