package protocol

import (
	"fmt"
	"slices"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/machine"
	"coordd.dev/internal/server/apierror"
)

// CheckSlots checks the slots that a call releases.
func CheckSlots(action string, slots []int64) error {
	if len(slots) > core.MaxSlots {
		return apierror.Invalid(action, fmt.Sprintf("the call lists too many slots, because a hold can have at most %d", core.MaxSlots), "list fewer slots")
	}
	sorted := slices.Sorted(slices.Values(slots))
	for i, slot := range sorted {
		if err := CheckCount(action, "a slot", slot); err != nil {
			return err
		}
		if i > 0 && sorted[i-1] == slot {
			return apierror.Invalid(action, fmt.Sprintf("slot %d is named twice", slot), "list each slot only once")
		}
	}
	return nil
}

func encodeSlotRanges(ranges []machine.SlotRange) (out []*coordv1.SlotRange) {
	for _, r := range ranges {
		out = append(out, &coordv1.SlotRange{First: r.First, Count: r.N, Arm: uint32(r.Arm)}) // r.Arm is below core.MaxArms
	}
	return out
}

// ListSlots returns each slot in the ranges.
func ListSlots(ranges ...machine.SlotRange) (slots []int64) {
	for _, r := range ranges {
		for i := range r.N {
			slots = append(slots, r.First+i)
		}
	}
	return slots
}

// SlotsBySemaphore groups the slots of a LockAll by semaphore, taking the names from arms. A retry may
// have different arms than the original call, in which case slots without a matching arm are omitted.
func SlotsBySemaphore(ranges []machine.SlotRange, arms []core.Arm) (out []*coordv1.SemaphoreSlots) {
	for i, r := range ranges {
		if r.Arm >= len(arms) || arms[r.Arm].On.Kind != core.Semaphore {
			continue
		}
		if i == 0 || ranges[i-1].Arm != r.Arm {
			out = append(out, &coordv1.SemaphoreSlots{Name: arms[r.Arm].On.Name})
		}
		last := out[len(out)-1]
		last.Slots = append(last.Slots, ListSlots(r)...)
	}
	return out
}
