package replica

import (
	"slices"
	"time"

	"coordd.dev/internal/core/machine"
)

// Limits on the rejected deadlocks that a node retains. The latest one is retained even if it exceeds
// the size limit.
const (
	maxRefused      = 16
	refusedLifetime = time.Hour

	// MaxRefusedBytes limits the total size of their strings.
	MaxRefusedBytes = 512 << 10
)

// View returns a copy of the state, so that long queries do not block the log. Set running if the
// cluster has a leader; the view's clock then includes the time since the last entry.
func (r *Replica) View(running bool) machine.View {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !running || r.applied.IsZero() {
		return r.machine.View(0)
	}
	return r.machine.View(int64(time.Since(r.applied)))
}

// CurrentView is like View(true), but returns false if a deadline has passed since the last entry. The state might
// then contain a session or an object that the next entry will expire.
func (r *Replica) CurrentView() (_ machine.View, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	elapsed := time.Since(r.applied)
	if due, ok := r.machine.NextDue(); ok && time.Duration(due-r.machine.Clock()) <= elapsed {
		return nil, false
	}
	return r.machine.View(int64(elapsed)), true
}

// A RefusedDeadlock is a wait that the cluster rejected because it would have deadlocked.
type RefusedDeadlock struct {
	At    time.Time           // when this node applied the entry
	Cycle []machine.CycleWait // shared with other readers; must not be modified

	textBytes int
}

// keepRefused searches the last entry's events for rejected deadlocks, and records them. The caller must hold mu.
func (r *Replica) keepRefused(events []machine.Event) {
	for i := range events {
		if cycle := events[i].Cycle; cycle != nil {
			r.refused = trimRefused(append(r.refused, RefusedDeadlock{r.applied, cycle, cycleTextBytes(cycle)}))
		}
	}
}

func cycleTextBytes(cycle []machine.CycleWait) (n int) {
	for i := range cycle {
		w := &cycle[i]
		n += len(w.Metadata) + len(w.Note) + len(w.Wants.On.Name) + len(w.Wants.Site)
		for _, held := range w.Holds {
			n += len(held.On.Name) + len(held.Site)
		}
	}
	return n
}

// trimRefused removes the oldest deadlocks until the list is within the limits.
func trimRefused(list []RefusedDeadlock) []RefusedDeadlock {
	first := len(list) - 1
	for size := list[first].textBytes; first > 0 && len(list)-first < maxRefused; first-- {
		if size += list[first-1].textBytes; size > MaxRefusedBytes {
			break
		}
	}
	return slices.Delete(list, 0, first)
}

// RefusedDeadlocks returns the most recent deadlocks from the past hour, newest first.
func (r *Replica) RefusedDeadlocks() (list []RefusedDeadlock) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, d := range slices.Backward(r.refused) {
		if time.Since(d.At) <= refusedLifetime {
			list = append(list, d)
		}
	}
	return list
}
