package machine

import (
	"cmp"
	"math"
	"time"

	"coordd.dev/channel"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/cow"
)

// objectTimers contains a timer for each object that will change over time (rule A8). The timers are
// derived from the objects and their queues (see dueAt), and are not stored in snapshots.
type objectTimers struct {
	byTime   cow.Index[objectTimer, struct{}]
	byObject cow.Index[core.Object, int64]
}

type objectTimer struct {
	at core.Clock
	on core.Object
}

func (a objectTimer) Compare(b objectTimer) int {
	if c := cmp.Compare(a.at, b.at); c != 0 {
		return c
	}
	return a.on.Compare(b.on)
}

func newObjectTimers() objectTimers {
	return objectTimers{cow.NewIndex[objectTimer, struct{}](), cow.NewIndex[core.Object, int64]()}
}

func (t *objectTimers) copy() objectTimers { return objectTimers{t.byTime.Copy(), t.byObject.Copy()} }

// get returns when the timer of an object fires, or Never.
func (t *objectTimers) get(on core.Object) core.Clock {
	if at, ok := t.byObject.Get(on); ok {
		return core.Clock(at)
	}
	return core.Never
}

// set sets an object's timer. Passing core.Never stops it.
func (t *objectTimers) set(on core.Object, at core.Clock) {
	old := t.get(on)
	if old == at {
		return
	}
	t.byTime.Delete(objectTimer{old, on})
	if at == core.Never {
		t.byObject.Delete(on)
		return
	}
	t.byObject.Put(on, int64(at))
	t.byTime.Put(objectTimer{at, on}, struct{}{})
}

// next returns the timer that fires first. Its time is Never if there is none.
func (t *objectTimers) next() objectTimer {
	if first, _, ok := t.byTime.First(objectTimer{at: math.MinInt64}); ok {
		return first
	}
	return objectTimer{at: core.Never}
}

// dueAt returns when an object will next change on its own, or Never.
func (m *Machine) dueAt(on core.Object) core.Clock {
	switch on.Kind {
	case core.Limiter:
		return m.limiterDueAt(on)
	case core.Channel:
		return m.channels.DueAt(on)
	case core.Once:
		return m.onces.DueAt(on)
	default:
		t, _ := m.idle.Get(on)
		return cmp.Or(t.at, core.Never)
	}
}

// dueIn returns the nanoseconds until an object's timer fires, or 0 if it has no timer. The result for a
// pending timer is at least 1.
func (m *Machine) dueIn(on core.Object) int64 { return m.until(m.timers.get(on)) }

// until is like dueIn, but takes the timer's time.
func (m *Machine) until(at core.Clock) int64 {
	if at == core.Never {
		return 0
	}
	return int64(max(at-m.clock, 1))
}

// updateTimer must be called after an object has changed.
func (m *Machine) updateTimer(on core.Object) { m.timers.set(on, m.dueAt(on)) }

// fireTimers fires up to MaxTimersPerEntry timers that are due, and marks the affected waiters as runnable.
func (m *Machine) fireTimers() {
	for n := int64(0); n < MaxTimersPerEntry; n++ {
		t := m.timers.next()
		if t.at > m.clock {
			return
		}
		switch t.on.Kind {
		case core.Once:
			m.onces.Delete(t.on)
			m.addChange(ChangeRemoved, core.ID{}, core.Arm{On: t.on})
			m.updateTimer(t.on)
		case core.Channel:
			n += m.fireChannel(t.on)
		case core.Semaphore, core.Map:
			n += m.fireIdleTimer(t.on)
		default:
			m.fireLimiter(t.on)
		}
	}
}

// fireChannel handles a channel's timer, and returns how many further timers the work counts as.
func (m *Machine) fireChannel(on core.Object) (extra int64) {
	if m.channels.Resume(on) {
		m.channelChanged(on, false)
		return MaxTimersPerEntry
	}
	if m.channels.EndIsolation(on); m.channels.DelayEnd(on) <= m.clock { // an expired session may have ended the isolation already
		if work := m.channels.EndDelay(on); m.version >= core.VersionOfBacklogs {
			extra = work - 1
		}
	}
	m.markRunnable(on, core.SideRecv)
	m.updateTimer(on)
	return extra
}

// computeTimers returns the timers of all objects.
func (m *Machine) computeTimers() objectTimers {
	timers := newObjectTimers()
	for _, objects := range []objectTable{&m.onces, &m.channels, &m.limiters} {
		for on, ok := objects.First(core.Object{}); ok; on, ok = objects.First(on.Next()) {
			timers.set(on, m.dueAt(on))
		}
	}
	timers.set(channel.Trash(), m.dueAt(channel.Trash()))
	for on, t := range m.idle.All() {
		timers.set(on, t.at)
	}
	return timers
}

// shareClock passes the cluster clock to the tables that need it.
func (m *Machine) shareClock() {
	m.limiters.SetClock(m.clock)
	m.channels.SetClock(m.clock)
	m.channels.SetWallTime(m.wallTime())
}

// wallTime returns the wall-clock time in Unix milliseconds, or 0 if it is unknown. It is only for
// display; no decision depends on it.
func (m *Machine) wallTime() int64 {
	if m.wallOrigin == 0 {
		return 0
	}
	return m.wallOrigin + time.Duration(m.clock).Milliseconds()
}

func (m *Machine) setWallTime(now int64) core.Code {
	if m.version >= core.VersionOfQuotas {
		m.wallOrigin = now - time.Duration(m.clock).Milliseconds()
		m.shareClock()
	}
	return core.Done
}
