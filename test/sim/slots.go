package main

import (
	"maps"
	"slices"

	"coordd.dev/internal/core"
	"coordd.dev/internal/core/clientsession"
	"coordd.dev/internal/core/machine"
)

// A slot is a numbered permit of a semaphore (rule E2). Lists of slots are sorted by arm, then by number.
type slot struct {
	semaphore string
	number    int64
}

// slotsOf returns the slots in the grant of some arms.
func slotsOf(arms []core.Arm, ranges []machine.SlotRange) (slots []slot) {
	for _, r := range ranges {
		for i := range r.N {
			slots = append(slots, slot{arms[r.Arm].On.Name, r.First + i})
		}
	}
	return slots
}

// keptSlots returns the slots of a hold that has n permits left after a release, which may have named some.
func keptSlots(slots []slot, n int64, named []int64) []slot {
	slots = slices.DeleteFunc(slots, func(s slot) bool { return slices.Contains(named, s.number) })
	return slots[:min(n, int64(len(slots)))]
}

// assignSlots gives a hold the lowest free slots.
func (m *logModel) assignSlots(h *holdState) {
	for _, a := range h.arms {
		for s, missing := (slot{semaphore: a.On.Name}), a.N; a.On.Kind == core.Semaphore && missing > 0; s.number++ {
			if !slices.ContainsFunc(m.state(a.On).holds, func(other *holdState) bool { return slices.Contains(other.slots, s) }) {
				h.slots = append(h.slots, s)
				missing--
			}
		}
	}
}

// checkSlots checks the slots in a grant or its repetition.
func (h *holdState) checkSlots(w *world, e *machine.Event) {
	if got := slotsOf(h.arms, e.Slots); !slices.Equal(got, h.slots) {
		w.failf("slots: call %v is told the slots %v, want %v", h.key, got, h.slots)
	}
	w.coverage.hitIf(len(h.arms) == 1 && len(e.Slots) > 1, reachedScatteredSlots)
}

// readUpgrade numbers the permits that are held when the cluster begins to use slots, and checks that their
// holders are told.
func (m *logModel) readUpgrade(w *world, version uint64, events []machine.Event) {
	numbers := m.version < core.VersionOfSlots && version >= core.VersionOfSlots
	if m.version = max(m.version, version); !numbers {
		return
	}
	w.coverage.hitIf(len(m.waits) > 0, reachedUpgraded)
	for _, h := range slices.SortedFunc(maps.Values(m.holds), func(a, b *holdState) int { return a.id.Compare(b.id) }) {
		m.assignSlots(h)
		told := slices.ContainsFunc(events, func(e machine.Event) bool { return e.Session == h.id.Session && e.Seq == h.id.Seq })
		if told != (len(h.slots) > 0 && h.delayedUntil == 0) {
			w.failf("slots: call %v gets the slots %v at the upgrade; it is told so: %v", h.key, h.slots, told)
		}
	}
}

// checkSlotsDiffer checks that no other client may still use a slot of a hold.
func (o *object) checkSlotsDiffer(w *world, x believedHold) {
	for _, other := range o.holds {
		for _, s := range x.believedSlots() {
			if other != x && slices.Contains(other.believedSlots(), s) && other.excludesOthers() {
				w.failf("slots: slot %v has two holders: %v, and %v", s, other, x)
			}
		}
	}
}

func (s *streamCall) believedSlots() []slot { return s.slots }

func (u *unaryCall) believedSlots() []slot { return u.slots }

// numbered handles the event that a hold from before the upgrade has got its slots.
func (s *streamCall) numbered(e clientsession.Event) {
	w := s.user.client.w
	w.coverage.hit(reachedNumbered)
	if s.state != stateHolding || len(s.slots) > 0 {
		w.failf("slots: a call gets slots, but has no hold or has slots already: %v", s)
		return
	}
	r, _ := e.Body.(*reply)
	if s.slots = slotsOf(s.arms, r.slots); len(s.arms) == 1 {
		s.slots = keptSlots(s.slots, s.numPermits, nil) // a release may be under way
	}
	for _, a := range s.arms {
		if o := w.object(a.On); s.isBelieved() && slices.Contains(o.holds, believedHold(s)) {
			o.checkSlotsDiffer(w, s)
		}
	}
}
