package client

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"

	coordv1 "coordd.dev/api/coord/v1"
	"coordd.dev/internal/core"
	"coordd.dev/internal/core/clientsession"
)

// Slots returns a number for each permit of h, in ascending order. No other hold of the semaphore has one
// of them while h is held, so use them to choose a GPU, a port or a worker id. They are the lowest numbers
// from 0 to limit-1 that were free, and they stay if [Semaphore.Resize] lowers the limit. Like the token of
// a lock, they can still be read after h has ended.
//
// Slots returns nil if h is not a hold of a semaphore, or has more than 4,096 permits. It also does so
// while the cluster has a node that is too old for slots; h gets them when the upgrade is complete.
func (h *Hold) Slots() []int { return h.hold.currentSlots() }

func (h *hold) currentSlots() []int {
	h.checkLease() // so that Context has ended before a late holder gets the slots
	h.session.mu.Lock()
	ranges := h.slots
	h.session.mu.Unlock()
	return slotsFrom(ranges)
}

// ReleaseSlots releases the permits with the given slots and keeps the others. If no others are left, it
// is the same as Unlock. If h lacks one of the slots or one is named twice, the error is [ErrInvalid], and
// nothing is released.
//
// Like Unlock, it sends the release even if ctx has ended, and ctx only limits the wait for the answer.
// Stop using the slots before the call.
func (h *Hold) ReleaseSlots(ctx context.Context, slots ...int) error {
	defer runtime.KeepAlive(h) // see watchOwner
	return h.hold.releaseSlots(ctx, slots)
}

func (h *hold) releaseSlots(ctx context.Context, slots []int) error {
	op := "release slots of " + h.request.ref.String()
	switch err := h.Err(); {
	case h.request.ref.Kind != KindSemaphore:
		return fmt.Errorf("%s: %w: only the permits of a semaphore have slots", op, ErrInvalid)
	case err != nil:
		return fmt.Errorf("%s: %w", op, err)
	case len(slots) == 0:
		return nil
	case h.currentSlots() == nil: // a cluster that has sent slots can release them
		if err := h.session.requireVersion(ctx, op, core.VersionOfLimiters, waitTimers{}); err != nil {
			return err
		}
	}
	c, all, err := h.startReleaseSlots(slots)
	switch {
	case err != nil:
		return fmt.Errorf("%s: %w", op, err)
	case all:
		return h.Unlock(ctx)
	}
	if _, err = h.awaitHandBack(ctx, op, c); errors.Is(err, ErrLimit) { // h still has them, and the caller can retry
		h.session.mu.Lock()
		defer h.session.mu.Unlock()
		h.slots = slotRanges(append(slotsFrom(h.slots), slots...))
	}
	return err
}

// startReleaseSlots removes slots from h before the cluster can grant them to others, and sends their
// release. If they are all that h has, it sends nothing.
func (h *hold) startReleaseSlots(slots []int) (c *call, all bool, err error) {
	s := h.session
	defer s.wakeSender()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := h.endError(); err != nil { // also if the client is closed
		return nil, false, err
	}
	left, release := slotsFrom(h.slots), &coordv1.ReleaseSlots{}
	for _, slot := range slots {
		i, ok := slices.BinarySearch(left, slot)
		if !ok {
			return nil, false, fmt.Errorf("%w: slot %d is not one of Hold.Slots, or is named twice", ErrInvalid, slot)
		}
		left = slices.Delete(left, i, i+1)
		release.Slots = append(release.Slots, int64(slot))
	}
	if h.slots = slotRanges(left); len(left) == 0 {
		return nil, true, nil
	}
	c = &call{done: make(chan clientsession.Event, 1)}
	c.id = s.protocol.StartOnHold(h.call.id, &coordv1.Op{Op: &coordv1.Op_ReleaseSlots{ReleaseSlots: release}})
	s.calls[c.id] = c
	s.applyEvents()
	return c, false, nil
}

func slotsFrom(ranges []*coordv1.SlotRange) (slots []int) {
	for _, r := range ranges {
		for i := range min(r.GetCount(), int64(core.MaxSlots-len(slots))) {
			slots = append(slots, int(r.GetFirst()+i))
		}
	}
	return slots
}

// slotRanges is the inverse of slotsFrom. It sorts slots.
func slotRanges(slots []int) (ranges []*coordv1.SlotRange) {
	slices.Sort(slots)
	for i, slot := range slots {
		if i == 0 || slot != slots[i-1]+1 {
			ranges = append(ranges, &coordv1.SlotRange{First: int64(slot)})
		}
		ranges[len(ranges)-1].Count++
	}
	return ranges
}
