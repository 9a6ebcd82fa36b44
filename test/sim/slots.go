package main

import (
	"slices"

	"coordd.dev/internal/core"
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
