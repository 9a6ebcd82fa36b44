package model

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
)

// This is the model of objects that expire: semaphores and maps with an idle timeout (rule E12), and
// the results of onces (rule E5).

type idleTimer struct{ timeout, lastUse int64 }

// created gives a new semaphore or map the idle timeout of the current op.
func (m *Model) created(on core.Object) {
	if m.idleTimeout != 0 {
		m.idle[on] = idleTimer{m.idleTimeout, m.Clock}
	}
}

// use restarts an object's idle timeout, if it has one.
func (m *Model) use(on core.Object, by string) {
	if i, ok := m.idle[on]; ok && i.lastUse < m.Clock {
		m.idle[on] = idleTimer{i.timeout, m.Clock}
		m.reached["idle timeout restarted by "+by]++
	}
}

// dropIdleTimeout removes an object's idle timeout, if it has one.
func (m *Model) dropIdleTimeout(on core.Object, by string) {
	if _, ok := m.idle[on]; ok {
		delete(m.idle, on)
		m.reached["idle timeout dropped by "+by]++
	}
}

// expiries returns the time at which each object expires.
func (m *Model) expiries() map[core.Object]int64 {
	at := map[core.Object]int64{}
	for on, i := range m.idle {
		at[on] = i.lastUse + i.timeout
	}
	for _, d := range m.doneOnces {
		at[d.on] = d.expires
	}
	return at
}

func (m *Model) expireObjects() {
	if len(m.idle)+len(m.doneOnces) == 0 {
		return
	}
	at, nobody := m.expiries(), &Session{}
	byTime := func(a, b core.Object) int { return cmp.Or(cmp.Compare(at[a], at[b]), a.Compare(b)) }
	for _, on := range slices.SortedFunc(maps.Keys(at), byTime) {
		switch {
		case at[on] > m.Clock:
			return
		case on.Kind == core.Once:
			m.reached["a result expired"]++
			m.doneOnces = slices.DeleteFunc(m.doneOnces, func(d onceResult) bool { return d.on == on })
		case m.holderOf(on) != nil || len(m.Queue(on)) > 0:
			m.use(on, "being in use")
			continue
		case on.Kind == core.Map:
			m.clearMap(nobody, &machine.Op{On: on})
			m.maps = slices.DeleteFunc(m.maps, func(h *Map) bool { return h.name == on.Name })
		default:
			delete(m.Semaphores, on)
		}
		m.dropIdleTimeout(on, fmt.Sprintf("expiry of kind %d", on.Kind))
		m.addChange(&Call{Session: nobody}, core.Arm{On: on}, machine.Change{Type: machine.ChangeRemoved})
	}
}

func (m *Model) describeIdle(d *machine.Description) {
	if i, ok := m.idle[d.On]; ok {
		d.DueIn = m.until(i.lastUse + i.timeout)
	}
}
